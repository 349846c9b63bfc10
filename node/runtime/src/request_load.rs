//! Decides whether the node paces the work of `typing`, `read` and list syncs, so that many requests share it.
//!
//! Load is counted in distinct accounts: a few clients that each await their response would only be slowed down.

use crate::clock;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::placement;

const WINDOW_MS: u64 = 250;
/// The node is busy for [`BUSY_MS`] after this many accounts have sent a request within one window.
const BUSY_ACCOUNTS: usize = 24;
const BUSY_MS: u64 = 1_000;
const INTERVAL_MAX_MS: u64 = 100;

/// The recent requests of this node's clients.
#[derive(Debug, Default)]
pub struct RequestLoad {
    /// The number of the current window, and the hashes of its accounts.
    window: Mutex<(u64, Vec<u64>)>,
    busy_until_ms: AtomicU64,
    nodes: AtomicU64,
}

impl RequestLoad {
    pub fn count(&self, account: &AccountId) {
        let (now, hash) = (clock::now(), placement::hash(account.as_bytes()));
        let (window, accounts) = &mut *self.window.lock();
        if std::mem::replace(window, now.0 / WINDOW_MS) != *window {
            accounts.clear();
        }
        if accounts.len() < BUSY_ACCOUNTS && !accounts.contains(&hash) {
            accounts.push(hash);
            if accounts.len() == BUSY_ACCOUNTS {
                self.busy_until_ms.store(now.0 + BUSY_MS, Ordering::Relaxed);
            }
        }
    }

    pub(crate) fn set_nodes(&self, nodes: usize) {
        self.nodes.store(nodes as u64, Ordering::Relaxed);
    }

    pub(crate) fn is_busy(&self) -> bool {
        clock::now().0 < self.busy_until_ms.load(Ordering::Relaxed)
    }

    /// Waits after a batch, if the node is busy. The time grows with the cluster, because every node sends such batches to every
    /// database or peer.
    pub(crate) async fn pause(&self, ms_per_node: u64) {
        if self.is_busy() {
            let nodes = self.nodes.load(Ordering::Relaxed).max(1);
            tokio::time::sleep(Duration::from_millis((ms_per_node * nodes).min(INTERVAL_MAX_MS))).await;
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::ops::Range;
    use std::sync::Arc;
    use std::time::{SystemTime, UNIX_EPOCH};
    use tokio::time::{Instant, advance};

    struct FixedClock;

    impl tim_environment::clock::Clock for FixedClock {
        fn now(&self) -> SystemTime {
            UNIX_EPOCH
        }
    }

    /// Also restarts this thread's monotonic clock, whose origin is otherwise shared with other tests.
    fn idle_load() -> RequestLoad {
        tim_environment::clock::install(Arc::new(FixedClock));
        RequestLoad::default()
    }

    pub(crate) fn busy_load() -> RequestLoad {
        let load = idle_load();
        count(&load, 0..BUSY_ACCOUNTS);
        load
    }

    fn count(load: &RequestLoad, accounts: Range<usize>) {
        for number in accounts {
            load.count(&AccountId::new(format!("account{number}")).unwrap());
        }
    }

    async fn pause_ms(load: &RequestLoad, ms_per_node: u64) -> u128 {
        let began = Instant::now();
        load.pause(ms_per_node).await;
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn only_distinct_accounts_of_one_window_count() {
        let load = idle_load();
        for _ in 0..3 {
            count(&load, 1..BUSY_ACCOUNTS);
        }
        assert!(!load.is_busy());
        advance(Duration::from_millis(WINDOW_MS)).await;
        count(&load, 0..1);
        assert!(!load.is_busy());
        advance(Duration::from_millis(WINDOW_MS - 1)).await;
        count(&load, 1..BUSY_ACCOUNTS);
        assert!(load.is_busy());
    }

    #[tokio::test(start_paused = true)]
    async fn node_is_busy_until_a_second_after_the_last_full_window() {
        let load = busy_load();
        advance(Duration::from_millis(WINDOW_MS)).await;
        count(&load, 0..10 * BUSY_ACCOUNTS);
        assert_eq!(load.window.lock().1.len(), BUSY_ACCOUNTS);
        advance(Duration::from_millis(BUSY_MS - 1)).await;
        assert!(load.is_busy());
        advance(Duration::from_millis(1)).await;
        assert!(!load.is_busy());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_node_pauses_and_longer_in_a_larger_cluster() {
        assert_eq!(pause_ms(&idle_load(), 8).await, 0);
        let load = busy_load();
        for (nodes, expected_ms) in [(0, 8), (3, 24), (50, 100)] {
            load.set_nodes(nodes);
            assert_eq!(pause_ms(&load, 8).await, expected_ms, "{nodes} nodes");
        }
    }
}
