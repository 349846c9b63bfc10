//! Decides which accounts to notify when a committed operation changes a conversation other than by a
//! message.

use std::collections::BTreeSet;

use crate::conversation::{EntryKind, Operation, RoomMove, RoomOperation, Submission};
use crate::id::AccountId;

/// Which members of a room are notified, besides the affected accounts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// No further members.
    #[default]
    Affected,
    /// The founder and the managers.
    Leaders,
    /// All members.
    Members,
}

/// One or more changes to a conversation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    /// The two accounts, unless it is a room.
    pub parties: Option<[AccountId; 2]>,
    /// The accounts that are notified even if they are not members.
    pub affected: BTreeSet<AccountId>,
    /// The members that are notified.
    pub scope: Scope,
}

/// What a commit reports about a stored entry.
#[derive(Debug, Clone, Copy)]
pub struct Outcome<'a> {
    /// The entry's kind.
    pub kind: EntryKind,
    /// The entry's audience.
    pub audience: &'a [AccountId],
    /// The account that joined or left.
    pub moves: Option<&'a RoomMove>,
    /// Whether an earlier attempt stored it, so that `moves` is unknown.
    pub is_retry: bool,
}

impl Change {
    /// Returns the change that a stored submission made, or `None` for messages and operations on messages.
    #[must_use]
    pub fn of(submission: &Submission, outcome: Outcome<'_>) -> Option<Self> {
        match submission.operation {
            // Replication resends old events. Notifying again could reveal the silent change that caused the
            // resend.
            _ if outcome.is_retry && submission.replicated.is_some() => None,
            Operation::AddFriend | Operation::RemoveFriend | Operation::BlockAccount => {
                Some(Self::of_contact(submission, outcome.kind))
            }
            // A baseline does not name the accounts.
            Operation::Encrypt if !submission.sender.is_reserved() => {
                let parties = [submission.sender.clone(), submission.peer.clone()];
                Some(Self {
                    affected: parties.iter().cloned().collect(),
                    parties: Some(parties),
                    scope: Scope::Affected,
                })
            }
            Operation::Room(operation) => Self::of_room(submission, operation, outcome),
            _ => None,
        }
    }

    /// Returns the change for a stored submission that pins or unpins a message.
    #[must_use]
    pub fn of_pins(submission: &Submission) -> Option<Self> {
        match submission.operation {
            Operation::Pin => {
                let parties = [submission.sender.clone(), submission.peer.clone()];
                (!parties.iter().any(AccountId::is_reserved)).then(|| Self {
                    affected: parties.iter().cloned().collect(),
                    parties: Some(parties),
                    scope: Scope::Affected,
                })
            }
            Operation::Room(RoomOperation::Pin) => Some(Self {
                scope: Scope::Members,
                ..Self::default()
            }),
            _ => None,
        }
    }

    /// Returns the change to a friendship or block. The peer is notified only if it also gets a notice, so
    /// that a silent block stays silent.
    fn of_contact(submission: &Submission, kind: EntryKind) -> Self {
        let sender = submission.sender.clone();
        let peer = submission.peer.clone();
        let is_baseline = submission.replicated.is_some() && submission.event().is_none();
        let notified_peer = (kind.notice_type().is_some() || is_baseline).then(|| peer.clone());
        Self {
            affected: notified_peer.into_iter().chain([sender.clone()]).collect(),
            parties: Some([sender, peer]),
            scope: Scope::Affected,
        }
    }

    fn of_room(submission: &Submission, operation: RoomOperation, outcome: Outcome<'_>) -> Option<Self> {
        use RoomOperation as Op;
        let scope = match operation {
            Op::Message | Op::Application | Op::Revoke(_) | Op::Edit(_) | Op::React(_) | Op::Delete(_) => {
                return None;
            }
            Op::Rekey | Op::Grants | Op::MemberList | Op::Pin | Op::Unreact(_) => return None,
            Op::Create | Op::Modify | Op::Configure | Op::Cancel | Op::Restate | Op::Encrypt => {
                Scope::Members
            }
            Op::Mute => Scope::Leaders,
            _ if outcome.moves.is_some() || outcome.is_retry => Scope::Members,
            Op::Block => Scope::Affected,
            Op::Invite | Op::Accept | Op::Decline | Op::JoinByLink => Scope::Leaders,
            Op::Join | Op::Refuse | Op::Pull | Op::Kick | Op::Ban | Op::Leave | Op::Admit | Op::Dismiss => {
                Scope::Leaders
            }
        };
        let moved = outcome
            .moves
            .map(|(RoomMove::Joined(account) | RoomMove::Left(account))| account);
        let target = matches!(operation, Op::Mute | Op::Invite | Op::Kick).then_some(&submission.peer);
        let affected = [&submission.sender].into_iter().chain(outcome.audience);
        let affected = affected.chain(moved).chain(target);
        Some(Self {
            parties: None,
            affected: affected
                .filter(|account| !account.is_reserved())
                .cloned()
                .collect(),
            scope,
        })
    }

    /// Adds another change to the same conversation. Returns false if affected accounts were left out to keep
    /// `affected_max`.
    pub fn absorb(&mut self, other: Self, affected_max: usize) -> bool {
        self.scope = self.scope.max(other.scope);
        self.parties = self.parties.take().or(other.parties);
        let has_room = self.affected.len() < affected_max;
        if has_room {
            self.affected.extend(other.affected);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::{Baseline, Replicated};
    use crate::fixture::account;
    use crate::id::{ContentHash, ConversationId, DeviceClass, MessageKey};

    /// A submission from "a" to "b".
    fn submission(operation: Operation) -> Submission {
        Submission {
            key: MessageKey([1; 16]),
            conversation: ConversationId([2; 16]),
            sender: account("a"),
            peer: account("b"),
            sender_class: DeviceClass(0),
            operation,
            client_id: None,
            content_hash: ContentHash::default(),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: bytes::Bytes::new(),
            replicated: None,
            federated: None,
            claim: None,
        }
    }

    #[test]
    fn a_retry_notifies_again_but_a_resent_event_does_not() {
        let outcome = Outcome {
            kind: EntryKind::FriendRemoved,
            audience: &[],
            moves: None,
            is_retry: true,
        };
        let mut submission = submission(Operation::RemoveFriend);
        assert!(Change::of(&submission, outcome).is_some());
        submission.replicated = Some(Replicated::Baseline(Baseline::default()).into());
        assert!(Change::of(&submission, outcome).is_none());
    }

    fn notified(operation: Operation, kind: EntryKind, moves: Option<&RoomMove>) -> Option<(String, Scope)> {
        let outcome = Outcome {
            kind,
            audience: &[],
            moves,
            is_retry: false,
        };
        let change = Change::of(&submission(operation), outcome)?;
        Some((
            change.affected.iter().map(AccountId::as_str).collect(),
            change.scope,
        ))
    }

    #[test]
    fn only_accounts_that_may_know_of_a_change_are_notified() {
        use EntryKind::{FriendRemoved, Message, RoomMessage, Unannounced};
        use Operation::{BlockAccount, RemoveFriend, Room};
        use RoomOperation::{Ban, Block, Modify, Mute};
        let left = RoomMove::Left(account("b"));
        for (operation, kind, moves, expected) in [
            (Operation::Message, Message, None, None),
            (Room(RoomOperation::Message), RoomMessage, None, None),
            (RemoveFriend, FriendRemoved, None, Some(("ab", Scope::Affected))),
            (BlockAccount, Unannounced, None, Some(("a", Scope::Affected))),
            (Room(Modify), Unannounced, None, Some(("a", Scope::Members))),
            (Room(Mute), Unannounced, None, Some(("ab", Scope::Leaders))),
            (Room(Ban), Unannounced, Some(&left), Some(("ab", Scope::Members))),
            (Room(Ban), Unannounced, None, Some(("a", Scope::Leaders))),
            (Room(Block), Unannounced, None, Some(("a", Scope::Affected))),
        ] {
            let expected = expected.map(|(accounts, scope): (&str, Scope)| (accounts.to_owned(), scope));
            assert_eq!(notified(operation, kind, moves), expected, "{operation:?}");
        }
    }
}
