//! The home (owner node) of conversations. It numbers and stores submissions, many conversations per
//! transaction.
//!
//! A *tenure* is the period from loading a conversation until the home gives it up. During it, the home knows
//! the version that the database must have. A commit that finds another version is a conflict, which ends the
//! tenure. The home never retries a conflict or resolves an unknown outcome itself: it responds to every
//! submission without an outcome with [`crate::submit::Answer::Conflict`], in order, and the lanes reopen and
//! resend. A home that resumes after stalling for an hour can therefore only hit conflicts.

mod batch;
mod held_back;
mod hosted;
mod last_sent;
mod machine;
mod members;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::conversation::{BatchResult, ConversationBatch, Submission};
use crate::cursor_sets::CursorSets;
use crate::delivery::Committed;
use crate::id::{AccountId, ConversationId, DatabaseName, Epoch, NodeName, Seq, Tenure, Version};
use crate::map::PartitionMap;
use crate::mutation::Mutations;
use crate::pacer::TickConfig;
use crate::submit::{Answer, LaneId, LaneStamp, OpenRefusal};
use crate::view::View;

pub use machine::Home;

/// Identifies a batch or load in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// The result of loading one conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Load {
    /// The row's version (0 for a conversation that does not exist yet).
    Version(Version),
    /// The version and the members of a room.
    Room {
        /// The row's version.
        version: Version,
        /// The members, sorted. They may have been read at a later version, in which case the next commit
        /// conflicts.
        members: Vec<AccountId>,
        /// [`crate::conversation::Room::members_since`].
        members_since: Seq,
    },
    /// The fence refused.
    Fenced(crate::conversation::FenceRefusal),
}

/// An input of [`Home`].
#[derive(Debug, Clone)]
pub enum Event {
    /// A lane requests to open a conversation.
    Open {
        /// The lane's node.
        from: NodeName,
        lane: LaneId,
        attempt: u64,
        /// A fresh random number, used if a tenure begins.
        tenure: Tenure,
    },
    /// A lane sends a submission.
    Submit {
        /// The lane's node.
        from: NodeName,
        /// The submission's position in the lane.
        stamp: LaneStamp,
        submission: Arc<Submission>,
    },
    /// The result of [`Effect::Load`]: one per conversation, in order, or `None` if the database failed.
    Loaded {
        request: RequestId,
        found: Option<Vec<Load>>,
    },
    /// The result of [`Effect::RunBatch`].
    BatchDone { request: RequestId, result: BatchResult },
    /// The set of serving nodes changed. Conversations whose home has moved are given up.
    ViewChanged(Arc<View>),
    /// A newer partition map is known.
    MapChanged(Arc<PartitionMap>),
    /// The node stalled or was marked as failed: every tenure ends.
    GiveUp,
    /// A deadline was reached.
    Timer,
}

/// An I/O operation that the shell performs for [`Home`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Read the versions of conversations, under their fences, in one transaction.
    Load {
        /// The ID to use in the response.
        request: RequestId,
        database: DatabaseName,
        /// The conversations, each with the epoch of its range.
        conversations: Vec<(ConversationId, Epoch)>,
    },
    /// Run one transaction as [`crate::conversation`] describes.
    RunBatch {
        /// The ID to use in the response.
        request: RequestId,
        database: DatabaseName,
        /// The conversations, in key order.
        conversations: Vec<ConversationBatch>,
    },
    /// Notify a lane that its conversation is open.
    Opened {
        /// The lane's node.
        to: NodeName,
        lane: LaneId,
        attempt: u64,
        /// The tenure that the lane's submissions must name.
        tenure: Tenure,
    },
    /// Notify a lane that its conversation was not opened.
    OpenRefused {
        /// The lane's node.
        to: NodeName,
        lane: LaneId,
        attempt: u64,
        reason: OpenRefusal,
    },
    /// Respond to one submission.
    Answer {
        /// The lane's node.
        to: NodeName,
        lane: LaneId,
        attempt: u64,
        /// The submission's index within the attempt.
        index: u32,
        answer: Answer,
    },
    /// Entries are durable: look up the recipients and send ([`crate::delivery`]).
    Committed(Committed),
    /// A fence is newer than this node's partition map: fetch the map from any peer.
    NeedMap,
}

/// Limits and intervals of a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The maximum number of submissions in one transaction.
    pub max_batch: usize,
    /// The maximum number of queued submissions per conversation. Further ones get a busy response.
    pub max_queue_per_conversation: usize,
    /// The maximum total of queued submissions. Further ones get a busy response.
    pub max_queue: usize,
    /// The limit on concurrent transactions for a database whose conversations share one home (SQLite has one
    /// writer).
    pub in_flight_per_database: usize,
    /// The limit on concurrent transactions for a database whose conversations are spread over homes.
    pub in_flight_per_server: usize,
    /// The number of ready conversations at which a transaction starts while another is in flight. Fewer wait
    /// for it to end and are batched: several small transactions cost more than one, and are no faster on a
    /// busy server.
    pub ready_for_another: usize,
    /// After this many milliseconds another transaction starts anyway, because the one in flight may be
    /// waiting for a lock.
    pub another_after_ms: u64,
    /// The wait between transactions under load.
    pub tick: TickConfig,
    /// The first backoff after a failed transaction, in milliseconds. It doubles with each failure.
    pub retry_min_ms: u64,
    /// The longest backoff after a failed transaction, in milliseconds.
    pub retry_max_ms: u64,
    /// The delay before retrying a conversation that a fence refused, in milliseconds.
    pub fence_retry_ms: u64,
    /// The maximum number of members of a room.
    pub room_members_max: u32,
    /// The same limit for an encrypted room.
    pub encrypted_members_max: u32,
    /// The maximum number of cached conversations. If none can be evicted, opening another gets a busy
    /// response.
    pub max_conversations: usize,
    /// The maximum total of cached room members. If no room can be evicted, opening another gets a busy
    /// response. A single room may exceed the limit.
    pub max_room_members_held: usize,
    /// A conversation is evicted after being idle for this many milliseconds.
    pub idle_ms: u64,
    /// The device classes that share a cursor.
    pub cursor_sets: CursorSets,
    /// Planted bugs; none outside the simulator.
    pub mutations: Mutations,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_batch: 512,
            max_queue_per_conversation: 4_096,
            max_queue: 65_536,
            in_flight_per_database: 1,
            in_flight_per_server: 4,
            ready_for_another: 64,
            another_after_ms: 100,
            tick: TickConfig::default(),
            retry_min_ms: 10,
            retry_max_ms: 1_000,
            fence_retry_ms: 20,
            room_members_max: 100_000,
            encrypted_members_max: 256,
            max_conversations: 200_000,
            max_room_members_held: 2_000_000,
            idle_ms: 300_000,
            cursor_sets: CursorSets::default(),
            mutations: Mutations::default(),
        }
    }
}
