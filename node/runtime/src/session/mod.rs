//! The sessions of this node as the rest of it sees them: a table of mailboxes, and the [`Input`]s that others post there.
//!
//! A session runs in its connection's task. Posting never waits.

mod local_accounts;
mod mailbox;
mod routes;
mod sender;
mod stream_frame;
mod table;
mod whereabouts;

pub use local_accounts::{LocalAccounts, SharedMeter, part_of};
pub use mailbox::Mailbox;
pub use routes::{Receiver, Route, Routes};
pub use sender::Sender;
pub use stream_frame::StreamFrame;
pub use table::SessionTable;
pub use tim_peer::envelope::Envelope;
pub use tim_peer::relays::Relayed;
pub use whereabouts::{SessionsByNode, Whereabouts};

use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, MessageKey, Seq, VirtualRoomId};
use tim_core::stream::Form;
use tim_core::{session, submit};
use tim_telemetry::TraceContext;
use tokio::sync::oneshot;

/// The traces that sampled messages belong to; empty for nearly all.
pub type Traces = Vec<(MessageKey, TraceContext)>;

/// What others post to a session.
#[derive(Debug)]
pub enum Input {
    /// A home committed entries for it.
    Pushed {
        conversation: ConversationId,
        entries: Vec<Arc<Entry>>,
        cursor: Option<Seq>,
        traces: Traces,
    },
    /// An answer or a news for the delivery machine.
    Core(Box<session::Event>),
    /// Its own submission has an outcome.
    Outcome {
        key: MessageKey,
        conversation: ConversationId,
        outcome: submit::Outcome,
    },
    /// What is not stored.
    Relayed(Arc<Relayed>),
    /// A frame of a virtual room that it has subscribed to.
    Stream { frame: Arc<StreamFrame>, form: Form },
    /// It may not push into this virtual room, or the room is gone.
    PushRefused(VirtualRoomId),
    /// Deliver nothing new, and tell when nothing is outstanding.
    Settle(oneshot::Sender<()>),
    /// Deliver again: the node stays.
    Resume,
    /// End the session and tell the client to stay away: a newer login has taken its place, or the account is blocked.
    LogOut,
    /// A message in its name, from an administrator; told when it was taken.
    SendAs {
        frame: bytes::Bytes,
        taken: oneshot::Sender<()>,
    },
    /// Find out whether the client is still there, and end the session if not.
    Probe {
        /// So long it may take for a sign of life.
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
    /// The client does not read what it is sent.
    TooSlow,
    /// The node leaves.
    Restart,
    /// The session was ended by a newer login or a block.
    LoggedOut,
    /// A frame is larger than it may be.
    TooLarge,
    /// A frame before login is larger than a login may be.
    LoginTooLarge,
    /// What the client sends is not WebSocket.
    Malformed,
    /// Nobody has logged in, and somebody else needs the place.
    Yields,
    /// The login came at a bad time.
    TryLater,
}

impl CloseReason {
    /// Close code of RFC 6455 and its registry.
    pub fn code(self) -> u16 {
        match self {
            Self::Unauthenticated => 1008,
            Self::Silent => 1001,
            Self::TooSlow | Self::Yields | Self::TryLater => 1013,
            Self::Restart => 1012,
            Self::LoggedOut => 1008,
            Self::TooLarge | Self::LoginTooLarge => 1009,
            Self::Malformed => 1002,
        }
    }

    /// What goes with the code, for who writes a client; at most 123 bytes.
    pub fn text(self) -> &'static str {
        match self {
            Self::Unauthenticated => "login missing or timed out: command 16 must be the first frame",
            Self::Silent => "no ping for sessions.ping_timeout_seconds",
            Self::TooSlow => {
                "send queue exceeded limits.outbound_bytes_max or outbound_bytes_per_node_max: read faster"
            }
            Self::Restart => "this node is shutting down: reconnect immediately",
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
