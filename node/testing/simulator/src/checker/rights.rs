//! Checks permissions, using only the entries stored earlier.

use std::collections::BTreeSet;

use tim_core::conversation::{Operation, RoomOperation};

use crate::checker::{Conversation, Tag};

/// The friend requests and blocks between two accounts.
#[derive(Debug, Default)]
pub(super) struct Relations {
    added: BTreeSet<usize>,
    blocked: BTreeSet<usize>,
    /// Whether either has ever blocked the other.
    pub(super) was_blocked: bool,
}

impl Relations {
    pub(super) fn friends(one: usize, other: usize) -> Self {
        Self {
            added: [one, other].into(),
            ..Self::default()
        }
    }

    /// Returns whether `account` has sent a friend request that is still open.
    pub(super) fn waits(&self, account: usize) -> bool {
        self.added.len() == 1 && self.added.contains(&account) && self.blocked.is_empty()
    }
}

impl Conversation {
    /// Applies a stored operation to the relations. Returns the reason if it should have been refused.
    pub(super) fn forbids(&mut self, sender: usize, tag: &Tag) -> Option<&'static str> {
        let Relations {
            added,
            blocked,
            was_blocked,
        } = &mut self.relations;
        match tag.operation {
            Operation::AddFriend => {
                blocked.remove(&sender);
                added.insert(sender);
                return (!blocked.is_empty()).then_some("its sender is blocked");
            }
            Operation::RemoveFriend => {
                blocked.remove(&sender);
                added.clear();
            }
            Operation::BlockAccount => {
                blocked.insert(sender);
                added.clear();
                *was_blocked = true;
            }
            Operation::Message if tag.vouched => {
                let is_blocked = blocked.iter().any(|blocker| *blocker != sender);
                return is_blocked.then_some("its sender is blocked");
            }
            Operation::Message
            | Operation::Application
            | Operation::Burn(_)
            | Operation::Edit(_)
            | Operation::React(_) => {
                return (added.len() < 2).then_some("the two are no friends");
            }
            Operation::Room(RoomOperation::Message) => {
                let is_member = self
                    .members
                    .as_ref()
                    .is_some_and(|members| members.contains(&sender));
                return (!is_member).then_some("its sender is not in the room");
            }
            // An author can always revoke.
            Operation::Revoke(_)
            | Operation::Room(_)
            | Operation::System
            | Operation::Delete(_)
            | Operation::Encrypt
            | Operation::Rekey
            | Operation::Pin
            | Operation::Grants => {}
        }
        None
    }
}
