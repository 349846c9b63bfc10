//! One node's state for an account: its leased space, and when it counts.

use crate::time::Moment;

/// A full account is counted again after this time, or after it has erased something through this node.
pub const FRESH_MS: u64 = 10_000;
/// Requests wait for a count until this long after it was requested.
const WAIT_MS: u64 = 5_000;
/// The pause between two counts of an account, as a multiple of the time that the first took.
const PAUSE_FACTOR: u64 = 10;

/// Losing it is harmless: the next count frees the credit.
#[derive(Debug, Default)]
pub struct Local {
    credit: u64,
    /// When the running count was requested.
    counting_since: Option<Moment>,
    /// When the last count ended, if it succeeded.
    counted_at: Option<Moment>,
    paused_until: Moment,
    has_erased: bool,
}

impl Local {
    /// Pays from the credit, and returns whether that suffices.
    pub fn spend(&mut self, bytes: u64) -> bool {
        let left = self.credit.checked_sub(bytes);
        self.credit = left.unwrap_or(self.credit);
        left.is_some()
    }

    /// Takes the credit of a lease. Credit does not add up, so a count overlooks at most one lease per node.
    pub fn keep(&mut self, credit: u64) {
        self.credit = self.credit.max(credit);
    }

    /// Records that the last count may be too high.
    pub fn note_erasure(&mut self) {
        self.has_erased = true;
    }

    /// Returns whether the last count justifies a refusal.
    #[must_use]
    pub fn is_fresh(&self, now: Moment) -> bool {
        !self.has_erased && self.counted_at.is_some_and(|at| now.since_ms(at) < FRESH_MS)
    }

    /// Returns whether the last count has ended and succeeded.
    #[must_use]
    pub fn is_counted(&self) -> bool {
        self.counted_at.is_some()
    }

    /// Returns how much longer requests wait for the running count, or `None` if none is running.
    #[must_use]
    pub fn wait_ms(&self, now: Moment) -> Option<u64> {
        let since = self.counting_since?;
        Some(since.plus_ms(WAIT_MS).since_ms(now))
    }

    /// Returns the delay after which the caller must run a count, or `None` if one is running.
    pub fn begin_count(&mut self, now: Moment) -> Option<u64> {
        if self.counting_since.is_some() {
            return None;
        }
        self.counting_since = Some(now);
        self.counted_at = None;
        self.has_erased = false;
        Some(self.paused_until.since_ms(now))
    }

    /// Ends a count that has read the databases for `took_ms`.
    pub fn end_count(&mut self, now: Moment, took_ms: u64, has_succeeded: bool) {
        self.counting_since = None;
        self.counted_at = has_succeeded.then_some(now);
        self.paused_until = now.plus_ms(took_ms.saturating_mul(PAUSE_FACTOR));
    }
}
