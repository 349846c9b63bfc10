//! Gives a busy node a constant budget of batches for `typing`, `read` and list syncs.
//!
//! These requests wait for the start of the next *cycle*, and then share one batch per database. A cycle
//! grows with the number of databases, so batches are at least as large as with one. Many databases take
//! turns within the cycle, because messages would wait behind all their batches at once.

use crate::time::Moment;

const WINDOW_MS: u64 = 2_000;
/// The node is busy after this many accounts have sent a request within one window. A few clients that each
/// await their response would only be slowed down.
const BUSY_ACCOUNTS: usize = 24;
/// It outlasts one quiet window.
const BUSY_MS: u64 = 3 * WINDOW_MS;
const LENGTH_MIN_MS: u64 = 50;
/// More than keeps the number of batches constant, because nodes with several databases also spend time on
/// their peers.
const MS_PER_FURTHER_DATABASE: u64 = 150;
const LENGTH_MAX_MS: u64 = 1_000;
/// More databases than this take turns.
const TOGETHER_MAX: usize = 8;
const TURNS: u64 = 20;

/// A node's recent requests, and the start of its latest cycle.
#[derive(Debug, Default)]
pub struct Pacer {
    window: u64,
    /// The hashes of the window's accounts.
    accounts: Vec<u64>,
    busy_until: Moment,
    start: Moment,
}

impl Pacer {
    /// Counts a request of the account with this hash.
    pub fn count(&mut self, now: Moment, account: u64) {
        if std::mem::replace(&mut self.window, now.0 / WINDOW_MS) != self.window {
            self.accounts.clear();
        }
        if self.accounts.len() < BUSY_ACCOUNTS && !self.accounts.contains(&account) {
            self.accounts.push(account);
            if self.accounts.len() == BUSY_ACCOUNTS {
                self.busy_until = now.plus_ms(BUSY_MS);
            }
        }
    }

    #[must_use]
    pub fn is_busy(&self, now: Moment) -> bool {
        now < self.busy_until
    }

    /// Returns the shortest time between two cycles, which is 0 unless the node is busy.
    #[must_use]
    pub fn length_ms(&self, now: Moment, databases: usize) -> u64 {
        let further = databases.saturating_sub(1) as u64;
        if self.is_busy(now) {
            (LENGTH_MIN_MS + MS_PER_FURTHER_DATABASE * further).min(LENGTH_MAX_MS)
        } else {
            0
        }
    }

    /// Returns when a request that arrives now may run.
    pub fn join(&mut self, now: Moment, databases: usize) -> Moment {
        if self.start <= now {
            self.start = now.max(self.start.plus_ms(self.length_ms(now, databases)));
        }
        self.start
    }

    /// Returns when a request that arrives now may use the database with this hash, or `None` if all
    /// databases start together, at the time that [`Self::join`] returns.
    #[must_use]
    pub fn turn(&self, now: Moment, databases: usize, database: u64) -> Option<Moment> {
        if databases <= TOGETHER_MAX || !self.is_busy(now) {
            return None;
        }
        let length_ms = self.length_ms(now, databases);
        let offset_ms = database % TURNS * length_ms / TURNS;
        Some(now.plus_ms((offset_ms + length_ms - now.0 % length_ms) % length_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement;
    use std::collections::{BTreeMap, BTreeSet};

    /// Returns the times and accounts of a minute of random requests.
    fn requests(accounts: u64, per_second: u64) -> impl Iterator<Item = (Moment, u64)> {
        (0..60_000_u64).filter_map(move |ms| {
            let random = placement::hash(&ms.to_be_bytes());
            (random % 1_000 < per_second).then_some((Moment(ms), (random >> 32) % accounts))
        })
    }

    #[test]
    fn few_accounts_or_few_requests_never_wait() {
        for (accounts, per_second) in [(BUSY_ACCOUNTS as u64 - 1, 500), (10_000, 3)] {
            let mut cycle = Pacer::default();
            for (now, account) in requests(accounts, per_second) {
                cycle.count(now, account);
                assert_eq!(cycle.join(now, 4), now);
            }
        }
    }

    /// The second case is idle sessions that sync once a minute.
    #[test]
    fn node_stays_busy_while_its_load_lasts() {
        for (accounts, per_second) in [(256, 40), (1_000, 17)] {
            let mut cycle = Pacer::default();
            for (now, account) in requests(accounts, per_second) {
                cycle.count(now, account);
                assert!(now.0 < BUSY_MS || cycle.is_busy(now), "{now:?}");
            }
            assert!(!cycle.is_busy(Moment(60_000 + BUSY_MS)));
        }
    }

    #[test]
    fn many_databases_take_turns_with_one_batch_per_cycle() {
        let mut cycle = Pacer::default();
        let mut batches = BTreeMap::<Moment, BTreeSet<u64>>::new();
        for (now, account) in requests(256, 900) {
            cycle.count(now, account);
            let database = placement::hash(format!("db-{}", account % 64).as_bytes());
            assert_eq!(cycle.turn(now, TOGETHER_MAX, database), None);
            if let Some(start) = cycle.turn(now, 64, database) {
                assert!(now <= start && start.since_ms(now) < LENGTH_MAX_MS);
                batches.entry(start).or_default().insert(database);
            }
        }
        let sizes = batches.range(Moment(10_000)..Moment(50_000));
        let sizes: Vec<usize> = sizes.map(|(_, databases)| databases.len()).collect();
        assert!(
            (39 * 64..=40 * 64).contains(&sizes.iter().sum::<usize>()),
            "{sizes:?}"
        );
        assert!(sizes.iter().all(|&size| size <= TOGETHER_MAX), "{sizes:?}");
        assert_eq!(cycle.turn(Moment(60_000 + BUSY_MS), 64, 1), None);
    }

    #[test]
    fn batches_per_second_do_not_grow_with_the_databases() {
        for (databases, length_ms) in [(1, 50), (4, 500), (16, 1_000), (64, 1_000)] {
            let mut cycle = Pacer::default();
            let mut starts = BTreeSet::new();
            for (now, account) in requests(256, 400) {
                cycle.count(now, account);
                let start = cycle.join(now, databases);
                assert!(start.since_ms(now) <= length_ms);
                starts.insert(start);
            }
            let batches = starts.range(Moment(10_000)..Moment(50_000)).count() * databases;
            assert!(batches <= 40 * databases.max(20), "{batches} with {databases}");
        }
    }
}
