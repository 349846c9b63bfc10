//! Since when each leader has held its permissions. Invitations and links from before then have ended.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Rank, Room};
use crate::conversation::Entry;
use crate::id::AccountId;

/// For each leader, the timestamp of the entry that last appointed or muted it. A leader without one has led
/// the room since its creation, or since a node of version 0.3 last wrote the row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mandates(BTreeMap<AccountId, i64>);

/// An open invitation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    pub invitee: AccountId,
    /// `None` once the inviter is deleted, or retention has removed the invitation's entry.
    pub inviter: Option<AccountId>,
    /// The entry's timestamp in Unix nanoseconds; 0 without an entry.
    pub timestamp_ns: i64,
    /// Whether an administrator acted for the inviter.
    pub by_administrator: bool,
}

impl Invitation {
    /// Builds it from the entry at [`RoomMember::invited_at`](super::RoomMember::invited_at).
    #[must_use]
    pub fn of(invitee: AccountId, entry: Option<&Entry>) -> Self {
        let sender = entry.map(|entry| entry.sender.clone());
        Self {
            invitee,
            inviter: sender.filter(|sender| !sender.is_reserved()),
            timestamp_ns: entry.map_or(0, |entry| entry.timestamp_ns),
            by_administrator: entry.is_some_and(|entry| entry.key.is_by_administrator()),
        }
    }
}

impl Room {
    /// Returns whether an account has been a leader, and has not been muted, since this timestamp of the
    /// room's log.
    #[must_use]
    pub fn is_led_since(&self, account: &AccountId, timestamp_ns: i64) -> bool {
        let since_ns = self.mandates.0.get(account);
        self.rank(account) > Rank::Plain && since_ns.is_none_or(|since_ns| *since_ns <= timestamp_ns)
    }

    /// Returns whether the ranks still allow an invitation. An open room needs no rank for it.
    #[must_use]
    pub fn upholds(&self, invitation: &Invitation) -> bool {
        let inviter = invitation.inviter.as_ref();
        inviter.is_some_and(|inviter| !self.private || self.is_led_since(inviter, invitation.timestamp_ns))
    }

    /// Drops the mandates of former leaders, and starts one for each account that did not lead the room
    /// `before`.
    pub fn update_mandates(&mut self, before: &Self, timestamp_ns: i64) {
        if (&self.founder, &self.managers) == (&before.founder, &before.managers) {
            return;
        }
        let leaders = self.leaders();
        self.mandates.0.retain(|account, _| leaders.contains(account));
        for leader in leaders {
            if before.rank(&leader) == Rank::Plain {
                self.mandates.0.insert(leader, timestamp_ns);
            }
        }
    }

    pub(in crate::conversation) fn end_mandate(&mut self, account: &AccountId) {
        self.mandates.0.remove(account);
    }

    /// Starts a leader's mandate again, which ends what it has granted so far.
    pub(in crate::conversation) fn restart_mandate(&mut self, leader: &AccountId, timestamp_ns: i64) {
        self.mandates.0.insert(leader.clone(), timestamp_ns);
    }
}
