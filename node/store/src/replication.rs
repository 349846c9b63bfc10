//! Replication between data centres: event logs, replicas, and the rows that peers have not acknowledged.
//!
//! | table | one row per | written by |
//! |---|---|---|
//! | `tim_event` | event | [`Database::append`] |
//! | `tim_replica` | replicated conversation | [`Database::append`], retention, account deletion |
//! | `tim_owed` | peer and conversation, cursor, member state or account | the transaction that changes the subject |
//!
//! Until [`Store::set_topology`] is called, none of them is read or written on the message path.
//!
//! [`Database::append`]: crate::Database::append
//! [`Store::set_topology`]: crate::Store::set_topology

mod baseline;
mod cursors;
mod damaged;
pub mod digest;
mod expiry;
mod log;
pub(crate) mod owed;
pub(crate) mod rows;
pub(crate) mod signed;
pub mod snapshot;
pub(crate) mod usage;

pub use crate::sql::topology::Topology;
pub use baseline::{BaselineCursor, BaselinePage, RegisterPage};
pub use cursors::{CursorId, ForeignCursor};
pub use owed::{
    Backlog, MAX_OWED_LISTED, Owed, OwedKind, OwedOrder, OwedPeer, OwedPosition, OwedQuery, Resend, Routed,
    Subject,
};
pub use signed::SignedLog;
pub use usage::{RemoteRecord, UsagePage};
