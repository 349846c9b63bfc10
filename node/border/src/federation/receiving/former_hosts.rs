//! Limits what the host of a room's former member can ship together with a revocation.
//!
//! The revocation depends on the host's earlier events, so those must be stored too, although most of them
//! are void.

use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::ConversationId;
use tim_federation::ClusterId;
use tim_node_runtime::expiring::ExpiringCache;

const PERIOD: Duration = Duration::from_hours(1);
const EVENTS_MAX: usize = 1_024;
const BYTES_MAX: usize = 4 << 20;
const PAIRS_MAX: u64 = 10_000;

#[derive(Clone, Copy, Default)]
struct Usage {
    events: usize,
    bytes: usize,
}

/// The usage that this node has accepted in the current period, by room and cluster.
pub(super) struct FormerHosts(ExpiringCache<(ConversationId, ClusterId), Arc<Mutex<Usage>>>);

impl Default for FormerHosts {
    fn default() -> Self {
        Self(ExpiringCache::new(PAIRS_MAX, PERIOD))
    }
}

impl FormerHosts {
    /// Counts a shipment. Returns `false`, and counts nothing, if it would exceed a limit.
    pub(super) fn admit(&self, room: ConversationId, peer: ClusterId, transfers: &[Bytes]) -> bool {
        let usage = self.0.get_with((room, peer), Arc::default);
        let mut usage = usage.lock();
        let after = Usage {
            events: usage.events + transfers.len(),
            bytes: usage.bytes + transfers.iter().map(Bytes::len).sum::<usize>(),
        };
        let fits = after.events <= EVENTS_MAX && after.bytes <= BYTES_MAX;
        if fits {
            *usage = after;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_and_bytes_are_limited_per_room_and_cluster() {
        let hosts = FormerHosts::default();
        let admit = |room, peer, events, bytes| {
            let transfers = vec![Bytes::from(vec![0_u8; bytes]); events];
            hosts.admit(ConversationId([room; 16]), ClusterId([peer; 32]), &transfers)
        };
        assert!(admit(1, 1, EVENTS_MAX, 1));
        assert!(!admit(1, 1, 1, 1));
        assert!(admit(1, 2, 1, BYTES_MAX));
        assert!(!admit(1, 2, 1, 1));
        assert!(!admit(2, 1, EVENTS_MAX + 1, 1));
        assert!(admit(2, 1, 1, 1));
    }
}
