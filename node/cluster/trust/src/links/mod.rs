//! Outgoing connections to a node, and the limits that both ends share.

mod client;
mod error;
mod stream;

pub use client::{channel, dial, explain, operator_channel, unreachable};
pub use error::LinkError;
pub use stream::PeerStream;

use std::time::Duration;

/// The maximum number of concurrent calls per connection.
pub const CALLS_PER_CONNECTION_MAX: usize = 1_024;
/// The timeout for connecting, including the TLS and cluster handshakes.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a call's first response.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between pings on an idle connection.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is closed if a ping gets no response within this time.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The TLS exporter label from which both ends derive a channel binding (compare RFC 9266).
pub const EXPORTER_LABEL: &[u8] = b"EXPORTER-tim-link-v1";
/// The length of the exported value.
pub const EXPORTER_BYTES: usize = 32;
