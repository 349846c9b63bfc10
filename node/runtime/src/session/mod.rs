//! The interface to this node's sessions: a table of mailboxes, and the [`Input`]s that other tasks post to
//! them.
//!
//! A session runs in its connection's task. Posting never waits.

mod audience;
mod dispatch;
mod held_reads;
mod hint;
mod local_accounts;
mod locations;
mod mailbox;
mod outgoing;
mod routes;
mod sender;
mod stream_frame;
mod table;
mod typing;
mod watch;

pub(crate) use audience::Authors;
pub use audience::{AttendedRoom, AudienceFrame, AudienceInput, Origin};
pub use dispatch::Requester;
pub use hint::Hint;
pub use local_accounts::{LocalAccounts, SharedMeter, part_of};
pub use locations::{SessionLocations, SessionsByNode};
pub use mailbox::Mailbox;
pub use outgoing::Outgoing;
pub use routes::{Destination, ROUTE_TTL, Receiver, Route, Routes};
pub use sender::Sender;
pub use stream_frame::StreamFrame;
pub use table::SessionTable;
pub use tim_peer::envelope::Envelope;
pub use tim_peer::relays::{Recipients, Relayed};
pub use typing::{RecentSenders, Typed, TypingRequest};

use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, MessageKey, Seq, SessionId, VirtualRoomId};
use tim_core::stream::Form;
use tim_core::{session, submit};
use tim_telemetry::TraceContext;
use tokio::sync::oneshot;

/// The guest that receives what is relayed to a node itself.
pub const NODE_INBOX: SessionId = SessionId(u64::MAX);

/// The trace contexts of sampled messages. Nearly always empty.
pub type Traces = Vec<(MessageKey, TraceContext)>;

/// An input that another task posts to a session.
#[derive(Debug)]
pub enum Input {
    /// A home has committed entries for the session.
    Pushed {
        conversation: ConversationId,
        entries: Vec<Arc<Entry>>,
        cursor: Option<Seq>,
        traces: Traces,
    },
    /// A response or notification for the delivery state machine.
    Core(Box<session::Event>),
    /// The outcome of one of the session's submissions.
    Outcome {
        key: MessageKey,
        conversation: ConversationId,
        outcome: submit::Outcome,
    },
    /// A transient frame, which is not stored.
    Relayed(Arc<Relayed>),
    /// An event that many sessions share.
    Hint(Arc<Hint>),
    /// Write the deferred responses.
    Flush,
    /// A frame of a virtual room that the session subscribes to.
    Stream { frame: Arc<StreamFrame>, form: Form },
    /// A change in a room that the session attends.
    Audience(AudienceInput),
    /// The session may not push to this virtual room, or the room does not exist.
    PushRefused(VirtualRoomId),
    /// Pause deliveries, and reply once nothing is outstanding.
    Settle(oneshot::Sender<()>),
    /// Resume deliveries, because the drain was cancelled.
    Resume,
    /// Reply if a reconnect would interrupt nothing.
    MayMove(oneshot::Sender<()>),
    /// Like [`Self::MayMove`], and then close the connection.
    Move(oneshot::Sender<()>),
    /// End the session and instruct the client not to reconnect, because a newer login has replaced it or the
    /// account is blocked.
    LogOut,
    /// Like [`Self::LogOut`], and instruct the client to erase its data.
    DeviceRemoved,
    /// A message that an administrator sends as this session. The administrator is notified when it is
    /// accepted.
    SendAs {
        frame: bytes::Bytes,
        taken: oneshot::Sender<()>,
    },
    /// Ping the client, and end the session if it does not respond.
    Probe {
        /// Timeout for the response.
        answer_limit_ms: u64,
    },
    /// Close the connection.
    Close(CloseReason),
}

/// Why the server closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// No login in time, or a frame that is not allowed before it.
    Unauthenticated,
    /// The client has not pinged for too long.
    Silent,
    /// The client does not read its output.
    TooSlow,
    /// The node is leaving the cluster.
    Restart,
    /// The node has more than its share of the sessions.
    Rebalance,
    /// The session was ended by a newer login or a block.
    LoggedOut,
    /// A frame exceeds the size limit.
    TooLarge,
    /// A frame before login exceeds the size limit for logins.
    LoginTooLarge,
    /// The client violated the WebSocket protocol.
    Malformed,
    /// The connection was unauthenticated, and was evicted for a new one.
    Yields,
    /// The node cannot accept the connection or login at the moment. The client should retry.
    TryLater,
}

impl CloseReason {
    /// Returns the WebSocket close code (RFC 6455 and its registry).
    pub fn code(self) -> u16 {
        match self {
            Self::Unauthenticated => 1008,
            Self::Silent => 1001,
            Self::TooSlow | Self::Yields | Self::TryLater => 1013,
            Self::Restart | Self::Rebalance => 1012,
            Self::LoggedOut => 1008,
            Self::TooLarge | Self::LoginTooLarge => 1009,
            Self::Malformed => 1002,
        }
    }

    /// Returns the close reason, for client developers. At most 123 bytes.
    pub fn text(self) -> &'static str {
        match self {
            Self::Unauthenticated => "login missing or timed out: command 16 must be the first frame",
            Self::Silent => "no ping for sessions.ping_timeout_seconds",
            Self::TooSlow => {
                "send queue exceeded limits.outbound_bytes_max or outbound_bytes_per_node_max: read faster"
            }
            Self::Restart => "this node is shutting down: reconnect immediately",
            Self::Rebalance => "sessions are being rebalanced: reconnect immediately",
            Self::LoggedOut => {
                "logged out by a newer login, a password change or an administrator: do not reconnect automatically"
            }
            Self::TooLarge => "a frame is larger than limits.frame_bytes_max: do not send it again",
            Self::LoginTooLarge => {
                "a frame is larger than limits.login_frame_bytes_max: do not send it again"
            }
            Self::Malformed => "WebSocket protocol error",
            Self::Yields => "unauthenticated connection evicted to make room for another",
            Self::TryLater => "log in again in a moment",
        }
    }
}
