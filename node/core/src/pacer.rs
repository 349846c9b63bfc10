//! Decides how long a node's work waits, in order to share a transaction or a write.
//!
//! A quiet node never waits. Under load:
//!
//! - Commits to a database are a *tick* apart. It is short unless the node also serves apps.
//! - `typing`, `read` and list syncs wait for the next *cycle*, and then share one batch per database. Many
//!   databases take turns within the cycle, because messages would wait behind all their batches at once.
//! - Hints for a peer wait for other traffic to it.
//! - Cursors are saved less often, and with the cycle's read positions.

mod rate;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::map::HomePlacement;
use crate::time::Moment;

pub(crate) use rate::Rate;

/// The tick is zero up to this many conversations per second, because idle CPU time is not worth any latency.
const TICK_ABOVE: u64 = 150;
const TICK_FULL_AT: u64 = 270;
/// Bare messages cost far less than an app's, so their tick needs this many times the load.
const BARE_LOAD_DIVISOR: u64 = 3;
/// The same for a SQLite file. Its commits cost no server any time, so waiting saves less.
const BARE_FILE_LOAD_DIVISOR: u64 = 5 * BARE_LOAD_DIVISOR;
/// A conversation counts only if it was idle for this long after its last commit. An earlier message may
/// have waited for the echo, and a tick would slow such a sender without enlarging any batch.
pub(crate) const IDLE_MIN_MS: u64 = 50;
/// A database waits only if it gets a message within this many ticks, on average.
const TICKS_PER_MESSAGE_MAX: u64 = 2;

/// Cursor updates per second from which cursors are saved less often.
const CURSORS_ABOVE: u64 = 500;
/// The rate down to which that lasts. The same traffic then makes far fewer updates.
const CURSORS_STILL_ABOVE: u64 = 100;
/// Both are divided by the number of databases, up to this one, because each needs its own transactions.
const CURSOR_DATABASES_MAX: usize = 8;
const CURSORS_BUSY_MS: u64 = 2_000;

/// The recipient's node may hold a hint for as long again, and the protocol allows 200 ms in all.
const DEFERRAL_MS: u64 = 100;

const WINDOW_MS: u64 = 2_000;
/// The node is busy after this many accounts have sent a request within one window. A few clients that each
/// await their response would only be slowed down.
const BUSY_ACCOUNTS: usize = 24;
/// It outlasts one quiet window.
const BUSY_MS: u64 = 3 * WINDOW_MS;
const LENGTH_MIN_MS: u64 = 250;
const MS_PER_FURTHER_DATABASE: u64 = 150;
/// A confirmation can wait for two cycles, and must be durable within 2 s.
const LENGTH_MAX_MS: u64 = 850;
/// More databases than this take turns.
const TOGETHER_MAX: usize = 8;
const TURNS: u64 = 20;

/// The length of the tick.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TickConfig {
    /// The length under full load, in milliseconds.
    pub max_ms: u64,
    /// Each conversation counts this many times. The simulator raises it, because it has few.
    pub load_factor: u64,
    /// Ticks as on a busy node. The simulator sets it, because its clients send only messages.
    pub assumes_busy: bool,
}

impl Default for TickConfig {
    fn default() -> Self {
        Self {
            max_ms: 20,
            load_factor: 1,
            assumes_busy: false,
        }
    }
}

/// A node's one pacer, which the engine's shards share with their driver.
#[derive(Debug, Clone, Default)]
pub struct Handle(Arc<Mutex<Pacer>>);

impl Handle {
    /// The guard must not be held beyond one call.
    pub fn lock(&self) -> MutexGuard<'_, Pacer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A node's recent load, and the start of its latest cycle.
#[derive(Debug, Default)]
pub struct Pacer {
    conversations: Rate,
    cursors: Rate,
    cursors_busy_until: Moment,
    window: u64,
    /// The hashes of the window's accounts.
    accounts: Vec<u64>,
    busy_until: Moment,
    start: Moment,
}

impl Pacer {
    /// Counts conversations that got a message after being idle.
    pub(crate) fn count_conversations(&mut self, now: Moment, conversations: u64) {
        self.conversations.add(now, conversations);
    }

    /// Returns the least time between the starts of two commits to a database, which gets the given share of
    /// the node's conversations.
    pub(crate) fn tick_ms(
        &self,
        now: Moment,
        database: &Rate,
        homes: HomePlacement,
        nodes: usize,
        config: TickConfig,
    ) -> u64 {
        let mut load = self.conversations.per_second(now);
        let mut max_ms = config.max_ms;
        if !config.assumes_busy && !self.is_busy(now) {
            load /= match homes {
                HomePlacement::PerDatabase => BARE_FILE_LOAD_DIVISOR,
                HomePlacement::PerConversation => BARE_LOAD_DIVISOR,
            };
            // From a fifth to a half, because every commit causes a write to each node.
            max_ms = (max_ms * nodes.clamp(2, 5) as u64).div_ceil(10);
        }
        let load = load.clamp(TICK_ABOVE, TICK_FULL_AT);
        let tick_ms = (max_ms * (load - TICK_ABOVE)).div_ceil(TICK_FULL_AT - TICK_ABOVE);
        let gains = database.per_second(now) * tick_ms * TICKS_PER_MESSAGE_MAX >= 1_000;
        if gains { tick_ms } else { 0 }
    }

    /// Counts saved cursors.
    pub fn count_cursors(&mut self, now: Moment, updates: usize, databases: usize) {
        self.cursors.add(now, updates as u64);
        let threshold = if self.is_busy_with_cursors(now) {
            CURSORS_STILL_ABOVE
        } else {
            CURSORS_ABOVE
        };
        if self.cursors.per_second(now) > threshold / databases.clamp(1, CURSOR_DATABASES_MAX) as u64 {
            self.cursors_busy_until = now.plus_ms(CURSORS_BUSY_MS);
        }
    }

    /// Returns whether each cursor should be saved less often.
    #[must_use]
    pub fn is_busy_with_cursors(&self, now: Moment) -> bool {
        now < self.cursors_busy_until
    }

    /// Returns how long hints and their lookups wait after a write to their peer, if at all.
    #[must_use]
    pub fn deferral_ms(&self, now: Moment) -> Option<u64> {
        self.is_busy(now).then_some(DEFERRAL_MS)
    }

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

    /// Returns whether requests wait for the cycle.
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
