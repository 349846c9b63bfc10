//! The data centres that the store replicates to, and the cluster's identity in a federation.

use std::sync::Arc;

use tim_core::id::DataCenterNumber;
use tim_federation::Identity;

use crate::sql::store::{Database, Shared, Store};

/// This data centre and its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    pub own: DataCenterNumber,
    /// The other data centres that are not retired.
    pub peers: Vec<DataCenterNumber>,
    /// Whether replication is switched on. Nodes learn this at different times, so until then only the
    /// conversations that another node has started to replicate get events.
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

    /// Lets all databases sign and admit events. Call it before the first commit; later calls have no effect.
    pub fn set_federation(&self, identity: Identity) {
        self.shared.federation.get_or_init(|| Arc::new(identity));
    }

    /// Returns this cluster's identity, or `None` without federation.
    #[must_use]
    pub fn federation(&self) -> Option<&Identity> {
        self.shared.federation.get().map(Arc::as_ref)
    }
}

impl Database {
    /// See [`Store::topology`].
    #[must_use]
    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.inner.shared.topology()
    }

    /// Returns this cluster's identity, or `None` without federation.
    #[must_use]
    pub fn federation(&self) -> Option<Arc<Identity>> {
        self.inner.shared.federation.get().cloned()
    }

    /// Returns the origin of this cluster's events, if it has data centres or federates.
    pub(crate) fn own_origin(&self) -> Option<DataCenterNumber> {
        let federated = self.federation().map(|identity| identity.cluster().number());
        federated.or_else(|| self.topology().map(|topology| topology.own))
    }

    /// Returns whether federation is configured.
    #[must_use]
    pub fn is_federated(&self) -> bool {
        self.inner.shared.federation.get().is_some()
    }
}
