//! One owner's copy of a presence shard.

use std::ops::Range;

use crate::id::{AccountId, SessionId};
use crate::placement::{self, AccountHash};
use crate::presence::{Registration, SessionEntry};

/// The vector shrinks when its capacity exceeds its length by this factor.
const SPARE_FACTOR: usize = 4;
/// A full shard grows by its length divided by this. The default doubling would leave up to half of the
/// registry's memory unused.
const GROWTH_DIVISOR: usize = 8;

#[derive(Debug, Clone)]
struct Held {
    place: AccountHash,
    registration: Registration,
}

impl Held {
    /// Returns the sort key. Names are compared only if the hashes are equal.
    fn key(&self) -> (AccountHash, &AccountId) {
        (self.place, &self.registration.account)
    }
}

/// The sessions of a shard's accounts, and whether each half of the shard is complete.
///
/// The halves are those of [`placement::writer`]: each owner is the primary of one.
#[derive(Debug, Default)]
pub struct Shard {
    /// Sorted by hash and account, and within an account by arrival. A shard has few entries, and a tree
    /// would use several times their size.
    held: Vec<Held>,
    /// Whether each half is complete: this owner has been its primary without interruption, and has received
    /// all its sessions.
    certain: [bool; placement::SHARD_REPLICAS],
}

impl Shard {
    /// Returns whether a half is complete.
    #[must_use]
    pub fn is_certain(&self, half: usize) -> bool {
        self.certain.get(half).copied().unwrap_or_default()
    }

    pub(super) fn set_certain(&mut self, half: usize, certain: bool) {
        if let Some(place) = self.certain.get_mut(half) {
            *place = certain;
        }
    }

    /// Returns the index range of an account's entries, or their insertion point.
    fn range(&self, place: AccountHash, account: &AccountId) -> Range<usize> {
        let begin = self.held.partition_point(|held| held.key() < (place, account));
        let behind = self.held[begin..]
            .iter()
            .take_while(|held| held.key() == (place, account));
        begin..begin + behind.count()
    }

    /// Whether an account has entries, live or not.
    pub(super) fn has(&self, place: AccountHash, account: &AccountId) -> bool {
        !self.range(place, account).is_empty()
    }

    /// Returns the index range of the entries of all accounts with this hash.
    fn range_at(&self, place: AccountHash) -> Range<usize> {
        let begin = self.held.partition_point(|held| held.place < place);
        let behind = self.held[begin..].iter().take_while(|held| held.place == place);
        begin..begin + behind.count()
    }

    fn find(&self, place: AccountHash, account: &AccountId, session: SessionId) -> Option<usize> {
        let mut range = self.range(place, account);
        range.find(|at| self.held[*at].registration.entry.session == session)
    }

    /// Adds or replaces an entry. Returns `false`, with nothing changed, if a higher generation is stored.
    pub fn upsert(&mut self, place: AccountHash, registration: Registration) -> bool {
        let entry = &registration.entry;
        let Some(at) = self.find(place, &registration.account, entry.session) else {
            let end = self.range(place, &registration.account).end;
            if self.held.len() == self.held.capacity() {
                self.held.reserve_exact(self.held.len() / GROWTH_DIVISOR + 1);
            }
            self.held.insert(end, Held { place, registration });
            return true;
        };
        let held = &mut self.held[at].registration.entry;
        let counts = held.generation <= entry.generation;
        if counts {
            *held = registration.entry;
        }
        counts
    }

    /// Removes an entry, unless a higher generation of the session is stored. Returns whether it was removed.
    pub fn remove(&mut self, place: AccountHash, registration: &Registration) -> bool {
        let entry = &registration.entry;
        let found = self
            .find(place, &registration.account, entry.session)
            .filter(|at| self.held[*at].registration.entry.generation <= entry.generation);
        if let Some(at) = found {
            self.take(at);
        }
        found.is_some()
    }

    /// Removes the entry of an expired session.
    pub(super) fn expire(&mut self, place: AccountHash, session: SessionId) -> Option<Registration> {
        let mut range = self.range_at(place);
        let at = range.find(|at| self.held[*at].registration.entry.session == session)?;
        Some(self.take(at))
    }

    fn take(&mut self, at: usize) -> Registration {
        let taken = self.held.remove(at).registration;
        self.give_back();
        taken
    }

    fn give_back(&mut self) {
        if self.held.len() * SPARE_FACTOR < self.held.capacity() {
            self.held.shrink_to_fit();
        }
    }

    /// Returns the entries of an account.
    pub fn get(
        &self,
        place: AccountHash,
        account: &AccountId,
    ) -> impl DoubleEndedIterator<Item = &SessionEntry> {
        let entries = self.held[self.range(place, account)].iter();
        entries.map(|held| &held.registration.entry)
    }

    /// Returns the account of each entry with this hash. They are nearly always the same account.
    pub(super) fn accounts_at(&self, place: AccountHash) -> impl ExactSizeIterator<Item = &AccountId> {
        let entries = self.held[self.range_at(place)].iter();
        entries.map(|held| &held.registration.account)
    }

    /// Removes and returns the entries for which `keep` returns `false`.
    pub(super) fn drop_unless(&mut self, keep: impl Fn(&SessionEntry) -> bool) -> Vec<Registration> {
        let dropped = self.held.extract_if(.., |held| !keep(&held.registration.entry));
        let dropped = dropped.map(|held| held.registration).collect();
        self.give_back();
        dropped
    }

    pub(super) fn registrations(&self) -> impl Iterator<Item = &Registration> {
        self.held.iter().map(|held| &held.registration)
    }
}
