//! Reads what another data centre or cluster lacks: event logs, baselines, cursors, digests and snapshots.
//!
//! The rows belong to `tables::replica` and [`crate::owed`].
//!
//! | table | one row per | written by |
//! |---|---|---|
//! | `tim_event` | event | [`crate::append::commit`] |
//! | `tim_replica` | replicated conversation | [`crate::append::commit`], retention, account deletion |
//! | `tim_owed` | peer and conversation, cursor, member state or account | the transaction that changes the subject |
//!
//! Until [`Store::set_topology`] is called, none of them is read or written on the message path.
//!
//! [`Store::set_topology`]: crate::Store::set_topology

mod baseline;
mod cursors;
mod damaged;
pub mod digest;
mod log;
mod signed;
pub mod snapshot;

pub use crate::sql::topology::Topology;
pub use baseline::{BaselineCursor, BaselinePage, RegisterPage, baseline, registers};
pub use cursors::{ForeignCursor, cursor_positions, merge_cursors};
pub use log::{has_events, read_logs};
pub use signed::{SignedLog, signed_logs};
