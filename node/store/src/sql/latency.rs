//! Measures this node's commits of messages, so that background jobs can yield to them.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The number of commits and their total duration, including the wait for a connection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Commits {
    pub(crate) count: u64,
    pub(crate) time: Duration,
}

impl Commits {
    /// Returns the mean duration of the commits after `earlier`, if there were any.
    pub(crate) fn mean_since(self, earlier: Self) -> Option<Duration> {
        let count = self.count.saturating_sub(earlier.count);
        (count > 0).then(|| self.time.saturating_sub(earlier.time).div_f64(count as f64))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Latency(Mutex<Commits>);

impl Latency {
    /// Measures a commit until the result is dropped.
    pub(crate) fn start(&self) -> Timer<'_> {
        Timer(self, Instant::now())
    }

    pub(crate) fn commits(&self) -> Commits {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Timer<'a>(&'a Latency, Instant);

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        let mut commits = self.0.0.lock().unwrap_or_else(PoisonError::into_inner);
        commits.count += 1;
        commits.time += self.1.elapsed();
    }
}
