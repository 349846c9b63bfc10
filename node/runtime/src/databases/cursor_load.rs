//! Measures the rate of cursor updates. A busy node saves each cursor less often.

use std::sync::atomic::{AtomicU64, Ordering};
use tim_core::time::Moment;

const WINDOW_MS: u64 = 1_000;
/// Updates within a window that make a node busy.
const BUSY_ABOVE: usize = 500;
/// Updates that keep it busy. A busy node makes far fewer for the same traffic.
const STILL_BUSY_ABOVE: usize = 100;
/// The thresholds are divided by the number of databases, up to this one, because each needs its own
/// transactions.
const DATABASES_MAX: usize = 8;

/// Counts the cursor updates of all databases.
#[derive(Debug, Default)]
pub(super) struct CursorLoad {
    /// The start of the window, and its updates.
    window: parking_lot::Mutex<(Moment, usize)>,
    busy_until: AtomicU64,
}

impl CursorLoad {
    pub(super) fn record(&self, now: Moment, updates: usize, databases: usize) {
        let mut window = self.window.lock();
        if now.since_ms(window.0) >= WINDOW_MS {
            *window = (now, 0);
        }
        window.1 += updates;
        let threshold = if self.is_busy(now) {
            STILL_BUSY_ABOVE
        } else {
            BUSY_ABOVE
        };
        if window.1 > threshold / databases.clamp(1, DATABASES_MAX) {
            self.busy_until
                .store(now.plus_ms(2 * WINDOW_MS).0, Ordering::Relaxed);
        }
    }

    pub(super) fn is_busy(&self, now: Moment) -> bool {
        now.0 < self.busy_until.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_becomes_busy_at_a_high_rate_and_stays_so_at_a_lower_one() {
        let load = CursorLoad::default();
        let mut now = Moment(0);
        let mut is_busy_after = |per_second: usize| {
            for _ in 0..40 {
                now = now.plus_ms(100);
                load.record(now, per_second / 10, 1);
            }
            load.is_busy(now)
        };
        assert_eq!(
            [400, 600, 200, 50, 200].map(&mut is_busy_after),
            [false, true, true, false, false]
        );
    }

    #[test]
    fn node_with_more_databases_becomes_busy_at_a_lower_rate() {
        for (databases, threshold) in [(1, 500), (4, 125), (64, 62)] {
            let load = CursorLoad::default();
            load.record(Moment(0), threshold, databases);
            assert!(!load.is_busy(Moment(0)), "{databases} databases");
            load.record(Moment(0), 1, databases);
            assert!(load.is_busy(Moment(0)), "{databases} databases");
        }
    }
}
