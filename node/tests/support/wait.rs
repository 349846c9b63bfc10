//! The limit of every polling loop.

use super::{WAIT_TIMEOUT, virtual_time};
use std::hash::Hash;
use std::time::Duration;
use tim_test_support::Progress;
use tokio::time::Instant;

/// Most waits are shorter, and never compute their state.
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(1);

/// Ends after [`WAIT_TIMEOUT`] without progress. Virtual time does not depend on the machine's load, so there
/// it ends after [`WAIT_TIMEOUT`] in total.
pub struct Wait {
    progress: Progress,
    started: Instant,
    observed: Instant,
}

impl Wait {
    pub fn start() -> Self {
        let now = Instant::now();
        Self {
            progress: Progress::start_at(now.into_std(), WAIT_TIMEOUT),
            started: now,
            observed: now,
        }
    }

    /// Whether to poll again. A state that this wait has not seen is progress.
    pub fn progresses<State: Hash>(&mut self, state: impl FnOnce() -> State) -> bool {
        let now = Instant::now();
        if now - self.started >= WAIT_TIMEOUT && virtual_time::is_paused() {
            return false;
        }
        if now - self.observed < OBSERVATION_INTERVAL {
            return true;
        }
        self.observed = now;
        self.progress.observe_at(state(), now.into_std()).is_ok()
    }

    /// [`Self::progresses`] for a condition without intermediate states.
    pub fn continues(&mut self) -> bool {
        self.progresses(|| ())
    }
}
