//! Membership, trust and consensus: gossip, peer links and the control group.
//!
//! - [`keyring`], [`seal`]: the cluster secret, and the encryption of gossip datagrams.
//! - [`membership`]: the live and serving nodes.
//! - [`tls`]: mutual TLS with the cluster's certificates, which are reloaded at runtime.
//! - [`links`]: connections between nodes.
//! - [`control`]: the Raft group that replicates the partition map.

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

pub mod control;
pub mod links;
pub mod membership;
mod metrics;

pub use tim_gossip::{keyring, seal};
pub use tim_trust::tls;
