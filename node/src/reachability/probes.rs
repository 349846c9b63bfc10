//! Probes a dependency from this node or from its peers.

use super::peers::{decode_dependency, encode_dependency};
use crate::layers::Layers;
use futures::FutureExt as _;
use futures::future::{BoxFuture, select_ok};
use std::time::Duration;
use tim_core::id::NodeName;
use tim_core::reachability::{Dependency, Effect, Event, Kind, PROBE_TIMEOUT_MS, Probe};
use tim_node_runtime::random;
use tim_proto::peer::v1 as proto;
use tim_store::connection::within;

const TIMEOUT: Duration = Duration::from_millis(PROBE_TIMEOUT_MS);
/// The most peers that probe in one round. Each round draws others.
const WITNESSES_MAX: usize = 8;

pub(super) fn perform(node: &Layers, effect: Effect) -> BoxFuture<'_, Event> {
    Box::pin(async move {
        match effect {
            Effect::Probe(dependency) => {
                let result = probe(node, &dependency).await;
                Event::Probed(dependency, result)
            }
            Effect::FindWitness(dependency, last) => {
                let witness = find_witness(node, &dependency, last).await;
                Event::Witnessed(dependency, witness)
            }
        }
    })
}

/// Returns whether this node reaches a dependency that a peer does not.
#[tim_macros::boxed]
pub(crate) async fn witness(node: &Layers, request: proto::Dependency) -> bool {
    let Some(dependency) = decode_dependency(request) else {
        return false;
    };
    // In an outage every node asks, which must not add to the database's load.
    let is_failing = node
        .databases
        .unusable()
        .iter()
        .any(|name| Dependency::database(name) == dependency);
    !is_failing && probe(node, &dependency).await == Probe::Reached
}

#[tim_macros::boxed]
async fn probe(node: &Layers, dependency: &Dependency) -> Probe {
    let service = &node.service;
    let name = dependency.name.as_str();
    let attempt = match dependency.kind {
        Kind::Database => return node.databases.reach(name, TIMEOUT).await,
        Kind::AttachmentStore => Some(service.attachments.reach().boxed()),
        Kind::Webhook | Kind::BotWebhook => Some(node.webhooks.reach(dependency).boxed()),
        Kind::PushService => Some(service.push.reach(name).boxed()),
        Kind::DataCenter => node.border.as_ref().map(|link| link.reach(dependency).boxed()),
        Kind::FederatedCluster => service
            .network
            .as_ref()
            .map(|network| network.reach(name).boxed()),
    };
    match attempt {
        Some(attempt) => within(TIMEOUT, attempt).await.unwrap_or(Probe::Failed),
        None => Probe::Unknown,
    }
}

#[tim_macros::boxed]
async fn find_witness(node: &Layers, dependency: &Dependency, last: Option<NodeName>) -> Option<NodeName> {
    let view = node.view.load_full();
    let mut peers: Vec<NodeName> = view.nodes().iter().map(|peer| peer.name.clone()).collect();
    peers.retain(|peer| *peer != node.name);
    // A node outside the view has no duty to give up.
    if peers.is_empty() || !view.contains(&node.name) {
        return None;
    }
    peers.sort_by_cached_key(|peer| (Some(peer) != last.as_ref(), random::number()));
    peers.truncate(WITNESSES_MAX);
    let calls = select_ok(peers.into_iter().map(|peer| ask(node, peer, dependency)));
    let (witness, _) = within(TIMEOUT, calls).await?.ok()?;
    Some(witness)
}

/// Returns the peer if it reaches the dependency.
#[tim_macros::boxed]
async fn ask(node: &Layers, peer: NodeName, dependency: &Dependency) -> Result<NodeName, ()> {
    let link = node.peers.links().link(&peer).await.map_err(drop)?;
    let reply = link
        .overview()
        .probe(encode_dependency(dependency))
        .await
        .map_err(drop)?;
    reply.get_ref().reached.then_some(peer).ok_or(())
}
