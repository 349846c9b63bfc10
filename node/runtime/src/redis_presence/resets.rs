//! Detects a presence store that is reset again and again.

use std::collections::VecDeque;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::REDIS_RESETS;
use tokio::time::Instant;

/// This many resets within [`WINDOW`] are reported. A restart or a failover causes fewer.
const REPEATED: usize = 3;
const WINDOW: Duration = Duration::from_secs(300);

/// The times of the latest resets.
#[derive(Debug, Default)]
pub(super) struct Resets(VecDeque<Instant>);

impl Resets {
    pub(super) fn record(&mut self, now: Instant) {
        if self.0.len() == REPEATED {
            self.0.pop_front();
        }
        self.0.push_back(now);
    }

    pub(super) fn report(&self, now: Instant) -> Option<Report> {
        let is_repeated = self.0.len() == REPEATED && self.0.iter().all(|at| now - *at < WINDOW);
        is_repeated.then(|| {
            let minutes = WINDOW.as_secs() / 60;
            let observed = format!(
                "Redis lost its data or the connection at least {REPEATED} times in {minutes} minutes"
            );
            Report::new(&REDIS_RESETS, observed)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_resets_are_reported_until_the_oldest_leaves_the_window() {
        let mut resets = Resets::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (seconds, is_reported) in [(0, false), (200, false), (400, false), (450, true)] {
            resets.record(at(seconds));
            assert_eq!(resets.report(at(seconds)).is_some(), is_reported, "{seconds}");
        }
        assert!(resets.report(at(499)).is_some() && resets.report(at(500)).is_none());
    }
}
