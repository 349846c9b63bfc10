//! Membership, trust and agreement: gossip, peer links, control group.
//!
//! * [`keyring`], [`seal`]: the cluster secret, and datagrams that only its holders read or write.
//! * [`membership`]: who is alive and serves.
//! * [`tls`]: mutual TLS with the cluster's certificates, replaced while in use.
//! * [`links`]: connections between nodes.
//! * [`control`]: the agreement on the partition map.

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

pub mod control;
pub mod links;
pub mod membership;
mod metrics;

pub use tim_gossip::{keyring, seal};
pub use tim_trust::tls;
