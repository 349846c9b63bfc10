//! Send queues and calls to other nodes.
//!
//! The engine never waits for a peer. Each peer has four bounded queues with independent ordering: lanes
//! (one bidirectional stream), deliveries and lookups (another stream, so that entries arrive in order),
//! presence replication (one call at a time) and the rest of presence (concurrent calls). The state machines
//! retry whatever a full queue or a broken connection drops.

mod batches;
mod caller;
mod context;
pub mod convert;
mod exchange;
mod lanes;
mod send_tasks;
mod stream;

pub use caller::{caller, malformed};
pub use exchange::LOOKUPS_MAX;

use crate::backlog::Backlog;
use crate::engine::{Engine, Input};
use crate::metrics::Metrics;
use crate::pacer::SharedPacer;
use crate::session::{Outgoing, Recipients, Traces};
use batches::Batches;
use futures::StreamExt as _;
use futures::stream::{self as streams, BoxStream};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tim_cluster::links::Links;
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, NodeName, SessionId, ViewHash};
use tim_core::presence::{Lookup, Registration};
use tim_peer::online::{self, OnlinePart};
use tim_peer::passwords::{self, TagBytes};
use tim_peer::presence;
use tim_proto::peer::v1 as peer;
use tokio::sync::mpsc;

/// Capacity of each send queue. Further messages are dropped, and their senders retry.
const QUEUE_MAX: usize = 32_768;
/// Hints are dropped once this many of them, or of the deliveries, are queued.
const HINT_BACKLOG_MAX: usize = 4_096;

/// Why the sessions of an account end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The account may log in again.
    LoggedOut,
    /// The account is blocked until this time, in Unix milliseconds. A past time lifts a block.
    Blocked {
        until_ms: i64,
    },
    Deleted,
}

/// A message for one peer.
#[derive(Debug)]
pub enum ToPeer {
    /// A message of the engine, with the trace contexts of the sampled messages in it.
    Engine(PeerMessage, Traces),
    Relay(Recipients, Outgoing),
    /// Ends the session of a removed device.
    DeviceRemoved(SessionId),
    RememberPasswords {
        tags: Vec<TagBytes>,
    },
}

impl ToPeer {
    /// Returns its value of `tim.peer.item.kind`.
    fn kind(&self) -> &'static str {
        use PeerMessage::{Answer, Deliver, Open, OpenRefused, Opened, Submit};
        match self {
            Self::Engine(Open(..) | Submit(..), _) => "submission",
            Self::Engine(Opened(..) | OpenRefused(..) | Answer(..), _) => "acknowledgement",
            Self::Engine(Deliver(..), _) => "delivery",
            Self::Engine(PeerMessage::Lookup(..), _) => "lookup",
            Self::Engine(..) | Self::DeviceRemoved(_) => "presence",
            Self::Relay(_, outgoing) if outgoing.is_hint => "hint",
            Self::Relay(..) => "transient",
            Self::RememberPasswords { .. } => "password",
        }
    }
}

/// The send queues of one peer.
#[derive(Debug)]
struct SendQueues {
    lanes: mpsc::Sender<ToPeer>,
    deliveries: mpsc::Sender<ToPeer>,
    /// They share the stream of the deliveries.
    hints: mpsc::Sender<ToPeer>,
    replication: mpsc::Sender<ToPeer>,
    presence: mpsc::Sender<ToPeer>,
    /// Queued bytes of transient frames.
    relayed: Arc<Backlog>,
}

/// The send queues of all peers.
pub struct Peers {
    links: Links,
    engine: Engine,
    metrics: Arc<Metrics>,
    pacer: Arc<SharedPacer>,
    /// Maximum queued bytes of transient frames per peer.
    relayed_bytes_max: usize,
    send_queues: Mutex<HashMap<NodeName, Arc<SendQueues>>>,
    /// The response queue of the lane stream that each peer opened last.
    answers: Mutex<HashMap<NodeName, mpsc::Sender<ToPeer>>>,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Peers").finish_non_exhaustive()
    }
}

impl Peers {
    pub fn new(
        links: Links,
        engine: Engine,
        metrics: Arc<Metrics>,
        pacer: Arc<SharedPacer>,
        limits: &tim_config::Limits,
    ) -> Self {
        Self {
            links,
            engine,
            metrics,
            pacer,
            relayed_bytes_max: limits.stream_bytes_per_node_max as usize,
            send_queues: Mutex::default(),
            answers: Mutex::default(),
        }
    }

    /// The connections to the other nodes.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Queues a message without waiting. If the queue is full, an engine message is reported back to the
    /// engine as failed. Other messages, and responses without a stream, are dropped.
    pub fn send(&self, to: &NodeName, message: ToPeer) {
        use PeerMessage::{Answer, Deliver, Evict, Open, OpenRefused, Opened, Submit};
        self.count(&message);
        let sent = match &message {
            ToPeer::Engine(Opened(..) | OpenRefused(..) | Answer(..), _) => {
                // A lane whose response is lost reopens after its timeout.
                match self.answers.lock().get(to) {
                    Some(queue) => queue.try_send(message),
                    None => return,
                }
            }
            ToPeer::Engine(Open(..) | Submit(..), _) => self.queues_for(to).lanes.try_send(message),
            ToPeer::Engine(Deliver(_) | Evict(_) | PeerMessage::Lookup(..), _)
            | ToPeer::Relay { .. }
            | ToPeer::DeviceRemoved(_) => self.queues_for(to).deliveries.try_send(message),
            ToPeer::Engine(PeerMessage::Replicate(_), _) => self.queues_for(to).replication.try_send(message),
            ToPeer::Engine(..) | ToPeer::RememberPasswords { .. } => {
                self.queues_for(to).presence.try_send(message)
            }
        };
        if let Err(error) = sent
            && let ToPeer::Engine(message, _) = error.into_inner()
        {
            self.engine.post(Input::SendFailed(to.clone(), message));
        }
    }

    fn count(&self, message: &ToPeer) {
        let metrics = &self.metrics;
        metrics.peer_items(message.kind(), 1);
        match message {
            ToPeer::Engine(PeerMessage::Register(_, sessions), _) => {
                metrics.presence_registrations.add(sessions.len() as u64, &[]);
            }
            ToPeer::Engine(PeerMessage::Heartbeat { sessions, .. }, _) => {
                metrics.presence_renewals.add(sessions.len() as u64, &[]);
            }
            _ => {}
        }
    }

    /// Queues a transient frame for sessions on another node. Returns whether there was room.
    pub fn relay(&self, node: &NodeName, to: Recipients, outgoing: Outgoing) -> bool {
        let queues = self.queues_for(node);
        if outgoing.is_hint && QUEUE_MAX - queues.deliveries.capacity() >= HINT_BACKLOG_MAX {
            return false;
        }
        let queue = if outgoing.is_hint {
            &queues.hints
        } else {
            &queues.deliveries
        };
        let bytes = outgoing.relayed.content_bytes() + to.account_bytes();
        if !queues.relayed.take(bytes) {
            return false;
        }
        let message = ToPeer::Relay(to, outgoing);
        self.metrics.peer_items(message.kind(), 1);
        let sent = queue.try_send(message).is_ok();
        if !sent {
            queues.relayed.give_back(bytes);
        }
        sent
    }

    fn queues_for(&self, to: &NodeName) -> Arc<SendQueues> {
        let mut send_queues = self.send_queues.lock();
        if let Some(queues) = send_queues.get(to) {
            return queues.clone();
        }
        let (lanes, lanes_queue) = mpsc::channel(QUEUE_MAX);
        let (deliveries, deliveries_queue) = mpsc::channel(QUEUE_MAX);
        let (replication, replication_queue) = mpsc::channel(QUEUE_MAX);
        let (presence, presence_queue) = mpsc::channel(QUEUE_MAX);
        let (hints, hints_queue) = mpsc::channel(HINT_BACKLOG_MAX);
        let queues = Arc::new(SendQueues {
            lanes,
            deliveries,
            hints,
            replication,
            presence,
            relayed: Arc::new(Backlog::new(self.relayed_bytes_max)),
        });
        send_queues.insert(to.clone(), queues.clone());
        let link = context::PeerContext {
            links: self.links.clone(),
            engine: self.engine.clone(),
            to: to.clone(),
        };
        tokio::spawn(lanes::carry(
            link.clone(),
            Batches::new(lanes_queue, None, &self.pacer),
        ));
        let relayed = Arc::clone(&queues.relayed);
        tokio::spawn(send_tasks::carry_deliveries(
            link.clone(),
            Batches::new(deliveries_queue, Some(hints_queue), &self.pacer),
            relayed,
        ));
        tokio::spawn(send_tasks::carry_replication(link.clone(), replication_queue));
        tokio::spawn(send_tasks::carry_presence(link, presence_queue));
        queues
    }

    /// Removes the peers for which `known` is false, which ends their send tasks.
    pub fn keep_only(&self, known: impl Fn(&NodeName) -> bool) {
        self.send_queues.lock().retain(|name, _| known(name));
        self.answers.lock().retain(|name, _| known(name));
    }

    /// Looks accounts up in another node's presence shards. Returns `None` if the call fails.
    #[crate::boxed]
    pub async fn look_up(
        &self,
        to: &NodeName,
        view: ViewHash,
        accounts: &[AccountId],
    ) -> Option<Vec<Lookup>> {
        let link = self.links.link(to).await.ok()?;
        self.metrics.peer_items("lookup", 1);
        let request = presence::lookup_request(view, accounts);
        let reply = link.presence().lookup(request).await.ok()?;
        Some(presence::lookups(reply.into_inner()))
    }

    /// Returns whether another node has a password in its cache. Returns false if the call fails or is not
    /// implemented.
    #[crate::boxed]
    pub async fn remembers_password(&self, to: &NodeName, tag: &TagBytes) -> bool {
        let Ok(link) = self.links.link(to).await else {
            return false;
        };
        let request = passwords::is_remembered_request(tag);
        let reply = link.passwords().is_remembered(request).await;
        reply.is_ok_and(|reply| reply.into_inner().remembered)
    }

    /// Returns which of these sessions on another node have ended, or `None` if the call fails. With a
    /// non-zero `answer_limit_ms`, the node also pings the clients of the remaining sessions.
    #[crate::boxed]
    pub async fn gone_sessions(
        &self,
        to: &NodeName,
        sessions: &[SessionId],
        answer_limit_ms: u32,
    ) -> Option<Vec<SessionId>> {
        let link = self.links.link(to).await.ok()?;
        let request = peer::AskSessionsRequest {
            sessions: sessions.iter().map(|session| session.0).collect(),
            answer_limit_ms,
        };
        let reply = link.delivery().ask_sessions(request).await.ok()?;
        Some(presence::sessions(reply.into_inner().gone_sessions))
    }

    /// Unregisters ended sessions at the node that owns their presence shard.
    #[crate::boxed]
    pub async fn forget_sessions(&self, to: &NodeName, registrations: &[Registration]) {
        if let Ok(link) = self.links.link(to).await {
            let request = presence::unregister_request(registrations);
            drop(link.presence().unregister(request).await);
        }
    }

    /// Ends an account's sessions on another node. Returns their number, or `None` if the call fails.
    #[crate::boxed]
    pub async fn end_account(&self, to: &NodeName, account: &AccountId, ending: Ending) -> Option<u32> {
        let link = self.links.link(to).await.ok()?;
        let request = peer::EndAccountRequest {
            account: account.as_str().to_owned(),
            until_ms: match ending {
                Ending::LoggedOut => 0,
                Ending::Blocked { until_ms } => until_ms,
                Ending::Deleted => i64::MAX,
            },
            log_out_only: ending == Ending::LoggedOut,
            deleted: ending == Ending::Deleted,
        };
        let reply = link.delivery().end_account(request).await.ok()?;
        Some(reply.into_inner().sessions)
    }

    /// Has another node ping the clients of these accounts. Returns how many it pings, or `None` if the call
    /// fails.
    #[crate::boxed]
    pub async fn probe_accounts(&self, to: &NodeName, accounts: &[AccountId]) -> Option<u32> {
        let link = self.links.link(to).await.ok()?;
        let request = peer::ProbeAccountsRequest {
            accounts: accounts
                .iter()
                .map(|account| account.as_str().to_owned())
                .collect(),
        };
        let reply = link.delivery().probe_accounts(request).await.ok()?;
        Some(reply.into_inner().sessions)
    }

    /// Has another node process a frame as if one of its sessions had sent it. Returns whether the session
    /// exists, or `None` if the call fails.
    #[crate::boxed]
    pub async fn send_as(&self, to: &NodeName, session: SessionId, frame: bytes::Bytes) -> Option<bool> {
        let link = self.links.link(to).await.ok()?;
        let request = peer::SendAsRequest {
            session: session.0,
            frame,
        };
        let reply = link.delivery().send_as(request).await.ok()?;
        Some(reply.into_inner().found)
    }

    /// Returns a page of the accounts that are online on another node, or `None` if the call fails.
    #[crate::boxed]
    pub async fn list_online(
        &self,
        to: &NodeName,
        after: Option<&AccountId>,
        limit: usize,
    ) -> Option<OnlinePart> {
        let link = self.links.link(to).await.ok()?;
        let request = peer::ListOnlineRequest {
            after: after.map_or_else(String::new, |account| account.as_str().to_owned()),
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
        };
        let reply = link.delivery().list_online(request).await.ok()?;
        online::part(reply.into_inner())
    }

    /// Subscribes to another node's presence events. Returns `None` if the call fails.
    #[crate::boxed]
    pub async fn watch_online(&self, to: &NodeName) -> Option<tonic::Streaming<peer::OnlineNews>> {
        let link = self.links.link(to).await.ok()?;
        let news = link
            .delivery()
            .watch_online(peer::WatchOnlineRequest {})
            .await
            .ok()?;
        Some(news.into_inner())
    }

    /// Returns the responses for the lane stream that a peer has opened.
    pub fn opened_stream(&self, from: &NodeName) -> BoxStream<'static, ToPeer> {
        let (answers, queue) = mpsc::channel(QUEUE_MAX);
        self.answers.lock().insert(from.clone(), answers);
        let next = |mut batches: Batches<ToPeer>| async move {
            Some((streams::iter(batches.next().await?), batches))
        };
        streams::unfold(Batches::new(queue, None, &self.pacer), next)
            .flatten()
            .boxed()
    }
}
