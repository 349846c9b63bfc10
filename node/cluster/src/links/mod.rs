//! Connections between nodes, and from the operator to a node: gRPC over mutual TLS.
//!
//! [`PeerServer`] accepts connections, checks certificates and authorises each call by the caller's role
//! (`gate`). The operator may call only `NodeControl`. A node may call the peer services, once it has proved
//! on the same connection that it holds the cluster secret ([`Handshaker`]).
//!
//! [`Links`] keeps one outgoing connection per peer, by node name, and gets the address from membership. A
//! connection is never replaced transparently: [`Link::closed`] reports its end, and the next [`Links::link`]
//! opens a new one with a new handshake.

mod client;
mod gate;
mod handshake;
mod pool;
mod server;
mod stream;

pub use client::Link;
pub use handshake::{Handshaker, VerifiedPeer};
pub use pool::Links;
pub use server::{PeerServer, ServeError};
pub use stream::PeerConnection;
pub use tim_trust::links::{
    CALL_TIMEOUT, CALLS_PER_CONNECTION_MAX, CONNECT_TIMEOUT, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT,
    LinkError, operator_channel,
};

/// The maximum size of a message between nodes in either direction, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// The maximum number of connections that a node serves.
pub const CONNECTIONS_MAX: usize = 1_024;
/// The maximum number of concurrent TLS handshakes.
pub const HANDSHAKES_MAX: usize = 64;

#[cfg(test)]
mod tests;
