//! Replication between data centres: event logs, replicas, and the rows that peers have not acknowledged.
//!
//! | table | one row per | written by |
//! |---|---|---|
//! | `tim_event` | event | [`Database::append`] |
//! | `tim_replica` | replicated conversation | [`Database::append`], retention, account deletion |
//! | `tim_owed` | peer and conversation, cursor, member state or account | the transaction that changes the subject |
//!
//! Until [`Store::set_topology`] is called, none of them is read or written on the message path.

mod baseline;
mod cursors;
pub mod digest;
mod log;
pub(crate) mod owed;
pub(crate) mod rows;
mod signed;
pub mod snapshot;

use std::sync::Arc;

use tim_core::id::DataCenterNumber;

use crate::store::{Database, Shared, Store};

pub use baseline::{BaselineCursor, BaselinePage};
pub use cursors::{CursorId, ForeignCursor};
pub use owed::{
    Backlog, MAX_OWED_LISTED, Owed, OwedKind, OwedOrder, OwedPeer, OwedPosition, OwedQuery, Resend, Routed,
    Subject,
};
pub use signed::SignedLog;

/// This data centre and its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    /// This data centre.
    pub own: DataCenterNumber,
    /// The other data centres that are not retired.
    pub peers: Vec<DataCenterNumber>,
    /// Whether replication is switched on. Nodes learn this at different times, so until then only the conversations that
    /// another node has started to replicate get events.
    pub is_active: bool,
}

impl Shared {
    fn topology(&self) -> Option<Arc<Topology>> {
        self.topology.read().ok().and_then(|topology| topology.clone())
    }
}

impl Store {
    /// Sets the topology for all databases. Transactions that start afterwards use it.
    pub fn set_topology(&self, topology: Topology) {
        if let Ok(mut current) = self.shared.topology.write() {
            *current = Some(Arc::new(topology));
        }
    }

    /// Returns the topology, or `None` in a single data centre.
    #[must_use]
    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.shared.topology()
    }
}

impl Database {
    /// See [`Store::topology`].
    #[must_use]
    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.inner.shared.topology()
    }
}
