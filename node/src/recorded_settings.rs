//! Records a new protecting setting only once every node runs with it, so that a rollout can stall or be
//! reverted.

use crate::layers::Layers;
use crate::overview;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::PROTECTION_UNRECORDED;
use tim_core::id::NodeName;
use tim_node_runtime::periodic::Periodic;
use tim_store::migration;
use tim_store::store::Protections;
use tokio::time::timeout;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Longest delay of a start. [`run`] finishes the work.
const START_TIMEOUT: Duration = Duration::from_secs(1);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Restricts `rule`, so that it adds nothing to a record until `agreed` is set.
pub(crate) fn deferred(rule: Protections, agreed: Arc<AtomicBool>) -> Protections {
    Box::new(move |recorded: &BTreeSet<u16>| {
        let mut wanted = rule(recorded)?;
        if !agreed.load(Ordering::Relaxed) {
            wanted.retain(|number| recorded.contains(number));
        }
        Ok(wanted)
    })
}

/// Tries to record this node's settings before it takes clients.
pub(crate) async fn record_at_start(node: &Layers) {
    let _ = timeout(START_TIMEOUT, record(node)).await;
}

/// Retries until the settings are recorded, and then idles. Databases that open later record them by
/// themselves.
#[tim_macros::boxed]
pub(crate) async fn run(node: &Layers) {
    let is_recorded = AtomicBool::new(false);
    let step = || async {
        is_recorded.store(record(node).await?, Ordering::Relaxed);
        Ok(())
    };
    Periodic::new(&node.health, "recorded settings", RETRY_INTERVAL)
        .when(|| node.takes_logins.load(Ordering::Relaxed) && !is_recorded.load(Ordering::Relaxed))
        .run(step)
        .await;
}

/// Returns whether all databases have recorded this node's settings. Fails while other nodes prevent that.
#[tim_macros::boxed]
async fn record(node: &Layers) -> Result<bool, Report> {
    let own = overview::protections(&node.config);
    if own.is_empty() {
        return Ok(true);
    }
    let obstacles = obstacles(node, &own).await.join("; ");
    if !obstacles.is_empty() {
        let observed = format!("new protecting settings are not recorded: {obstacles}");
        return Err(Report::new(&PROTECTION_UNRECORDED, observed));
    }
    node.settings_agreed.store(true, Ordering::Relaxed);
    let mut is_complete = true;
    for name in node.databases.declared() {
        let database = node.databases.store().database(&name).ok();
        // The database's own probe reports an outage.
        is_complete &= match database.filter(|_| node.databases.is_open(&name)) {
            Some(database) => migration::keep_protections(&database).await.is_ok(),
            None => false,
        };
    }
    Ok(is_complete)
}

/// Describes the peers that lack the settings. An unreachable member of the control group counts, because it
/// may return without them.
async fn obstacles(node: &Layers, settings: &[u32]) -> Vec<String> {
    let members = node.members.borrow().clone();
    let control = node.control.status().borrow().clone();
    let mut peers: BTreeSet<&NodeName> = members.nodes().keys().collect();
    peers.extend(control.voters.iter().chain(&control.learners));
    peers.remove(&node.name);
    if let Some(peer) = peers.iter().find(|peer| members.get(peer).is_none()) {
        return vec![format!("node {peer} is unreachable")];
    }
    let queries: Vec<_> = peers
        .into_iter()
        .map(|peer| obstacle(node, peer, settings))
        .collect();
    join_all(queries).await.into_iter().flatten().collect()
}

async fn obstacle(node: &Layers, peer: &NodeName, settings: &[u32]) -> Option<String> {
    match timeout(PEER_TIMEOUT, overview::query(node, peer)).await {
        Ok(Some(reply)) if settings.iter().all(|number| reply.protections.contains(number)) => None,
        Ok(Some(reply)) => Some(format!(
            "node {peer} (version {}) does not report all of them",
            reply.version
        )),
        _ => Some(format!("node {peer} is unreachable")),
    }
}
