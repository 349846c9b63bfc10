//! The time of each session's last renewal.
//!
//! Every heartbeat renews every session at both owners of its shard, and little else happens to idle
//! sessions. Renewals are therefore kept apart from the entries: a renewal is one lookup by session ID, and
//! never reads, hashes or compares an account's name.

use std::collections::HashMap;

use crate::id::SessionId;
use crate::placement::AccountHash;
use crate::time::Moment;

#[derive(Debug)]
struct Renewal {
    /// The key of the entry's account.
    place: AccountHash,
    at: Moment,
}

/// One renewal for each entry that an owner holds.
#[derive(Debug)]
pub(super) struct Renewals {
    expiry_ms: u64,
    sessions: HashMap<SessionId, Renewal>,
}

impl Renewals {
    /// Creates an empty table. A session expires after `expiry_ms` without a renewal.
    pub(super) fn new(expiry_ms: u64) -> Self {
        Self {
            expiry_ms,
            sessions: HashMap::new(),
        }
    }

    /// Adds or refreshes a session whose node was last heard from at `at`.
    pub(super) fn insert(&mut self, session: SessionId, place: AccountHash, at: Moment) {
        let renewal = self.sessions.entry(session).or_insert(Renewal { place, at });
        renewal.at = renewal.at.max(at);
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        self.sessions.remove(&session);
    }

    /// Renews a session and returns its account's key, or `None` if it is missing or has expired.
    pub(super) fn renew(&mut self, now: Moment, session: SessionId) -> Option<AccountHash> {
        let renewal = self.sessions.get_mut(&session)?;
        if now.since_ms(renewal.at) >= self.expiry_ms {
            return None;
        }
        renewal.at = now;
        Some(renewal.place)
    }

    /// Returns the milliseconds since a session was renewed, or `None` if it is missing or has expired.
    pub(super) fn age_ms(&self, now: Moment, session: SessionId) -> Option<u64> {
        let renewal = self.sessions.get(&session)?;
        Some(now.since_ms(renewal.at)).filter(|age_ms| *age_ms < self.expiry_ms)
    }

    /// Returns whether a session is present and has not expired.
    pub(super) fn is_live(&self, now: Moment, session: SessionId) -> bool {
        self.age_ms(now, session).is_some()
    }

    /// Removes and returns the expired sessions with their accounts' keys. They are sorted by ID, so that a
    /// simulated run does not depend on the hash table's order.
    pub(super) fn take_expired(&mut self, now: Moment) -> Vec<(SessionId, AccountHash)> {
        let expiry_ms = self.expiry_ms;
        let expired = self
            .sessions
            .extract_if(|_, renewal| now.since_ms(renewal.at) >= expiry_ms);
        let mut expired: Vec<_> = expired
            .map(|(session, renewal)| (session, renewal.place))
            .collect();
        expired.sort_unstable_by_key(|(session, _)| *session);
        expired
    }

    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.sessions.clear();
    }
}
