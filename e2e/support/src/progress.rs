//! Ends a wait on lack of progress instead of on total time, so that a slow machine cannot fail it.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// How long a test waits for the next sign of progress.
pub const STALL_LIMIT: Duration = Duration::from_secs(150);

/// Ends a wait whose state changes forever, for example because it contains a counter.
const STATES_MAX: usize = 1_000;

/// The states that one wait has observed. Only a new state is progress, so a system that flaps counts as
/// stalled.
#[derive(Debug)]
pub struct Progress {
    seen: HashSet<u64>,
    last: Instant,
    limit: Duration,
}

impl Progress {
    /// Starts a wait.
    #[must_use]
    pub fn start() -> Self {
        Self::start_at(Instant::now(), STALL_LIMIT)
    }

    /// Starts a wait on the caller's clock, with `limit` in place of [`STALL_LIMIT`].
    #[must_use]
    pub fn start_at(now: Instant, limit: Duration) -> Self {
        Self {
            seen: HashSet::new(),
            last: now,
            limit,
        }
    }

    /// Records the current state of whatever the caller waits for.
    ///
    /// # Errors
    /// No state has been new for [`STALL_LIMIT`], or there have been too many states.
    pub fn observe(&mut self, state: impl Hash) -> Result<()> {
        self.observe_at(state, Instant::now())
    }

    /// [`Self::observe`] on the caller's clock.
    ///
    /// # Errors
    /// Those of [`Self::observe`].
    pub fn observe_at(&mut self, state: impl Hash, now: Instant) -> Result<()> {
        let hash = self.seen.hasher().hash_one(state);
        if self.seen.insert(hash) {
            self.last = now;
        }
        ensure!(now - self.last <= self.limit, "no progress for {:?}", self.limit);
        ensure!(
            self.seen.len() <= STATES_MAX,
            "not finished after {STATES_MAX} changes"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes one state per `interval`, and returns the index of the one that ends the wait.
    fn ends_at(interval: Duration, states: impl IntoIterator<Item = usize>) -> Option<usize> {
        let mut progress = Progress::start();
        let mut now = Instant::now();
        states.into_iter().position(|state| {
            now += interval;
            progress.observe_at(state, now).is_err()
        })
    }

    #[test]
    fn slow_progress_continues() {
        assert_eq!(ends_at(STALL_LIMIT * 2, 0..100), None);
    }

    #[test]
    fn repeated_states_are_not_progress() {
        assert_eq!(ends_at(STALL_LIMIT, [0, 0, 0]), Some(2));
        assert_eq!(ends_at(STALL_LIMIT, [0, 1, 0, 1]), Some(3));
    }

    #[test]
    fn endless_change_ends_the_wait() {
        assert_eq!(ends_at(Duration::ZERO, 0..2 * STATES_MAX), Some(STATES_MAX));
    }
}
