//! Outgoing connections to a node, and the limits that both ends share.

mod client;
mod error;
mod stream;

pub use client::{channel, dial, explain, operator_channel, unreachable};
pub use error::LinkError;
pub use stream::PeerStream;

use std::time::Duration;

/// Calls of one connection that may be under way.
pub const CALLS_PER_CONNECTION_MAX: usize = 1_024;
/// How long connecting, with both handshakes, may take.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a call may take to its first answer.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection at rest is asked for a sign of life this often,
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// and ends when none comes within this time.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Label under which both ends derive a value that no other connection has (RFC 9266 names such uses).
pub const EXPORTER_LABEL: &[u8] = b"EXPORTER-tim-link-v1";
/// Bytes of that value.
pub const EXPORTER_BYTES: usize = 32;
