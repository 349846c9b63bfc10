//! To and from other nodes: couriers that carry what the engine posts.
//!
//! The engine never waits for a peer. Per peer there are three couriers, each with a bounded queue and its own order:
//! lanes (one stream, both directions), deliveries and lookups (another stream, so that entries arrive in order) and
//! presence (calls side by side). What a full queue or a broken link drops is repeated by the machines.

mod caller;
pub mod convert;
mod couriers;
mod exchange;
mod lanes;
mod stream;
mod way;

pub use caller::{caller, malformed};
pub use exchange::LOOKUPS_MAX;

use crate::backlog::Backlog;
use crate::engine::{Engine, Input};
use crate::session::{Relayed, Traces};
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

/// What may wait for one courier; more is dropped and repeated by whoever is not answered.
const QUEUE_MAX: usize = 32_768;

/// Why the sessions of an account end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// It may log in again.
    LoggedOut,
    /// It is blocked until a time in Unix milliseconds; one that is over lifts a block.
    Blocked { until_ms: i64 },
    /// There is no such account any more.
    Deleted,
}

/// One thing for one peer.
#[derive(Debug)]
pub enum ToPeer {
    /// A message of the engine, with the trace contexts of the sampled messages in it.
    Engine(PeerMessage, Traces),
    Relay {
        sessions: Vec<SessionId>,
        relayed: Arc<Relayed>,
    },
    RememberPasswords {
        tags: Vec<TagBytes>,
    },
}

/// The queues to one peer.
#[derive(Debug)]
struct Courier {
    lanes: mpsc::Sender<ToPeer>,
    deliveries: mpsc::Sender<ToPeer>,
    presence: mpsc::Sender<ToPeer>,
    /// What waits of what is not stored.
    relayed: Arc<Backlog>,
}

/// All peers.
pub struct Peers {
    links: Links,
    engine: Engine,
    /// Bytes of what is not stored that may wait for one peer.
    relayed_bytes_max: usize,
    couriers: Mutex<HashMap<NodeName, Arc<Courier>>>,
    /// Where answers to a peer's lanes go: the stream that it has opened last.
    answers: Mutex<HashMap<NodeName, mpsc::Sender<ToPeer>>>,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Peers").finish_non_exhaustive()
    }
}

impl Peers {
    pub fn new(links: Links, engine: Engine, limits: &tim_config::Limits) -> Self {
        Self {
            links,
            engine,
            relayed_bytes_max: limits.stream_bytes_per_node_max as usize,
            couriers: Mutex::default(),
            answers: Mutex::default(),
        }
    }

    /// The connections to the other nodes.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Sends without waiting. What cannot be sent is reported to the machine it came from, or dropped where the
    /// machines repeat by themselves.
    pub fn send(&self, to: &NodeName, message: ToPeer) {
        use PeerMessage::{Answer, Deliver, Evict, Open, OpenRefused, Opened, Submit};
        let sent = match &message {
            ToPeer::Engine(Opened(..) | OpenRefused(..) | Answer(..), _) => {
                // A lane whose answer is lost opens anew when its time is up.
                match self.answers.lock().get(to) {
                    Some(queue) => queue.try_send(message),
                    None => return,
                }
            }
            ToPeer::Engine(Open(..) | Submit(..), _) => self.courier(to).lanes.try_send(message),
            ToPeer::Engine(Deliver(_) | Evict(_) | PeerMessage::Lookup(..), _) | ToPeer::Relay { .. } => {
                self.courier(to).deliveries.try_send(message)
            }
            ToPeer::Engine(..) | ToPeer::RememberPasswords { .. } => {
                self.courier(to).presence.try_send(message)
            }
        };
        if let Err(error) = sent
            && let ToPeer::Engine(message, _) = error.into_inner()
        {
            self.engine.post(Input::SendFailed(to.clone(), message));
        }
    }

    /// Sends what is not stored to sessions of another node; whether there was room for it.
    pub fn relay(&self, to: &NodeName, sessions: Vec<SessionId>, relayed: Arc<Relayed>) -> bool {
        let (courier, bytes) = (self.courier(to), relayed.content_bytes());
        if !courier.relayed.take(bytes) {
            return false;
        }
        let sent = courier
            .deliveries
            .try_send(ToPeer::Relay { sessions, relayed })
            .is_ok();
        if !sent {
            courier.relayed.give_back(bytes);
        }
        sent
    }

    fn courier(&self, to: &NodeName) -> Arc<Courier> {
        let mut couriers = self.couriers.lock();
        if let Some(courier) = couriers.get(to) {
            return courier.clone();
        }
        let (lanes, lanes_queue) = mpsc::channel(QUEUE_MAX);
        let (deliveries, deliveries_queue) = mpsc::channel(QUEUE_MAX);
        let (presence, presence_queue) = mpsc::channel(QUEUE_MAX);
        let courier = Arc::new(Courier {
            lanes,
            deliveries,
            presence,
            relayed: Arc::new(Backlog::new(self.relayed_bytes_max)),
        });
        couriers.insert(to.clone(), courier.clone());
        let link = way::Way {
            links: self.links.clone(),
            engine: self.engine.clone(),
            to: to.clone(),
        };
        tokio::spawn(lanes::carry(link.clone(), lanes_queue));
        let relayed = Arc::clone(&courier.relayed);
        tokio::spawn(couriers::carry_deliveries(
            link.clone(),
            deliveries_queue,
            courier.presence.clone(),
            relayed,
        ));
        tokio::spawn(couriers::carry_presence(link, presence_queue));
        courier
    }

    /// Forgets peers that are gone for good; their couriers end.
    pub fn keep_only(&self, known: impl Fn(&NodeName) -> bool) {
        self.couriers.lock().retain(|name, _| known(name));
        self.answers.lock().retain(|name, _| known(name));
    }

    /// Asks another node's shards where accounts are; nothing when it does not answer.
    #[crate::boxed]
    pub async fn look_up(
        &self,
        to: &NodeName,
        view: ViewHash,
        accounts: &[AccountId],
    ) -> Option<Vec<Lookup>> {
        let link = self.links.link(to).await.ok()?;
        let request = presence::lookup_request(view, accounts);
        let reply = link.presence().lookup(request).await.ok()?;
        Some(presence::lookups(reply.into_inner()))
    }

    /// Whether another node remembers a password; one that does not answer, or does not know the call, does not.
    #[crate::boxed]
    pub async fn remembers_password(&self, to: &NodeName, tag: &TagBytes) -> bool {
        let Ok(link) = self.links.link(to).await else {
            return false;
        };
        let request = passwords::is_remembered_request(tag);
        let reply = link.passwords().is_remembered(request).await;
        reply.is_ok_and(|reply| reply.into_inner().remembered)
    }

    /// Which of another node's sessions have ended; nothing when it does not answer. With an `answer_limit_ms` the clients of the
    /// others are asked for a sign of life.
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

    /// Tells another node, as owner of a shard, that sessions have ended.
    #[crate::boxed]
    pub async fn forget_sessions(&self, to: &NodeName, registrations: &[Registration]) {
        if let Ok(link) = self.links.link(to).await {
            let request = presence::unregister_request(registrations);
            drop(link.presence().unregister(request).await);
        }
    }

    /// Has another node end the sessions of an account; how many, or nothing when it does not answer.
    #[crate::boxed]
    pub async fn end_account(&self, to: &NodeName, account: &AccountId, ending: Ending) -> Option<u32> {
        let link = self.links.link(to).await.ok()?;
        let request = peer::EndAccountRequest {
            account: account.as_str().to_owned(),
            until_ms: match ending {
                Ending::LoggedOut => 0,
                Ending::Blocked { until_ms } => until_ms,
                // What a node of the version before makes of it.
                Ending::Deleted => i64::MAX,
            },
            log_out_only: ending == Ending::LoggedOut,
            deleted: ending == Ending::Deleted,
        };
        let reply = link.delivery().end_account(request).await.ok()?;
        Some(reply.into_inner().sessions)
    }

    /// Has another node find out whether the clients of accounts are still there; how many it asks, or nothing when it does
    /// not answer.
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

    /// Has another node take a message in the name of one of its sessions; whether the session is there, or nothing when
    /// the node does not answer.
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

    /// Who has sessions on another node, in the order of the list; nothing when it does not answer.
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

    /// Who comes and goes at another node, from now on; nothing when it does not answer.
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

    pub fn opened_stream(&self, from: &NodeName) -> mpsc::Receiver<ToPeer> {
        let (answers, queue) = mpsc::channel(QUEUE_MAX);
        self.answers.lock().insert(from.clone(), answers);
        queue
    }
}
