//! Charges peers for their events and bytes, and makes them wait when they are over quota.

use crate::Network;
use crate::network::cache;
use crate::refresh::Job;
use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_config::FederationLimits;
use tim_federation::{ClusterId, Limits, OverQuota, Peer, Quotas};
use tim_node_runtime::clock;

const ACTIVE_PEERS_MAX: usize = 4_096;
const KNOWN_CLUSTERS_MAX: usize = 65_536;
/// The most bytes charged at once. It is below the smallest burst, so that any amount passes eventually.
const BYTES_PER_CHARGE_MAX: usize = 64 << 10;
const PEERS_BACKOFF_MS: u64 = 100;

/// One rate limit, for events or for bytes, applied to each peer.
struct Meter {
    quotas: Mutex<Quotas>,
    /// Only the first caller in a peer's queue waits on a timer.
    queues: Mutex<LruCache<Option<ClusterId>, Arc<tokio::sync::Mutex<()>>>>,
    delays: AtomicU64,
}

impl Meter {
    fn new(events_per_second: u32, bytes_per_second: u32) -> Self {
        let rate = |rate| NonZeroU32::new(rate).unwrap_or(NonZeroU32::MIN);
        let limits = Limits {
            events_per_second: rate(events_per_second),
            bytes_per_second: rate(bytes_per_second),
        };
        Self {
            quotas: Mutex::new(Quotas::new(limits, ACTIVE_PEERS_MAX)),
            queues: cache(ACTIVE_PEERS_MAX),
            delays: AtomicU64::new(0),
        }
    }

    async fn charge(&self, peer: Peer, bytes: usize) {
        let key = match peer {
            Peer::Known(cluster) => Some(cluster),
            Peer::Unknown => None,
        };
        let queue = Arc::clone(self.queues.lock().get_or_insert(key, Arc::default));
        let _first = queue.lock().await;
        loop {
            let charged = self.quotas.lock().charge(peer, bytes, clock::now());
            let wait_ms = match charged {
                Ok(()) => return,
                Err(OverQuota::Rate { wait_ms }) => wait_ms,
                Err(OverQuota::Peers) => PEERS_BACKOFF_MS,
            };
            self.delays.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        }
    }
}

/// Events and bytes have separate queues, so that a connection is still read while its calls wait.
pub(crate) struct Usage {
    events: Meter,
    bytes: Meter,
    pub(crate) known: Mutex<LruCache<ClusterId, ()>>,
}

impl Usage {
    pub(crate) fn new(limits: FederationLimits) -> Self {
        Self {
            events: Meter::new(limits.events_per_second, u32::MAX),
            bytes: Meter::new(u32::MAX, limits.bytes_per_second),
            known: cache(KNOWN_CLUSTERS_MAX),
        }
    }

    pub(crate) fn delays(&self) -> u64 {
        self.events.delays.load(Ordering::Relaxed) + self.bytes.delays.load(Ordering::Relaxed)
    }
}

impl Network {
    /// Returns the quota that a cluster is charged to.
    pub fn quota_of(&self, cluster: ClusterId) -> Peer {
        match self.usage.known.lock().get(&cluster) {
            Some(()) => Peer::Known(cluster),
            None => Peer::Unknown,
        }
    }

    /// Waits until the amounts are within the cluster's quota, and charges them.
    ///
    /// The server has already charged one event per call, and all bytes that it received.
    #[crate::boxed]
    pub async fn charge(&self, cluster: ClusterId, events: usize, bytes: usize) {
        for _ in 0..events {
            self.usage.events.charge(self.quota_of(cluster), 0).await;
        }
        for offset in (0..bytes).step_by(BYTES_PER_CHARGE_MAX) {
            let piece = BYTES_PER_CHARGE_MAX.min(bytes - offset);
            self.usage.bytes.charge(self.quota_of(cluster), piece).await;
        }
    }

    /// Gives a cluster that hosts a contact of a local address a quota of its own. It is stored in the
    /// background.
    pub fn mark_known(&self, cluster: ClusterId) {
        let is_new = cluster != self.id() && self.usage.known.lock().put(cluster, ()).is_none();
        if is_new && !self.refreshes.queue(Job::StoreKnown(cluster)) {
            self.usage.known.lock().pop(&cluster);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn peer_over_quota_waits_without_delaying_others() {
        let meter = Meter::new(1, u32::MAX);
        let known = Peer::Known(ClusterId([1; 32]));
        meter.charge(Peer::Unknown, 0).await;
        let mut waiting = Box::pin(meter.charge(Peer::Unknown, 0));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(meter.charge(known, 0).now_or_never().is_some());
        waiting.await;
    }
}
