//! The data centres that the store replicates to.

use std::sync::Arc;

use tim_core::id::DataCenterNumber;

use crate::store::{Database, Shared, Store};

/// This data centre and its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    pub own: DataCenterNumber,
    /// The other data centres that are not retired.
    pub peers: Vec<DataCenterNumber>,
    /// Whether replication is switched on. Nodes learn this at different times, so until then only the conversations that
    /// another node has started to replicate get events.
    pub is_active: bool,
}

impl Shared {
    fn topology(&self) -> Option<Arc<Topology>> {
        self.topology.read().ok().and_then(|topology| topology.clone())
    }
}

impl Store {
    /// Sets the topology for all databases. Transactions that start afterwards use it.
    pub fn set_topology(&self, topology: Topology) {
        if let Ok(mut current) = self.shared.topology.write() {
            *current = Some(Arc::new(topology));
        }
    }

    /// Returns the topology, or `None` in a single data centre.
    #[must_use]
    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.shared.topology()
    }
}

impl Database {
    /// See [`Store::topology`].
    #[must_use]
    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.inner.shared.topology()
    }
}
