//! Carrying deliveries and presence to one peer.

use super::{ToPeer, convert};
use crate::backlog::Backlog;
use crate::engine::{Engine, Input};
use crate::session::Relayed;
use std::sync::Arc;
use tim_cluster::links::{Link, Links};
use tim_core::engine::PeerMessage;
use tim_core::id::{NodeName, SessionId};
use tim_peer::relays::relay_request;
use tim_peer::{passwords, presence};
use tim_proto::peer::v1 as peer;
use tokio::sync::mpsc;

/// Deliveries that go in one call.
const DELIVERIES_AT_ONCE: usize = 256;
/// After the message that reaches this many bytes nothing more is relayed in one call.
const RELAYED_BYTES_AT_ONCE: usize = 2 << 20;
/// Presence calls to one peer that are under way at once.
const CALLS_AT_ONCE: usize = 64;

/// What a courier works with.
#[derive(Clone)]
pub(super) struct Way {
    pub(super) links: Links,
    pub(super) engine: Engine,
    pub(super) to: NodeName,
}

/// Carries deliveries in order, everything that waits in one call, one call at a time.
pub(super) async fn carry_deliveries(
    way: Way,
    mut queue: mpsc::Receiver<ToPeer>,
    waiting_bytes: Arc<Backlog>,
) {
    let mut waiting = Vec::with_capacity(DELIVERIES_AT_ONCE);
    while queue.recv_many(&mut waiting, DELIVERIES_AT_ONCE).await > 0 {
        let (mut delivered, mut relayed, mut sessions) = (Vec::new(), Vec::new(), Vec::new());
        for message in waiting.drain(..) {
            match message {
                ToPeer::Engine(PeerMessage::Deliver(pushes), traces) => delivered.push((pushes, traces)),
                ToPeer::Relay {
                    sessions,
                    relayed: message,
                } => relayed.push((sessions, message)),
                ToPeer::Engine(PeerMessage::Evict(ended), _) => {
                    sessions.extend(ended.into_iter().map(|session| session.0));
                }
                _ => {}
            }
        }
        let bytes = relayed.iter().map(|(_, relayed)| relayed.content_bytes()).sum();
        // The receivers look for what they miss by themselves.
        if let Ok(link) = way.links.link(&way.to).await {
            for request in convert::deliver_requests(delivered) {
                if let Err(status) = link.delivery().deliver(request).await {
                    tracing::debug!(peer = %way.to, %status, "a delivery did not arrive");
                }
            }
            relay(&way, &link, relayed).await;
            end_sessions(&way, &link, sessions).await;
        }
        waiting_bytes.give_back(bytes);
    }
}

/// In calls of a size that the other node takes.
async fn relay(way: &Way, link: &Link, mut relayed: Vec<(Vec<SessionId>, Arc<Relayed>)>) {
    while !relayed.is_empty() {
        let mut bytes = 0;
        let fitting = relayed.iter().take_while(|(_, relayed)| {
            let room = bytes < RELAYED_BYTES_AT_ONCE;
            bytes += relayed.content_bytes();
            room
        });
        let fitting = fitting.count();
        let later = relayed.split_off(fitting);
        let request = relay_request(relayed);
        relayed = later;
        if let Err(status) = link.delivery().relay(request).await {
            tracing::debug!(peer = %way.to, %status, "relayed messages did not arrive");
        }
    }
}

async fn end_sessions(way: &Way, link: &Link, sessions: Vec<u64>) {
    if sessions.is_empty() {
        return;
    }
    let ended = peer::EndSessionsRequest { sessions };
    if let Err(status) = link.delivery().end_sessions(ended).await {
        // The next heartbeat of the account's sessions repeats it.
        tracing::debug!(peer = %way.to, %status, "sessions were not told to end");
    }
}

/// Carries presence, calls side by side.
pub(super) async fn carry_presence(way: Way, mut queue: mpsc::Receiver<ToPeer>) {
    let places = Arc::new(tokio::sync::Semaphore::new(CALLS_AT_ONCE));
    while let Some(message) = queue.recv().await {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else {
            return;
        };
        let way = way.clone();
        tokio::spawn(async move {
            let link = way.links.link(&way.to).await;
            match (message, link) {
                (ToPeer::Engine(message, _), Ok(link)) => match Box::pin(call(&link, &message)).await {
                    Ok(Some(response)) => way.engine.post(Input::Received(way.to, response)),
                    Ok(None) => {}
                    Err(_) => way.engine.post(Input::SendFailed(way.to, message)),
                },
                (ToPeer::Engine(message, _), Err(_)) => way.engine.post(Input::SendFailed(way.to, message)),
                (ToPeer::RememberPasswords { tags }, Ok(link)) => {
                    // An older node does not know the call, and hashes.
                    drop(Box::pin(link.passwords().remember(passwords::remember_request(tags))).await);
                }
                _ => {}
            }
            drop(place);
        });
    }
}

/// Makes the RPC for a presence message, and returns the response if the message has one.
async fn call(link: &Link, message: &PeerMessage) -> Result<Option<PeerMessage>, tonic::Status> {
    let mut client = link.presence();
    match message {
        PeerMessage::Register(request, registrations) => {
            let reply = client.register(presence::register_request(registrations)).await?;
            let refused = presence::sessions(reply.into_inner().refused_sessions);
            return Ok(Some(PeerMessage::Registered(*request, refused)));
        }
        PeerMessage::Heartbeat {
            request,
            view,
            whole,
            sessions,
        } => {
            let heartbeat = presence::heartbeat_request(*view, *whole, sessions);
            let reply = client.heartbeat(heartbeat).await?;
            let missing = presence::sessions(reply.into_inner().missing_sessions);
            return Ok(Some(PeerMessage::HeartbeatAnswer(*request, missing)));
        }
        PeerMessage::Lookup(request, view, accounts) => {
            let reply = client.lookup(presence::lookup_request(*view, accounts)).await?;
            let lookups = presence::lookups(reply.into_inner());
            return Ok(Some(PeerMessage::LookupAnswer(*request, lookups)));
        }
        PeerMessage::Unregister(ended) => client.unregister(presence::unregister_request(ended)).await?,
        PeerMessage::Replicate(changes) => client.replicate(presence::replicate_request(changes)).await?,
        PeerMessage::AskSnapshot(ids) => client.ask_snapshot(presence::ask_snapshot_request(ids)).await?,
        PeerMessage::Snapshots(all) => client.put_snapshot(presence::put_snapshot_request(all)).await?,
        _ => return Ok(None),
    };
    Ok(None)
}
