//! Measures the rate of cursor updates. A busy node saves each cursor less often.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tim_core::time::Moment;

const WINDOW_MS: u64 = 1_000;
/// Updates within a window that make a node busy.
const BUSY_ABOVE: usize = 500;
/// Updates that keep it busy. A busy node makes far fewer for the same traffic.
const STILL_BUSY_ABOVE: usize = 100;
/// The thresholds are for this many nodes. More nodes send more transactions for the same traffic, so they become busy sooner.
const NODES_PER_STEP: usize = 3;
/// The most by which the thresholds are divided.
const STEPS_MAX: usize = 4;

/// Counts the cursor updates of all databases.
#[derive(Debug, Default)]
pub(super) struct CursorLoad {
    /// The start of the window, and its updates.
    window: parking_lot::Mutex<(Moment, usize)>,
    busy_until: AtomicU64,
    nodes: AtomicUsize,
}

impl CursorLoad {
    pub(super) fn set_nodes(&self, nodes: usize) {
        self.nodes.store(nodes, Ordering::Relaxed);
    }

    pub(super) fn record(&self, now: Moment, updates: usize) {
        let steps = self.nodes.load(Ordering::Relaxed).div_ceil(NODES_PER_STEP);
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
        if window.1 > threshold / steps.clamp(1, STEPS_MAX) {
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
                load.record(now, per_second / 10);
            }
            load.is_busy(now)
        };
        assert_eq!(
            [400, 600, 200, 50, 200].map(&mut is_busy_after),
            [false, true, true, false, false]
        );
    }

    #[test]
    fn larger_cluster_becomes_busy_at_a_lower_rate_per_node() {
        for (nodes, threshold) in [(3, 500), (6, 250), (64, 125)] {
            let load = CursorLoad::default();
            load.set_nodes(nodes);
            load.record(Moment(0), threshold);
            assert!(!load.is_busy(Moment(0)), "{nodes} nodes");
            load.record(Moment(0), 1);
            assert!(load.is_busy(Moment(0)), "{nodes} nodes");
        }
    }
}
