use crate::record::{KEY_BYTES_MAX, Record, VALUE_BYTES_MAX};
use libp2p_core::Multiaddr;
use libp2p_core::transport::TransportError;
use std::io;

/// Why the directory did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The network name cannot be part of a protocol name.
    #[error("the network name must be 1 to 63 lower-case letters, digits, hyphens or dots")]
    Network,
    /// A limit or duration is out of range.
    #[error("the limit `{0}` is out of range; counts must be positive, durations between 1 ms and 30 days")]
    Limit(&'static str),
    /// A bootstrap address has the wrong form.
    #[error(
        "the bootstrap address {0} must have the form /ip4/IP/tcp/PORT/p2p/ID or /ip6/IP/tcp/PORT/p2p/ID"
    )]
    BootstrapForm(Multiaddr),
    /// The address filter forbids a bootstrap address.
    #[error("the bootstrap address {0} may not be dialled; remove it or allow its network")]
    BootstrapForbidden(Multiaddr),
    /// An advertised address has the wrong form.
    #[error("the advertised address {0} must have the form /ip4/IP/tcp/PORT or /ip6/IP/tcp/PORT")]
    Advertise(Multiaddr),
    /// The listener could not be opened.
    #[error("cannot listen on {0}; use a local IP address and a free TCP port")]
    Listen(Multiaddr, #[source] TransportError<io::Error>),
    /// The key cannot sign a certificate.
    #[error("cannot create a TLS certificate; use an Ed25519 key")]
    Certificate(#[from] libp2p_tls::certificate::GenError),
}

/// Why a publication or lookup failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The key or value has an invalid size. Nothing was sent or stored.
    #[error("a key must have 1 to {KEY_BYTES_MAX} bytes and a value at most {VALUE_BYTES_MAX}")]
    Size,
    /// The validator rejected the record. Nothing was sent or stored.
    #[error("the validator rejected the record; check its key and signature")]
    Invalid,
    /// The enclosed record wins over the published one, which is not republished.
    #[error("a record with version {} takes precedence; publish a higher version", .0.version)]
    Superseded(Record),
    /// The limit of published records is reached. Nothing was sent or stored.
    #[error("the limit of published records is reached; unpublish some or raise the limit")]
    Full,
    /// The record was unpublished or published again before this call finished.
    #[error("a later call for the same key cancelled the publication")]
    Cancelled,
    /// Too few peers stored the record. The publication is retried in the background.
    #[error("only {copies} of {targets} peers stored the record; it is retried, check their quotas")]
    Unconfirmed {
        /// Peers that returned the record on read-back.
        copies: usize,
        /// Peers that it was sent to.
        targets: usize,
    },
    /// No peer responded. A publication is retried in the background; a lookup is not.
    #[error("no peer responded; check the bootstrap addresses, the network name and the allow list")]
    NoPeers,
    /// The lookup was incomplete, so the record may exist.
    #[error("the lookup timed out without a record; retry later")]
    Timeout,
    /// Too many lookups are running, so this one did not start.
    #[error("too many lookups are running; retry later")]
    Busy,
    /// The directory was stopped.
    #[error("the directory has stopped")]
    Stopped,
}
