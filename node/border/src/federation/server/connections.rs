//! Bounds the connections of other clusters, and the memory that their requests hold.
//!
//! At a limit an existing connection is evicted. Refusing the new one would let one cluster lock out all
//! unknown ones.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tim_federation::{ClusterId, Peer};
use tim_node_network::MESSAGE_BYTES_MAX;
use tokio_util::sync::CancellationToken;

/// The request bytes that the open calls of one quota may hold.
const HELD_BYTES_MAX: usize = 16 * MESSAGE_BYTES_MAX;
/// The total is checked only when a connection holds more than this.
const HELD_BYTES_UNCHECKED: usize = 256 << 10;

pub(super) struct Connection {
    pub(super) cluster: ClusterId,
    pub(super) closed: CancellationToken,
    /// The value of [`Connections::clock`] at its last use.
    used: AtomicU64,
    held_bytes: AtomicUsize,
}

type QuotaOf = Box<dyn Fn(ClusterId) -> Peer + Send + Sync>;

pub(super) struct Connections {
    total: usize,
    per_quota: usize,
    /// A cluster can become known while it is connected.
    quota_of: QuotaOf,
    open: Mutex<Vec<Arc<Connection>>>,
    clock: AtomicU64,
}

impl Connections {
    pub(super) fn new(total: usize, per_quota: usize, quota_of: QuotaOf) -> Self {
        Self {
            total,
            per_quota,
            quota_of,
            open: Mutex::default(),
            clock: AtomicU64::new(0),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.open
            .lock()
            .iter()
            .filter(|connection| !connection.closed.is_cancelled())
            .count()
    }

    pub(super) fn close_all(&self) {
        for connection in self.open.lock().drain(..) {
            connection.closed.cancel();
        }
    }

    /// Registers a connection. At a limit it evicts the least recently used one.
    pub(super) fn admit(&self, cluster: ClusterId) -> Arc<Connection> {
        let mut open = self.open.lock();
        open.retain(|connection| !connection.closed.is_cancelled());
        let mut rivals = self.sharing(&open, cluster);
        if rivals.len() < self.per_quota {
            rivals = open
                .iter()
                .filter(|_| open.len() >= self.total)
                .cloned()
                .collect();
        }
        if let Some(idlest) = rivals
            .iter()
            .min_by_key(|connection| connection.used.load(Relaxed))
        {
            tracing::debug!(cluster = %idlest.cluster, "evicting a cluster's connection at the connection limit");
            idlest.closed.cancel();
        }
        let connection = Arc::new(Connection {
            cluster,
            closed: CancellationToken::new(),
            used: AtomicU64::new(self.clock.fetch_add(1, Relaxed)),
            held_bytes: AtomicUsize::new(0),
        });
        open.push(Arc::clone(&connection));
        connection
    }

    /// Evicts the connection that holds the most, if those of a quota together hold too much.
    fn limit_memory(&self, cluster: ClusterId) {
        let rivals = self.sharing(&self.open.lock(), cluster);
        let total: usize = rivals
            .iter()
            .map(|connection| connection.held_bytes.load(Relaxed))
            .sum();
        if total > HELD_BYTES_MAX
            && let Some(largest) = rivals
                .iter()
                .max_by_key(|connection| connection.held_bytes.load(Relaxed))
        {
            tracing::debug!(cluster = %largest.cluster, "evicting a cluster's connection at the memory limit");
            largest.closed.cancel();
        }
    }

    /// Returns the open connections that are charged to the same quota as `cluster`.
    fn sharing(&self, open: &[Arc<Connection>], cluster: ClusterId) -> Vec<Arc<Connection>> {
        let quota = (self.quota_of)(cluster);
        let is_charged = |other: &Connection| match quota {
            Peer::Known(_) => other.cluster == cluster,
            Peer::Unknown => (self.quota_of)(other.cluster) == quota,
        };
        open.iter()
            .filter(|other| is_charged(other) && !other.closed.is_cancelled())
            .cloned()
            .collect()
    }
}

/// The request bytes of one call. A stream counts as one message of the largest size at most, which its
/// buffer keeps.
pub(super) struct Call {
    connections: Arc<Connections>,
    connection: Arc<Connection>,
    held_bytes: AtomicUsize,
}

impl Call {
    pub(super) fn new(connections: Arc<Connections>, connection: Arc<Connection>) -> Self {
        Self {
            connections,
            connection,
            held_bytes: AtomicUsize::new(0),
        }
    }

    pub(super) fn receive(&self, bytes: usize) {
        self.connection
            .used
            .store(self.connections.clock.fetch_add(1, Relaxed), Relaxed);
        let added = bytes.min(MESSAGE_BYTES_MAX - self.held_bytes.load(Relaxed));
        self.held_bytes.fetch_add(added, Relaxed);
        let held = self.connection.held_bytes.fetch_add(added, Relaxed) + added;
        if added > 0 && held > HELD_BYTES_UNCHECKED {
            self.connections.limit_memory(self.connection.cluster);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.connection
            .held_bytes
            .fetch_sub(*self.held_bytes.get_mut(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Admits cluster 0, which is known, and the unknown clusters 1 and 2.
    fn three_connections() -> (Arc<Connections>, [Arc<Connection>; 3]) {
        let quota_of = |cluster: ClusterId| {
            if cluster.0[0] == 0 {
                Peer::Known(cluster)
            } else {
                Peer::Unknown
            }
        };
        let connections = Arc::new(Connections::new(1_024, 2, Box::new(quota_of)));
        let open = [0, 1, 2].map(|byte| connections.admit(ClusterId([byte; 32])));
        (connections, open)
    }

    fn call(connections: &Arc<Connections>, connection: &Arc<Connection>, bytes: usize) -> Call {
        let call = Call::new(Arc::clone(connections), Arc::clone(connection));
        call.receive(bytes);
        call
    }

    fn closed(open: &[Arc<Connection>; 3]) -> [bool; 3] {
        open.each_ref().map(|connection| connection.closed.is_cancelled())
    }

    #[test]
    fn new_connection_evicts_the_least_recently_used_one_of_its_quota() {
        let (connections, open) = three_connections();
        drop(call(&connections, &open[1], 1));
        connections.admit(ClusterId([3; 32]));
        assert_eq!(closed(&open), [false, false, true]);
        assert_eq!(connections.count(), 3);
    }

    #[test]
    fn connection_that_holds_the_most_is_evicted_at_the_memory_limit() {
        let (connections, open) = three_connections();
        let hold = |index: usize, count| {
            Vec::from_iter((0..count).map(|_| call(&connections, &open[index], usize::MAX)))
        };
        drop(hold(2, 16));
        let _held = (hold(0, 16), hold(1, 15), hold(2, 1));
        assert_eq!(closed(&open), [false; 3]);
        drop(hold(2, 1));
        assert_eq!(closed(&open), [false, true, false]);
    }
}
