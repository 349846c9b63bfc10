//! A node's access to an open network of clusters: identity, links, quotas and record lookup.
//!
//! [`Network`] is the handle, and each module adds methods to it. The protocol is described in
//! `docs/protocols/federation.md`.

#![warn(clippy::disallowed_methods)]
#![allow(missing_docs, reason = "only the node's own crates use this API")]

mod clock;
mod clusters;
mod directory;
mod error;
mod hosts;
mod identity;
mod keys;
mod links;
mod network;
mod partners;
mod quota;
mod reachability;
mod refresh;
mod relay;
mod settings;
mod status;
mod stream;
pub mod tasks;

use tim_macros::boxed;

pub use error::Error;
pub use hosts::{ANNOUNCED_MAX, HostChange, Hosts};
pub use identity::{Identity, Remote};
pub use links::open_channel;
pub use network::{Listening, Network};
pub use partners::PartnerContact;
pub use stream::LinkStream;
pub use tim_peer::invitation::{Invitation, Via};

/// The largest gRPC message between clusters. Servers and clients must set it as their decoding limit.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;
/// The HTTP/2 flow-control window of a connection, and of each of its streams.
pub const WINDOW_BYTES: u32 = 1 << 20;
/// The version of the protocol between clusters.
const PROTOCOL_VERSION: u16 = 1;
