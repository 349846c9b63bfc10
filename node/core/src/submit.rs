//! Lanes: ordered send queues from a session's node to the homes of its conversations.
//!
//! A lane belongs to one session and one conversation. It holds every message without an outcome, in order,
//! and uses one home at a time. It first *opens* the conversation there and learns the tenure, and then sends
//! its messages with the indexes 0, 1, 2 … of this attempt.
//!
//! If the home changes, the stream breaks or the home reports a conflict, the lane reopens with a higher
//! attempt number. It then resends every message without an outcome, in order, ahead of later messages.
//! Responses to older attempts are ignored, because the retry finds their outcome under the conversation's
//! lock.

mod lane;
mod machine;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::conversation::{Entry, KnownEntry, Refusal, Submission};
use crate::id::{ConversationId, MessageKey, NodeName, Seq, SessionId, Tenure};
use crate::map::PartitionMap;
use crate::view::View;

pub use lane::rebuild;
pub use machine::Submitter;

/// One session's messages to one conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LaneId {
    /// The sending session.
    pub session: SessionId,
    pub conversation: ConversationId,
}

/// A submission's position in its lane. The home accepts only the next index of the newest attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneStamp {
    pub lane: LaneId,
    /// The tenure that the home reported when the conversation was opened.
    pub tenure: Tenure,
    /// Increases with every opening, across all lanes of the process.
    pub attempt: u64,
    /// 0, 1, 2 … within the attempt.
    pub index: u32,
}

/// Why a home does not open a conversation. The lane backs off, and then opens at the home in its current
/// view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpenRefusal {
    /// The node is not the home in its own view, or it is draining.
    NotHome,
    /// The home is at a limit, or its database is not responding.
    Busy,
}

/// A home's response to one submission.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Stored and durable.
    Stored {
        entry: Arc<Entry>,
        /// An error for the sender although the entry was stored (4117).
        refusal: Option<Refusal>,
        /// The delivery cursor of the sending device's class, if the home knows it.
        cursor: Option<Seq>,
    },
    /// A duplicate of a stored entry.
    Known {
        /// The stored entry.
        known: Box<KnownEntry>,
        /// The delivery cursor of the sending device's class, if the home knows it.
        cursor: Option<Seq>,
    },
    /// Not allowed, and not stored by any earlier attempt either.
    Refused(Refusal),
    /// No outcome, because the tenure ended. The lane must reopen.
    Conflict,
    /// No outcome, because the home's queue is full. The lane resends later.
    Busy,
}

/// The result for a sender, reported once per submission and in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Stored and durable. Pass `entry` to the session as [`crate::session::Event::Accepted`].
    Stored {
        /// As stored. If it has been erased, it has the submission's body.
        entry: Arc<Entry>,
        /// An error for the sender although the entry was stored (4117).
        refusal: Option<Refusal>,
        /// The delivery cursor of the sending device's class, if known.
        cursor: Option<Seq>,
        /// Whether it needs a separate echo, because the client resent a message that is stored under another
        /// key, or the entry has been erased.
        repeated: bool,
    },
    /// Not allowed.
    Refused(Refusal),
    /// The session has too many pending submissions. This one was not sent and will not be stored.
    Busy,
}

/// An input of [`Submitter`].
#[derive(Debug, Clone)]
pub enum Event {
    /// A session submits a message. The lane sets the submission's `attempt`.
    Submit {
        session: SessionId,
        submission: Submission,
    },
    /// A home opened a conversation.
    Opened {
        from: NodeName,
        lane: LaneId,
        attempt: u64,
        /// The tenure that submissions must name.
        tenure: Tenure,
    },
    /// A home did not open a conversation.
    OpenRefused {
        from: NodeName,
        lane: LaneId,
        attempt: u64,
        reason: OpenRefusal,
    },
    /// A home responded to a submission.
    Answered {
        lane: LaneId,
        attempt: u64,
        /// The submission's index within the attempt.
        index: u32,
        answer: Answer,
    },
    /// The stream to a node broke, so messages on it may be lost.
    StreamBroken { node: NodeName },
    /// The set of serving nodes changed.
    ViewChanged(Arc<View>),
    /// A newer partition map is known.
    MapChanged(Arc<PartitionMap>),
    /// A session ended. Its pending submissions are still completed, but their outcomes are not reported.
    SessionClosed(SessionId),
    /// A deadline was reached.
    Timer,
}

/// An I/O operation that the shell performs for [`Submitter`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Request that a home opens a conversation.
    SendOpen {
        to: NodeName,
        lane: LaneId,
        attempt: u64,
    },
    /// Send a submission, on one ordered stream per home.
    SendSubmission {
        to: NodeName,
        stamp: LaneStamp,
        submission: Arc<Submission>,
    },
    /// Report an outcome to the sending session.
    Outcome {
        session: SessionId,
        conversation: ConversationId,
        key: MessageKey,
        outcome: Outcome,
    },
}

/// Limits and timeouts of lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The maximum number of messages without an outcome per session. Further ones get [`Outcome::Busy`].
    pub max_pending_per_session: usize,
    /// The timeout of an open request or a submission, after which the lane reopens, in milliseconds.
    pub answer_timeout_ms: u64,
    /// The first backoff after a refused opening, in milliseconds. It doubles with each failure.
    pub retry_min_ms: u64,
    /// The longest backoff after a refused opening, in milliseconds.
    pub retry_max_ms: u64,
    /// An empty lane is evicted after this many milliseconds.
    pub idle_ms: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_pending_per_session: 512,
            answer_timeout_ms: 10_000,
            retry_min_ms: 50,
            retry_max_ms: 1_000,
            idle_ms: 60_000,
        }
    }
}
