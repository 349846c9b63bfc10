//! Whether the leader that Raft names is backed by a quorum.
//!
//! openraft names the last elected leader until another one is elected, which never happens without a quorum.

use super::types::TypeConfig;
use openraft::RaftMetrics;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// This node's recent contact with a quorum, directly or through its leader.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// When a leader with a quorum last replicated to this node.
    heard: Mutex<Option<Instant>>,
    /// This node leads without a quorum.
    without_quorum: AtomicBool,
}

impl Contact {
    /// Records a message from a leader that has a quorum.
    pub(super) fn record_leader(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    /// Whether this node leads without a quorum, as of the last [`Self::check`]. Its messages pass this on.
    pub(super) fn is_without_quorum(&self) -> bool {
        self.without_quorum.load(Ordering::Relaxed)
    }

    /// Returns whether a quorum has acknowledged the leader within `timeout`.
    pub(super) fn check(&self, metrics: &RaftMetrics<TypeConfig>, timeout: Duration) -> bool {
        let leads = metrics.current_leader == Some(metrics.id);
        let confirmed = if leads {
            let mut voters = metrics.membership_config.membership().voter_ids();
            let acknowledged = metrics.last_quorum_acked.as_ref();
            voters.all(|id| id == metrics.id)
                || acknowledged.is_some_and(|at| openraft::Instant::elapsed(&**at) < timeout)
        } else {
            self.heard.lock().is_some_and(|at| at.elapsed() < timeout)
        };
        self.without_quorum.store(leads && !confirmed, Ordering::Relaxed);
        confirmed && metrics.running_state.is_ok()
    }
}
