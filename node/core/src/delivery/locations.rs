//! The sessions that recent lookups found. They are hints: a lookup still follows every commit, so nothing
//! invalidates them.

use std::collections::HashMap;

use crate::id::AccountId;
use crate::presence::SessionEntry;
use crate::time::Moment;

/// The period in which load is counted.
const WINDOW_MS: u64 = 1_000;
/// An older hint is not used, because its client has too often reconnected.
const AGE_MAX_MS: u64 = 30_000;

/// When a home delivers to cached sessions first, and looks the account up later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocationConfig {
    /// The cache is used while other nodes find at least this many distinct accounts per second for this
    /// node.
    pub busy_accounts: usize,
    /// Most cached accounts.
    pub max_accounts: usize,
    /// Deferred lookups are sent together at this interval, in milliseconds.
    pub lookup_interval_ms: u64,
}

impl Default for LocationConfig {
    fn default() -> Self {
        Self {
            busy_accounts: 32,
            max_accounts: 1 << 16,
            lookup_interval_ms: 200,
        }
    }
}

#[derive(Debug)]
struct Location {
    found: Moment,
    sessions: Vec<SessionEntry>,
}

/// A cache of two generations: when the newer one is full, the older one is evicted.
#[derive(Debug)]
pub(super) struct Locations {
    config: LocationConfig,
    newer: HashMap<AccountId, Location>,
    older: HashMap<AccountId, Location>,
    window: u64,
    /// Distinct accounts found in that window, and in the one before.
    counts: [usize; 2],
}

impl Locations {
    pub(super) fn new(config: LocationConfig) -> Self {
        Self {
            config,
            newer: HashMap::new(),
            older: HashMap::new(),
            window: 0,
            counts: [0; 2],
        }
    }

    fn counts_at(&self, now: Moment) -> [usize; 2] {
        match (now.0 / WINDOW_MS).saturating_sub(self.window) {
            0 => self.counts,
            1 => [0, self.counts[0]],
            _ => [0, 0],
        }
    }

    /// Returns the account's recent sessions, but only under load.
    pub(super) fn get(&self, now: Moment, account: &AccountId) -> Option<&[SessionEntry]> {
        let [current, previous] = self.counts_at(now);
        if current.max(previous) < self.config.busy_accounts {
            return None;
        }
        let location = self.newer.get(account).or_else(|| self.older.get(account))?;
        (now.since_ms(location.found) < AGE_MAX_MS).then_some(location.sessions.as_slice())
    }

    /// Records the result of a lookup. An account without sessions is evicted.
    pub(super) fn set(&mut self, now: Moment, account: &AccountId, sessions: &[SessionEntry]) {
        if sessions.is_empty() {
            self.newer.remove(account);
            self.older.remove(account);
            return;
        }
        self.counts = self.counts_at(now);
        self.window = now.0 / WINDOW_MS;
        if let Some(location) = self.newer.get_mut(account) {
            self.counts[0] += usize::from(location.found.0 / WINDOW_MS != self.window);
            location.found = now;
            if location.sessions != sessions {
                location.sessions = sessions.to_vec();
            }
            return;
        }
        self.counts[0] += 1;
        if self.newer.len() >= self.config.max_accounts / 2 {
            self.older = std::mem::take(&mut self.newer);
        }
        let found = now;
        let sessions = sessions.to_vec();
        self.newer.insert(account.clone(), Location { found, sessions });
    }

    /// Returns when the next batch of deferred lookups is due.
    pub(super) fn next_lookup(&self, now: Moment) -> Moment {
        let interval_ms = self.config.lookup_interval_ms.max(1);
        now.plus_ms(interval_ms - now.0 % interval_ms)
    }
}
