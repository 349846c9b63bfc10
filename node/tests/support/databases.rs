//! Direct access to a cluster's databases, to check rows and to write as an unreachable node would.

use super::{CLUSTER, TestCluster};
use tim_core::id::{DatabaseName, Epoch};
use tim_core::placement;
use tim_store::replication::Topology;
use tim_store::{Database, Fence, FenceState, StorageKeys, Store, StoreConfig, migration};

/// Every database, with the fence of its range.
pub struct Databases(Vec<(Database, Fence)>);

impl Databases {
    pub async fn of(cluster: &TestCluster) -> Self {
        Self::with_topology(cluster, None).await
    }

    /// With a topology, appended entries become events and are owed to its peers.
    pub async fn with_topology(cluster: &TestCluster, topology: Option<Topology>) -> Self {
        let keys = StorageKeys::single([7; 32].into()).unwrap();
        let cluster_id = CLUSTER.to_owned();
        let store = Store::new(StoreConfig {
            cluster: cluster_id,
            keys,
        });
        if let Some(topology) = topology {
            store.set_topology(topology);
        }
        let dsn =
            |name: &String| std::fs::read_to_string(cluster.directory.path().join("dsn").join(name)).unwrap();
        let named = cluster
            .databases
            .iter()
            .map(|name| (DatabaseName::new(name).unwrap(), dsn(name)));
        store.configure(named).unwrap();
        let mut fences = Vec::new();
        for name in store.databases() {
            let database = store.database(&name).unwrap();
            migration::prepare(&database).await.unwrap();
            for fence in database.fences().await.unwrap() {
                fences.push((database.clone(), fence));
            }
        }
        Self(fences)
    }

    /// Every fence, with the name of its database.
    pub fn fences(self) -> Vec<(DatabaseName, Fence)> {
        let named = |(database, fence): (Database, Fence)| (database.name().clone(), fence);
        self.0.into_iter().map(named).collect()
    }

    /// Returns the database and the epoch that serve an account's or a conversation's ID.
    pub fn at(&self, id: &[u8]) -> (Database, Epoch) {
        let slot = placement::slot(id);
        let is_here = |fence: &Fence| fence.covers(slot) && fence.state == FenceState::Open;
        let (database, fence) = self.0.iter().find(|(_, fence)| is_here(fence)).unwrap();
        (database.clone(), fence.epoch)
    }
}
