//! Replication between data centres, and in [`federation`] between the clusters of a network.
//!
//! `datacenters` and `federation` both import `shared`, and never each other.

#![warn(clippy::disallowed_methods)]
#![allow(missing_docs, reason = "only the node's own crates use this API")]

mod datacenters;
pub mod federation;
mod shared;

use tim_macros::boxed;

pub use datacenters::{Border, caller, link, tasks};
pub use shared::calls::{report, status};
pub use tim_node_runtime::datacenters::MESSAGE_BYTES_MAX;
