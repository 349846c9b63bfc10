//! Records a new protecting setting only once every node runs with it, so that a rollout can stall or be reverted.

use crate::layers::Layers;
use crate::overview;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_core::id::NodeName;
use tim_store::store::Protections;
use tokio::time::{sleep, timeout};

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
    let _ = timeout(START_TIMEOUT, Box::pin(record(node))).await;
}

/// Retries until the settings are recorded, and then idles. Databases that open later record them by themselves.
pub(crate) async fn run(node: Arc<Layers>) {
    while !(node.takes_logins.load(Ordering::Relaxed) && Box::pin(record(&node)).await) {
        sleep(RETRY_INTERVAL).await;
    }
    std::future::pending::<()>().await;
}

/// Returns whether all databases have recorded this node's settings.
async fn record(node: &Layers) -> bool {
    let own = overview::protections(&node.config);
    if own.is_empty() {
        return true;
    }
    if !all_peers_have(node, &own).await {
        return false;
    }
    node.settings_agreed.store(true, Ordering::Relaxed);
    let mut is_complete = true;
    for name in node.databases.declared() {
        let database = node.databases.store().database(&name).ok();
        // The database's own probe reports an outage.
        is_complete &= match database.filter(|_| node.databases.is_open(&name)) {
            Some(database) => Box::pin(database.keep_protections()).await.is_ok(),
            None => false,
        };
    }
    is_complete
}

/// An unreachable member of the control group may return without the settings, so it counts as lacking them.
async fn all_peers_have(node: &Layers, settings: &[u32]) -> bool {
    let members = node.members.borrow().clone();
    let control = node.control.status().borrow().clone();
    let mut peers: BTreeSet<&NodeName> = members.nodes().keys().collect();
    peers.extend(control.voters.iter().chain(&control.learners));
    peers.remove(&node.name);
    if peers.iter().any(|peer| members.get(peer).is_none()) {
        return false;
    }
    let queries: Vec<_> = peers
        .into_iter()
        .map(|peer| peer_has(node, peer, settings))
        .collect();
    !join_all(queries).await.contains(&false)
}

async fn peer_has(node: &Layers, peer: &NodeName, settings: &[u32]) -> bool {
    match timeout(PEER_TIMEOUT, Box::pin(overview::query(node, peer))).await {
        Ok(Ok(reply)) => settings.iter().all(|number| reply.protections.contains(number)),
        _ => false,
    }
}
