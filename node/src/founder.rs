//! The control group's access to the databases: the record of which group owns the cluster, and the initial
//! partition map.

use std::sync::Arc;
use tim_cluster::control::{Founder, FounderError};
use tim_core::control::ControlState;
use tim_core::id::{NodeName, Term};
use tim_core::map::PartitionMap;
use tim_node_runtime::databases::Databases;
use tim_store::{Bootstrap, StoreError, repartition};

/// Reads and writes the bootstrap record and the fences.
#[derive(Debug)]
pub(crate) struct DatabaseFounder {
    pub(crate) databases: Arc<Databases>,
    pub(crate) node: NodeName,
}

fn failed(error: StoreError) -> FounderError {
    FounderError(error.to_string())
}

#[tim_macros::boxed_impl]
impl Founder for DatabaseFounder {
    async fn group(&self) -> Result<Option<u64>, FounderError> {
        let replicas = self.databases.bootstrap().map_err(failed)?;
        let held = replicas.read().await.map_err(failed)?;
        Ok(held.map(|bootstrap| bootstrap.raft_id))
    }

    async fn claim(&self, expected: Option<u64>, group: u64) -> Result<u64, FounderError> {
        let claim = Bootstrap {
            node: self.node.clone(),
            raft_id: group,
        };
        let replicas = match expected {
            Some(_) => self.databases.bootstrap(),
            None => self.databases.complete_bootstrap(),
        };
        let held = replicas
            .map_err(failed)?
            .claim(expected, &claim)
            .await
            .map_err(failed)?;
        held.map(|bootstrap| bootstrap.raft_id)
            .ok_or_else(|| FounderError("the control group's bootstrap row is missing".to_owned()))
    }

    async fn map(&self) -> Result<PartitionMap, FounderError> {
        self.databases.founding_map().await.map_err(failed)
    }

    async fn term(&self) -> Result<Term, FounderError> {
        let map = self.map().await?;
        repartition::highest_term(self.databases.store(), &map)
            .await
            .map_err(failed)
    }

    async fn restore(&self, state: ControlState, term: Term) -> Result<ControlState, FounderError> {
        let map = self.map().await?;
        repartition::raise_terms(self.databases.store(), &map, term)
            .await
            .map_err(failed)?;
        // An old coordinator may have completed a cut-over until now.
        let map = self.map().await?;
        repartition::reconcile(self.databases.store(), state, map)
            .await
            .map_err(failed)
    }
}
