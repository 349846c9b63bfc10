//! The message path of a node: lanes, homes, deliveries and presence, connected to each other and to peers.
//!
//! The engine consists of one or more [`Shard`]s that can run in parallel. A conversation belongs to one
//! shard, which holds its lanes, its home and its deliveries, so shards never send to each other. Shard 0
//! also runs the registrar and makes all writes to the presence registry. Every shard reads the registry
//! directly, under a lock. A session is reported as registered only after that write, so it is either found
//! by a lookup or finds the message itself.
//!
//! The driver passes each [`Input`] to the shard that [`Input::shard`] names, in order, and carries out the
//! [`Effect`]s. Peers do not know how many shards a node has.

mod message;
mod presence;
mod shard;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::conversation::{BatchResult, ConversationBatch, Submission};
use crate::delivery::{self, Committed, Push};
use crate::home::{self, Load, RequestId};
use crate::id::{ConversationId, DatabaseName, Epoch, MessageKey, NodeName, SessionId};
use crate::map::PartitionMap;
use crate::placement;
use crate::presence::{Departure, OwnerEvent, Registration, StoreRequest};
use crate::submit::{self, Outcome};
use crate::view::View;

pub use message::PeerMessage;
pub use shard::{Shard, Usage};

/// The configuration of the machines. Limits apply to the whole node.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    pub lanes: submit::Config,
    pub home: home::Config,
    pub delivery: delivery::Config,
    pub presence: crate::presence::Config,
    /// Whether the driver has an external presence store. It then receives this node's own
    /// [registry requests](PeerMessage::is_registry_request) as [`Effect::Send`].
    pub external_presence: bool,
}

/// An event for the engine.
#[derive(Debug, Clone)]
pub enum Input {
    /// A local session submits a message.
    Submit(SessionId, Submission),
    /// A local session logged in.
    SessionOpened(Registration),
    /// A local session ended.
    SessionClosed(SessionId),
    /// Sessions of other data centres opened and closed; see [`crate::presence::RegistrarEvent::Imported`].
    Imported(Vec<Registration>, Vec<SessionId>),
    /// A message arrived from this peer.
    Received(NodeName, PeerMessage),
    /// An [`Effect::Send`] failed. Reporting this is optional: it only avoids waiting for a timeout.
    SendFailed(NodeName, PeerMessage),
    /// The stream to this peer broke, so submissions on it may be lost.
    StreamBroken(NodeName),
    /// The result of [`Effect::Load`], or `None` if the database failed.
    Loaded(RequestId, Option<Vec<Load>>),
    /// The result of [`Effect::RunBatch`].
    BatchDone(RequestId, BatchResult),
    /// A local write to the presence registry that has no response.
    Owner(OwnerEvent),
    /// The set of serving nodes changed.
    View(Arc<View>),
    /// A newer partition map is known.
    Map(Arc<PartitionMap>),
    /// This node stalled, was marked as failed or is draining: it gives up its homes and presence shards.
    GiveUp,
    /// A database has gone back in time, so a version may stand for another state: the homes reload their
    /// conversations.
    Rewound,
    /// [`Shard::deadline`] may have passed.
    Timer,
}

impl Input {
    /// The index of the shard that handles this input, or `None` if each of the `count` shards needs a copy.
    #[must_use]
    pub fn shard(&self, count: usize) -> Option<usize> {
        let key = match self {
            Self::Submit(_, submission) => placement::hash(&submission.conversation.0),
            Self::Received(_, message) | Self::SendFailed(_, message) => return Some(message.shard(count)),
            Self::Loaded(request, _) | Self::BatchDone(request, _) => request.0,
            Self::SessionOpened(_) | Self::Imported(..) | Self::Owner(_) => 0,
            Self::SessionClosed(_)
            | Self::StreamBroken(_)
            | Self::View(_)
            | Self::Map(_)
            | Self::GiveUp
            | Self::Rewound
            | Self::Timer => return None,
        };
        Some((key % count as u64) as usize)
    }
}

/// Work for the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send a message to another node.
    Send(NodeName, PeerMessage),
    /// Read the versions of conversations and respond with [`Input::Loaded`].
    Load(RequestId, DatabaseName, Vec<(ConversationId, Epoch)>),
    /// Run one transaction and respond with [`Input::BatchDone`].
    RunBatch(RequestId, DatabaseName, Vec<ConversationBatch>),
    /// A fence is newer than the partition map: fetch the map.
    NeedMap,
    /// Report the outcome of a submission to its local session.
    Outcome(SessionId, ConversationId, MessageKey, Outcome),
    /// Pass entries to local sessions, through [`crate::dispatch::Dispatcher::route`].
    Deliver(Vec<Push>),
    /// A local session is in the presence registry and can now search for undelivered messages.
    Registered(SessionId),
    /// End local sessions that exceed their account's device limits.
    Evict(Vec<SessionId>),
    /// Announce that these accounts are offline, then respond with [`OwnerEvent::Told`].
    Gone(Vec<Departure>),
    /// Announce that these accounts are online after all.
    Back(Vec<Registration>),
    /// Pass a request to the external presence store, and its result to [`Shard::store_event`].
    PresenceStore(StoreRequest),
}

/// Receives effects as they arise, so that the next transaction starts while the results of the last are
/// processed.
pub trait Sink {
    /// Carries out or queues an effect. Must not block.
    fn effect(&mut self, effect: Effect);

    /// Observes entries that became durable, just before their recipients are looked up.
    fn committed(&mut self, _entries: &[Committed]) {}
}

impl Sink for Vec<Effect> {
    fn effect(&mut self, effect: Effect) {
        self.push(effect);
    }
}
