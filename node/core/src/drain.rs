//! Takes a node out of service without losing or duplicating messages.
//!
//! First the node leaves the view, so that homes, presence shards and leadership move. Then, for each
//! session, it stops new deliveries, waits a bounded time for outstanding acknowledgements, makes the cursors
//! durable and closes the connection with code 1012. A drain is a lease: unless it is renewed, the node
//! serves again.

mod machine;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::id::SessionId;

pub use machine::Drain;

/// The phase of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Not draining.
    Serving,
    /// Waiting for the other nodes to drop this node from their views.
    LeavingView,
    /// Tenures end and leadership moves.
    HandingOver,
    /// Sessions are closed one after another.
    ClosingSessions,
    /// Nothing is left on the node, and the process may exit.
    Drained,
}

/// An input of [`Drain`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A request to drain the node. Repeating it renews the lease.
    Asked,
    /// A request to serve again at once, without waiting for the lease to expire.
    Undrain,
    /// The open sessions, in response to [`Effect::ListSessions`].
    Sessions(Vec<SessionId>),
    /// This node has left its own view, and gossip has had time to inform the others.
    LeftView,
    /// Homes hold nothing in flight, and this node leads no group.
    HandedOver,
    /// A session has no outstanding acknowledgement, and its cursors are durable.
    Settled(SessionId),
    /// A session's socket is closed.
    Closed(SessionId),
    /// A deadline was reached.
    Timer,
}

/// An action that the shell performs for [`Drain`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Announce that this node has stopped serving, and refuse new logins.
    LeaveView,
    /// Announce that this node serves again, and accept logins.
    JoinView,
    /// Give up all homes and shards, and hand over leadership.
    HandOver,
    /// Respond with [`Event::Sessions`].
    ListSessions,
    /// Stop deliveries to a session and report when it is settled.
    SettleSession(SessionId),
    /// Resume deliveries to a session that was settling and has not been closed.
    ResumeSession(SessionId),
    /// Close a session's socket with 1012.
    CloseSession(SessionId),
    /// The drain is complete.
    Drained,
}

/// Limits and timeouts of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The drain ends unless it is requested again within this many milliseconds.
    pub lease_ms: u64,
    /// The timeout for leaving the view, and again for the handover, in milliseconds.
    pub step_timeout_ms: u64,
    /// How long a session may take to settle, in milliseconds.
    pub settle_timeout_ms: u64,
    /// The maximum number of sessions that settle concurrently.
    pub parallel_sessions: usize,
    /// The time limit of the whole drain, in milliseconds. After it, the remaining sessions are closed at
    /// once.
    pub deadline_ms: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            lease_ms: 30_000,
            step_timeout_ms: 5_000,
            settle_timeout_ms: 3_000,
            parallel_sessions: 64,
            deadline_ms: 60_000,
        }
    }
}
