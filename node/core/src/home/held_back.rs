//! Joins, leaves and join requests that have not been pushed to most of a room's members.
//!
//! They are pushed with the next entry for all members, so that its sequence has no gap. Pushing each at once
//! would cost n deliveries per join in a room of n members, and n² to fill the room.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::conversation::{Entry, EntryKind};
use crate::id::{AccountId, Seq, SessionId};

/// The maximum number of held entries per room. Beyond it, sessions query the database to skip the gap.
pub(super) const HELD_BACK_MAX: usize = 64;

/// An entry and the session that submitted it.
pub(super) type Held = (Arc<Entry>, SessionId);

/// The newest consecutive entries of a room that were pushed only to the accounts that they concern.
#[derive(Debug, Clone, Default)]
pub(super) struct HeldBack(VecDeque<Held>);

impl HeldBack {
    /// Holds an entry, unless it is an old one that is being redelivered. A join request's body is dropped:
    /// it is only for the leaders, who already have it.
    pub(super) fn keep(&mut self, mut held: Held) {
        if held.0.kind == EntryKind::RoomApplied {
            held.0 = Arc::new(Entry {
                body: Bytes::new(),
                ..Entry::clone(&held.0)
            });
        }
        match self.0.back() {
            Some((last, _)) if held.0.seq <= last.seq => return,
            Some((last, _)) if held.0.seq > last.seq.next() => self.0.clear(),
            _ => {}
        }
        self.0.push_back(held);
        if self.0.len() > HELD_BACK_MAX {
            self.0.pop_front();
        }
    }

    /// Returns the held entries if they end directly before `seq`.
    pub(super) fn before(&self, seq: Seq) -> impl Iterator<Item = Held> + '_ {
        let fits = self.0.back().is_some_and(|(last, _)| last.seq.next() == seq);
        self.0.iter().filter(move |_| fits).cloned()
    }

    /// Returns the recipients of the join requests among the entries directly before `seq`. They get no held
    /// entries, so that one that missed the request sees the gap and reads it from the database.
    pub(super) fn applied_to(&self, seq: Seq) -> impl Iterator<Item = AccountId> + '_ {
        let applications = self
            .before(seq)
            .filter(|(entry, _)| entry.kind == EntryKind::RoomApplied);
        applications.flat_map(|(entry, _)| entry.audience.clone())
    }

    /// Drops the held entries once the later entry at `seq` has been pushed to all members.
    pub(super) fn told_up_to(&mut self, seq: Seq) {
        if self.0.back().is_some_and(|(last, _)| last.seq < seq) {
            self.0 = VecDeque::new();
        }
    }
}
