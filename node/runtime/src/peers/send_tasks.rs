//! The tasks that send deliveries and presence messages to one peer.

use super::batches::Batches;
use super::context::PeerContext;
use super::exchange::{Transport, lookup_failed};
use super::{ToPeer, convert};
use crate::backlog::Backlog;
use crate::engine::Input;
use crate::session::{Recipients, Relayed};
use crate::{clock, slow_deliveries};
use std::sync::Arc;
use tim_cluster::links::Link;
use tim_core::engine::PeerMessage;
use tim_core::presence::Replication;
use tim_peer::relays::relay_request;
use tim_peer::{passwords, presence};
use tim_proto::peer::v1 as peer;
use tim_proto::peer::v1::exchange_request::Request;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A relay request takes no further message once it has this many bytes.
const RELAYED_BYTES_AT_ONCE: usize = 2 << 20;
/// Maximum concurrent presence calls to one peer.
const CALLS_AT_ONCE: usize = 64;
/// A replication request takes no further writes once it has this many sessions.
const REPLICATED_AT_ONCE: usize = 2_000;

/// Sends deliveries in order, and the lookups that precede them. Everything queued is written as one batch.
pub(super) async fn carry_deliveries(
    way: PeerContext,
    mut queue: Batches<ToPeer>,
    waiting_bytes: Arc<Backlog>,
) {
    let mut transport: Option<Transport> = None;
    while let Some(batch) = queue.next().await {
        let mut bytes = 0;
        let since = Instant::now();
        let sent_unix_millis = clock::wall_ms();
        if transport.as_ref().is_none_or(Transport::is_over) {
            transport = Transport::open(&way).await;
        }
        let mut delivered = Vec::new();
        let mut relayed = Vec::new();
        let mut sessions = Vec::new();
        let mut removed = Vec::new();
        for message in batch {
            match message {
                ToPeer::Engine(PeerMessage::Deliver(pushes), traces) => delivered.push((pushes, traces)),
                ToPeer::Relay(to, outgoing) => {
                    bytes += outgoing.relayed.content_bytes() + to.account_bytes();
                    if !outgoing.is_overtaken() {
                        relayed.push((to, outgoing.relayed));
                    }
                }
                ToPeer::Engine(PeerMessage::Evict(ended), _) => {
                    sessions.extend(ended.into_iter().map(|session| session.0));
                }
                ToPeer::DeviceRemoved(session) => {
                    // A node of 0.8.0 reads only the first list.
                    sessions.push(session.0);
                    removed.push(session.0);
                }
                ToPeer::Engine(PeerMessage::Lookup(id, view, accounts), _) => match &mut transport {
                    Some(transport) => transport.look_up(id, view, &accounts).await,
                    None => lookup_failed(&way.engine, &way.to, id),
                },
                _ => {}
            }
        }
        // Dropping these is safe: sessions fetch missed entries themselves, and the next heartbeat repeats an
        // eviction.
        if let Some(transport) = &mut transport {
            for mut request in convert::deliver_requests(delivered) {
                request.sent_unix_millis = sent_unix_millis;
                transport.send(&way.to, Request::Deliver(request)).await;
            }
            relay(&way, transport, relayed).await;
            if !sessions.is_empty() {
                let ended = peer::EndSessionsRequest { sessions, removed };
                transport.send(&way.to, Request::EndSessions(ended)).await;
            }
        } else {
            for (pushes, traces) in delivered {
                slow_deliveries::unreachable(&way.to, since, &pushes, &traces);
            }
        }
        waiting_bytes.give_back(bytes);
    }
}

/// Sends transient frames in requests that fit the peer's size limit.
async fn relay(way: &PeerContext, transport: &mut Transport, mut relayed: Vec<(Recipients, Arc<Relayed>)>) {
    while !relayed.is_empty() {
        let mut bytes = 0;
        let fitting = relayed.iter().take_while(|(to, relayed)| {
            let room = bytes < RELAYED_BYTES_AT_ONCE;
            bytes += relayed.content_bytes() + to.account_bytes();
            room
        });
        let fitting = fitting.count();
        let later = relayed.split_off(fitting);
        let request = relay_request(relayed);
        relayed = later;
        transport.send(&way.to, Request::Relay(request)).await;
    }
}

/// Sends replicated writes one call at a time. Those that queue up meanwhile share the next call, so a slow
/// follower gets fewer calls. Heartbeats repair what a failed call has lost.
pub(super) async fn carry_replication(way: PeerContext, mut queue: mpsc::Receiver<ToPeer>) {
    while let Some(first) = queue.recv().await {
        let link = way.links.link(&way.to).await;
        let changes = PeerMessage::Replicate(merge_replication(first, &mut queue));
        if let Ok(link) = link {
            drop(call(&link, &changes).await);
        }
    }
}

fn merge_replication(first: ToPeer, queue: &mut mpsc::Receiver<ToPeer>) -> Replication {
    let mut merged = Replication::default();
    let mut next = Some(first);
    while let Some(ToPeer::Engine(PeerMessage::Replicate(changes), _)) = next {
        merged.append(changes);
        next = (merged.size() < REPLICATED_AT_ONCE)
            .then(|| queue.try_recv().ok())
            .flatten();
    }
    merged
}

/// Sends other presence messages as concurrent calls.
pub(super) async fn carry_presence(way: PeerContext, mut queue: mpsc::Receiver<ToPeer>) {
    let places = Arc::new(tokio::sync::Semaphore::new(CALLS_AT_ONCE));
    while let Some(message) = queue.recv().await {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else {
            return;
        };
        let way = way.clone();
        tokio::spawn(async move {
            let link = way.links.link(&way.to).await;
            match (message, link) {
                (ToPeer::Engine(message, _), Ok(link)) => match call(&link, &message).await {
                    Ok(Some(response)) => way.engine.post(Input::Received(way.to, response)),
                    Ok(None) => {}
                    Err(_) => way.engine.post(Input::SendFailed(way.to, message)),
                },
                (ToPeer::Engine(message, _), Err(_)) => way.engine.post(Input::SendFailed(way.to, message)),
                (ToPeer::RememberPasswords { tags }, Ok(link)) => {
                    // If the call fails, the peer hashes the password again.
                    drop(Box::pin(link.passwords().remember(passwords::remember_request(tags))).await);
                }
                _ => {}
            }
            drop(place);
        });
    }
}

/// Makes the RPC for a presence message, and returns the response if the message has one.
#[crate::boxed]
async fn call(link: &Link, message: &PeerMessage) -> Result<Option<PeerMessage>, tonic::Status> {
    let mut client = link.presence();
    match message {
        PeerMessage::Register(request, registrations) => {
            let reply = client.register(presence::register_request(registrations)).await?;
            let refused = presence::sessions(reply.into_inner().refused_sessions);
            return Ok(Some(PeerMessage::Registered(*request, refused)));
        }
        PeerMessage::Compare(view, digest) => {
            let reply = client.compare(presence::compare_request(*view, digest)).await?;
            return Ok(Some(PeerMessage::Compared(presence::comparison(
                reply.into_inner(),
            ))));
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
        PeerMessage::Unregister(ended) => client.unregister(presence::unregister_request(ended)).await?,
        PeerMessage::Replicate(changes) => client.replicate(presence::replicate_request(changes)).await?,
        PeerMessage::AskSnapshot(ids) => client.ask_snapshot(presence::ask_snapshot_request(ids)).await?,
        PeerMessage::Snapshots(all) => client.put_snapshot(presence::put_snapshot_request(all)).await?,
        _ => return Ok(None),
    };
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::SessionId;

    #[test]
    fn queued_replication_shares_calls_of_bounded_size() {
        let (sender, mut queue) = mpsc::channel(8);
        for _ in 0..5 {
            let changes = Replication {
                renewals: vec![SessionId(1); REPLICATED_AT_ONCE / 2],
                ..Replication::default()
            };
            sender
                .try_send(ToPeer::Engine(PeerMessage::Replicate(changes), Vec::new()))
                .unwrap();
        }
        let calls = std::iter::from_fn(|| Some(merge_replication(queue.try_recv().ok()?, &mut queue).size()));
        assert_eq!(
            Vec::from_iter(calls),
            [2, 2, 1].map(|parts| parts * REPLICATED_AT_ONCE / 2)
        );
    }
}
