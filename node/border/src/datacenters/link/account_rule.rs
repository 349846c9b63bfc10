//! An empty data centre whose `accounts.ids` is `auto` takes the account rule of the one that it joins.

use super::{BorderLink, storage};
use tim_catalogue::Report;
use tim_node_runtime::datacenters::{Connection, Member, Phase};
use tim_store::migration;
use tonic::transport::Channel;

impl BorderLink {
    /// Adopts the rule that a peer accepts, and returns that heartbeat's outcome. A refusal does not reveal
    /// the peer's rule, so each allowed one is tried.
    #[crate::boxed]
    pub(super) async fn adopt_account_rule(&self, peer: &Member, channel: &Channel) -> Option<Connection> {
        let store = self.border.runtime.databases.store();
        let current = migration::account_rule_index(store)?;
        let checks: Vec<&[u8]> = migration::account_rule_checks(store).collect();
        for (index, check) in checks.into_iter().enumerate() {
            if index == current || !self.is_unused().await {
                continue;
            }
            let Ok(connection) = self.send_heartbeat(peer, channel, check).await else {
                continue;
            };
            // Of two that do not replicate yet, the lower number founds the deployment.
            if connection.phase == Phase::Inactive && peer.number > self.data_centers().number() {
                return None;
            }
            migration::adopt_account_rule(store, index).await.ok()?;
            tracing::info!("adopted the account ID format of data centre {}", peer.name);
            return Some(connection);
        }
        None
    }

    async fn is_unused(&self) -> bool {
        self.data_centers().phase() == Phase::Inactive
            && !self.data_centers().admits_clients()
            && storage::holds_data(&self.border.runtime.databases).await == Some(false)
    }

    /// Follows a rule that another node has adopted. Call it before this node leaves [`Phase::Inactive`].
    #[crate::boxed]
    pub(super) async fn reload_account_rule(&self) -> Result<(), Report> {
        // A node that starts has just read the rule.
        if !*self.loaded.borrow() {
            return Ok(());
        }
        let mut outcome = Ok(());
        for database in storage::open(&self.border.runtime.databases) {
            outcome = migration::reload_account_rule(&database).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome.map_err(|error| error.report())
    }
}
