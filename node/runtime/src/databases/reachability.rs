//! Whether this node reaches a database, for [`tim_core::reachability`].

use super::Databases;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_core::reachability::Probe;
use tim_store::connection::within;
use tim_store::{StoreError, probe};

impl Databases {
    /// Returns the databases that this node cannot commit to, for a reason that may not affect other nodes.
    pub fn unusable(&self) -> Vec<DatabaseName> {
        self.health.unusable()
    }

    /// Probes a database now.
    #[crate::boxed]
    pub async fn reach(&self, name: &str, limit: Duration) -> Probe {
        let Some(name) = self
            .declared()
            .into_iter()
            .find(|declared| declared.as_str() == name)
        else {
            return Probe::Unknown;
        };
        let Some(database) = self.store.database(&name).ok().filter(|_| self.is_open(&name)) else {
            return Probe::Failed;
        };
        let before = self.health.answers(&name);
        // It runs to its own timeout, at which the pool replaces its silent connections.
        let probe = tokio::spawn(async move { probe::run(&database).await });
        Probe::of(match within(limit, probe).await {
            // Commits that wait for a standby would wait on any node.
            Some(probed) => matches!(probed, Ok(Ok(()) | Err(StoreError::CommitStalled { .. }))),
            // It is only busy if other requests succeed.
            None => self.health.answers(&name) != before,
        })
    }
}
