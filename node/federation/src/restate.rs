//! Restatements: events that write a user's registers again, after clusters may have disagreed about a write.

use serde::{Deserialize, Serialize};
use tim_core::conversation::{ConversationState, Part, Relation, RoomMember, Side, Write};

use crate::{Address, Scope};

/// The registers that a restatement writes. Each also logs the sender's host record, unless the log has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restate {
    /// No register.
    Record,
    /// The sender's side of a friendship, or the profile and settings of a room that the sender has founded.
    Own,
    /// One member's registers in a room that the sender has founded.
    Member(Address),
}

impl Restate {
    /// Returns the writes of the current values. `row` is that of [`Self::Member`], if it has one.
    #[must_use]
    pub fn writes(
        self,
        sender: Address,
        scope: Scope,
        state: &ConversationState,
        row: Option<&RoomMember>,
    ) -> Vec<Write> {
        match (self, scope, state.room.as_deref()) {
            (Self::Own, Scope::Direct(peer), _) => {
                let side = Side::of(&sender.account(), &peer.account());
                let is = |relation| state.relations.get(side) == relation;
                vec![
                    Write::Added(side, is(Relation::Added)),
                    Write::Blocked(side, is(Relation::Blocked)),
                ]
            }
            (Self::Own, Scope::Room(name), Some(room)) if name.founder == sender => vec![
                Write::Profile(Box::new(room.profile.clone())),
                Write::Closed(room.settings.closed),
                Write::HistoryHidden(room.settings.history_hidden),
                Write::Cancelled(room.cancelled),
            ],
            (Self::Member(member), Scope::Room(name), _) if name.founder == sender => {
                let account = member.account();
                let standing = row.map(|row| row.standing).unwrap_or_default();
                let part = if standing.is_member() {
                    Part::Member
                } else {
                    Part::None
                };
                vec![
                    Write::Part(account.clone(), part),
                    Write::Banned(account.clone(), standing.is_banned()),
                    Write::Muted(account, row.map_or(0, |row| row.muted_until_ms)),
                ]
            }
            _ => Vec::new(),
        }
    }
}
