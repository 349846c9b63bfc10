//! An accepted connection's byte stream, and the identity of its peer.

use super::handshake::VerifiedPeer;
use crate::tls::PeerIdentity;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
pub(super) use tim_trust::links::{EXPORTER_BYTES, EXPORTER_LABEL, PeerStream};
use tokio::net::TcpStream;

/// The peer of an accepted connection. Every request carries it as an extension.
#[derive(Debug, Clone)]
pub struct PeerConnection(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    identity: PeerIdentity,
    remote: SocketAddr,
    exporter: [u8; EXPORTER_BYTES],
    verified: OnceLock<VerifiedPeer>,
}

impl PeerConnection {
    pub(super) fn new(identity: PeerIdentity, remote: SocketAddr, exporter: [u8; EXPORTER_BYTES]) -> Self {
        Self(Arc::new(Inner {
            identity,
            remote,
            exporter,
            verified: OnceLock::new(),
        }))
    }

    /// Returns the identity in the peer's certificate.
    pub fn identity(&self) -> &PeerIdentity {
        &self.0.identity
    }

    /// Returns the peer's address.
    pub fn remote(&self) -> SocketAddr {
        self.0.remote
    }

    /// Returns the node, once it has proved that it holds the cluster secret.
    pub fn verified(&self) -> Option<&VerifiedPeer> {
        self.0.verified.get()
    }

    pub(super) fn exporter(&self) -> &[u8; EXPORTER_BYTES] {
        &self.0.exporter
    }

    pub(super) fn set_verified(&self, peer: VerifiedPeer) {
        // A second proof on one connection changes nothing.
        let _ = self.0.verified.set(peer);
    }
}

/// An accepted stream. It holds a permit of the connection limit.
pub(super) type Accepted = PeerStream<
    tokio_rustls::server::TlsStream<TcpStream>,
    tokio::sync::OwnedSemaphorePermit,
    Option<PeerConnection>,
>;
