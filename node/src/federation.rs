//! Starts the federation.

use crate::layers::Layers;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_node_network::Network;
use tim_node_runtime::health::{Component, Effect};

const RETRY: Duration = Duration::from_secs(1);

/// Lets the federation's tasks begin, in a copy after its takeover. Call it once the node has its partition
/// map.
///
/// # Errors
/// A local account has the form of an address.
#[tim_macros::boxed]
pub(crate) async fn activate(node: &Layers) -> Result<(), Report> {
    let Some(network) = &node.service.network else {
        return Ok(());
    };
    // Derived IDs never have that form.
    if !node.ids.derives_ids() && has_address_like_account(node).await {
        let observed = "a local account's ID has the form of an address (tim1 and 52 characters)";
        return Err(Report::new(&causes::ADDRESS_LIKE_ACCOUNT, observed));
    }
    if node.databases.delivers_outbound() {
        begin(network);
    } else {
        // A restored copy has the original's key and partners.
        let databases = Arc::clone(&node.databases);
        let network = Arc::clone(network);
        tokio::spawn(async move {
            databases.until_delivers_outbound().await;
            begin(&network);
        });
    }
    Ok(())
}

fn begin(network: &Network) {
    network.activate();
    tracing::info!(network = network.name(), cluster = %network.id(), "federating");
}

/// Waits until every database has responded.
async fn has_address_like_account(node: &Layers) -> bool {
    loop {
        match node.databases.has_address_like_account().await {
            Ok(exists) => return exists,
            Err(report) => node.health.raise(Component::Start, Effect::NotReady, report),
        }
        tokio::time::sleep(RETRY).await;
    }
}
