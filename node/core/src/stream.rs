//! Live streams: virtual rooms, their publishers and their subscribers.
//!
//! ```text
//! session ── Publisher ──Push──▶ Relay (or its backup) ──Fan──▶ Subscriptions ── sessions
//!            (its node)  ◀─Settled─  (two nodes per room)        (each node that has subscribers)
//! ```
//!
//! A room lives in the memory of two nodes, chosen by rendezvous hashing: its relay and a backup. Both know
//! the account that owns it, the accounts that may push, and the nodes with subscribers, and either can
//! forward a push. A publisher's node sends its frames to one of them and keeps them until they are
//! acknowledged. If that node does not respond, it resends them in order to the other.
//!
//! Each session numbers its frames, and a subscriber's node forwards only numbers above the highest that it
//! has seen. One publisher's frames therefore arrive in order and without duplicates, by either route. Late
//! frames are dropped, and nothing is stored.
//!
//! The [`audience`] of a stored room shares the announcements' table, the fan-out and the queues between
//! nodes.

pub mod audience;
mod context;
mod machine;
mod operations;
mod publisher;
mod relay;
mod subscribers;
mod subscriptions;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;

use crate::id::{AccountId, NodeName, SessionId, VirtualRoomId};
use crate::mutation::Mutations;
use crate::view::View;

pub use machine::Streams;

/// One piece of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The random ID that clients see.
    pub id: i64,
    /// An application-defined type; `None` for binary pushes.
    pub dtype: Option<i8>,
    pub body: Bytes,
}

/// The format in which a subscriber receives frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// As a struct (command 94).
    Struct,
    /// As raw bytes (command 97).
    Binary,
}

/// A session's operation on a virtual room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Creates the room.
    Create { owner: AccountId },
    /// Removes the room. It has no effect unless `by` is the owner.
    Remove { by: AccountId },
    /// The owner `by` allows the account `to` to push.
    Grant { by: AccountId, to: AccountId },
    /// The owner `by` revokes the permission of the account `from` to push.
    Withdraw { by: AccountId, from: AccountId },
    /// Subscribes to later pushes. Repeating it with another form changes the form.
    Subscribe(Form),
    /// Ends the subscription.
    Unsubscribe,
}

/// The result of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// Only the owner may do that.
    Denied,
    /// There is no such room.
    NoSuchRoom,
    /// A limit is reached: rooms per node or owner, publishers per room, or subscriptions per session.
    TooMany,
    /// Neither the relay nor its backup responded in time.
    Unavailable,
}

/// A relay's response to a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The frame was forwarded. This also acknowledges the session's lower numbers.
    Relayed,
    /// The account may not push, or the room was removed.
    Denied,
    /// This node does not know the room; another one may.
    Unknown,
}

/// A room's state, as replicated between its two nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoomState {
    pub room: VirtualRoomId,
    /// The account that owns the room.
    pub owner: AccountId,
    /// The other accounts that may push, sorted by name.
    pub pushers: Vec<AccountId>,
    /// Of two states, the higher version wins.
    pub version: u64,
    /// Whether the room was removed. This is replicated so that an older state cannot restore it.
    pub removed: bool,
    /// Milliseconds since the last push.
    pub idle_ms: u64,
    /// Nodes that have subscribers.
    pub subscribers: Vec<NodeName>,
}

/// A message between the stream machines of two nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// A session's operation, sent to the room's relay or backup.
    Ask {
        /// The ID to use in the response.
        request: u64,
        room: VirtualRoomId,
        operation: Operation,
    },
    /// The result of an operation. [`Outcome::NoSuchRoom`] means only that the sender does not know the room.
    Answer {
        request: u64,
        outcome: Outcome,
    },
    /// A frame, sent to the room's relay or backup.
    Push {
        room: VirtualRoomId,
        /// The publishing session.
        session: SessionId,
        /// Its account.
        account: AccountId,
        /// Rises with every push of the session.
        number: u64,
        frame: Frame,
    },
    /// The response to a push.
    Settled {
        room: VirtualRoomId,
        session: SessionId,
        number: u64,
        verdict: Verdict,
    },
    /// A frame, sent to a node that has subscribers.
    Fan {
        room: VirtualRoomId,
        /// The room's owner, which subscribers see as the sender.
        owner: AccountId,
        /// The publishing session.
        session: SessionId,
        /// The number of the push.
        number: u64,
        frame: Frame,
    },
    /// Reports whether the sending node has subscribers in these rooms.
    Announce {
        rooms: Vec<VirtualRoomId>,
        subscribed: bool,
    },
    /// These rooms, in which the receiver has subscribers, belong on the sending node but do not exist there.
    Gone(Vec<VirtualRoomId>),
    /// Replicates a room to its relay or backup.
    Put(RoomState),
    Audience(audience::Message),
}

impl Message {
    /// Returns the size that counts against queue limits. It is 0 for messages that must not be dropped.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Push { frame, .. } | Self::Fan { frame, .. } => frame.body.len() + FRAME_OVERHEAD_BYTES,
            Self::Audience(message) => message.content_bytes(),
            _ => 0,
        }
    }
}

/// The size that a frame counts in queues in addition to its body.
pub const FRAME_OVERHEAD_BYTES: usize = 256;

/// An input of [`Streams`].
#[derive(Debug, Clone)]
pub enum Event {
    /// A session requests an operation.
    Asked {
        session: SessionId,
        /// A unique ID, which [`Effect::Answered`] repeats.
        request: u64,
        room: VirtualRoomId,
        operation: Operation,
    },
    /// A session publishes a frame.
    Pushed {
        session: SessionId,
        /// Its account.
        account: AccountId,
        room: VirtualRoomId,
        frame: Frame,
    },
    /// A session ended, and with it its subscriptions.
    SessionClosed(SessionId),
    /// A message arrived from another node.
    Received {
        from: NodeName,
        message: Message,
    },
    /// A message to the given node was not delivered.
    Unreached(NodeName),
    /// The set of serving nodes changed.
    ViewChanged(Arc<View>),
    /// The view changed, but has the same serving nodes. A draining node may have gone.
    ViewAdjusted(Arc<View>),
    Audience(audience::Event),
    /// A deadline was reached.
    Timer,
}

/// An I/O operation that the shell performs for [`Streams`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send a message, in order per node. It may be lost, which [`Event::Unreached`] reports.
    Send {
        to: NodeName,
        message: Message,
    },
    /// Respond to a session's operation.
    Answered {
        request: u64,
        outcome: Outcome,
    },
    /// Deliver a frame to sessions of this node.
    Deliver {
        room: VirtualRoomId,
        /// The room's owner.
        owner: AccountId,
        frame: Frame,
        /// The subscribers, each with its format.
        to: Vec<(SessionId, Form)>,
    },
    /// Notify a session that its push was refused.
    Refused {
        session: SessionId,
        room: VirtualRoomId,
    },
    /// This many pushes were dropped because they reached no relay in time.
    Dropped(u64),
    Audience(audience::Effect),
}

/// Limits and timeouts of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// A room is removed after this many milliseconds without a push.
    pub idle_ms: u64,
    /// The maximum number of rooms on one node.
    pub max_rooms: usize,
    /// Whether each tenant gets only its share of `max_rooms`.
    pub has_tenants: bool,
    /// The maximum number of one owner's rooms on one node, including recently removed ones.
    pub max_rooms_per_owner: usize,
    /// The maximum number of accounts that a room's owner can allow to push.
    pub max_pushers: usize,
    /// The maximum number of subscriptions per session, and likewise of the rooms that it attends.
    pub max_subscriptions: usize,
    /// The maximum bytes of frames that are kept for resending, per session and room.
    pub max_unsettled_bytes: usize,
    /// The timeout after which a node fails over from an unresponsive relay, in milliseconds. It grows while
    /// neither of the room's nodes responds.
    pub answer_timeout_ms: u64,
    /// The delay before retrying after both of a room's nodes have failed, in milliseconds.
    pub retry_ms: u64,
    /// The total timeout of an operation, in milliseconds.
    pub operation_timeout_ms: u64,
    /// A push that has reached no relay for this many milliseconds is dropped.
    pub push_lifetime_ms: u64,
    /// The interval at which a node announces its subscribed rooms, in milliseconds. An announcement is valid
    /// for three intervals.
    pub announce_interval_ms: u64,
    /// For this many milliseconds after a view change, a room that its nodes do not know may still exist.
    pub settle_ms: u64,
    /// Planted bugs; none outside the simulator.
    pub mutations: Mutations,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            idle_ms: 300_000,
            has_tenants: false,
            max_rooms: 100_000,
            max_rooms_per_owner: 100,
            max_pushers: 256,
            max_subscriptions: 64,
            max_unsettled_bytes: 1 << 20,
            answer_timeout_ms: 300,
            retry_ms: 100,
            operation_timeout_ms: 4_000,
            push_lifetime_ms: 4_000,
            announce_interval_ms: 5_000,
            settle_ms: 2_000,
            mutations: Mutations::default(),
        }
    }
}
