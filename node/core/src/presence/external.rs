//! The interface between an [`Owner`](super::Owner) and an external store that holds its sessions.
//!
//! The driver applies each
//! [`PeerMessage::is_registry_request`](crate::engine::PeerMessage::is_registry_request) to the store first,
//! and passes the result to the owner as a [`StoreEvent`], in order. The store only keeps and expires
//! entries. The owner still decides on completeness, device limits and departures, so peers cannot tell which
//! store a node uses.

use crate::id::{AccountId, NodeName, SessionId, ViewHash};
use crate::presence::{Registration, SessionEntry};

/// Where an owner keeps its sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreKind {
    /// In the node's memory, replicated to the shard's other owner.
    Embedded,
    /// In a server that the driver connects to.
    External,
}

/// A registration that was written or removed, with all entries that its account has afterwards.
pub type Written = (Registration, Vec<SessionEntry>);

/// A result or notification from the external store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreEvent {
    /// The owner uses this store from now on, and must assume that it lacks sessions.
    Reset(StoreKind),
    /// Sessions were written.
    Registered {
        /// The requesting node.
        from: NodeName,
        /// The request's number.
        request: u64,
        sessions: Vec<Written>,
    },
    /// A heartbeat was applied; see [`OwnerEvent::Heartbeat`](super::OwnerEvent::Heartbeat).
    Renewed {
        /// The requesting node.
        from: NodeName,
        /// The request's number.
        request: u64,
        /// The sender's view.
        view: ViewHash,
        /// Whether this was the last part of the sender's list.
        whole: bool,
        /// Sessions that are absent or have expired.
        missing: Vec<SessionId>,
    },
    /// Accounts were read for a lookup.
    Found {
        /// The requesting node.
        from: NodeName,
        /// The request's number.
        request: u64,
        /// The entries of each account, in request order.
        accounts: Vec<(AccountId, Vec<SessionEntry>)>,
    },
    /// Closed sessions were removed.
    Removed(Vec<Written>),
    /// Sessions were removed because they were not renewed. Their accounts may belong to any owner.
    Expired(Vec<Written>),
    /// The result of [`StoreRequest::Accounts`].
    Checked(Vec<(AccountId, Vec<SessionEntry>)>),
    /// A part of the result of [`StoreRequest::Node`].
    Orphaned(Vec<Registration>),
}

/// A request of the owner to the external store. It may be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreRequest {
    /// Read the entries of these accounts.
    Accounts(Vec<AccountId>),
    /// Read all sessions of a node that has left the view.
    Node(NodeName),
    /// Remove these sessions.
    Remove(Vec<Registration>),
}
