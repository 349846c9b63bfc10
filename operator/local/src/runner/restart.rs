//! The restart policy: immediate after the first exit, then with backoff.

use std::time::{Duration, Instant};
use tim_core::backoff::Backoff;

/// A process that ran for at least this long resets the backoff.
const GOOD_LIFE: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(250, 10_000);

/// The restart history of one node.
#[derive(Debug, Default)]
pub(super) struct Restarts {
    ends_in_a_row: u32,
    started: Option<Instant>,
    not_before: Option<Instant>,
}

impl Restarts {
    pub(super) fn ends_in_a_row(&self) -> u32 {
        self.ends_in_a_row
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|not_before| now >= not_before)
    }

    pub(super) fn started(&mut self, now: Instant) {
        self.started = Some(now);
    }

    pub(super) fn ended(&mut self, now: Instant) {
        let good = self
            .started
            .take()
            .is_some_and(|started| now.duration_since(started) >= GOOD_LIFE);
        self.ends_in_a_row = if good {
            1
        } else {
            self.ends_in_a_row.saturating_add(1)
        };
        // Restart at once after the first exit, to minimise the outage.
        let earlier = self.ends_in_a_row.checked_sub(2);
        let pause = earlier.map_or(Duration::ZERO, |earlier| BACKOFF.delay(earlier));
        self.not_before = Some(now + pause);
    }

    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_restart_is_immediate_and_later_ones_back_off() {
        let start = Instant::now();
        let mut restarts = Restarts::default();
        assert!(restarts.is_due(start));
        restarts.started(start);
        restarts.ended(start);
        assert!(restarts.is_due(start));
        let mut last = Duration::ZERO;
        for _ in 0..10 {
            restarts.started(start);
            restarts.ended(start);
            let pause = restarts.not_before.unwrap() - start;
            assert!(pause >= last && pause <= BACKOFF.max && pause >= BACKOFF.min);
            last = pause;
        }
        assert_eq!(last, BACKOFF.max);
    }

    #[test]
    fn long_run_resets_backoff() {
        let start = Instant::now();
        let mut restarts = Restarts::default();
        for _ in 0..5 {
            restarts.started(start);
            restarts.ended(start);
        }
        restarts.started(start);
        let later = start + GOOD_LIFE;
        restarts.ended(later);
        assert!(restarts.is_due(later));
        assert_eq!(restarts.ends_in_a_row(), 1);
    }
}
