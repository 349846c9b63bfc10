//! The handshake in which both ends prove that they hold the cluster secret, bound to one connection.
//!
//! Each side computes an HMAC, with a key of the ring, over its identity, its versions, the nonces and a
//! value exported from this connection's TLS session. A relayed or replayed proof is therefore invalid. The
//! caller proves itself first, and a failure gets only the response "refused".

use super::stream::{EXPORTER_BYTES, PeerConnection};
use crate::keyring::KeyRing;
use crate::tls::PeerIdentity;
use arc_swap::ArcSwap;
use aws_lc_rs::hmac;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tim_catalogue::node;
use tim_core::feature::{FeatureGate, FeatureLevel};
use tim_core::id::{Generation, NodeName};
use tim_proto::peer::v1::link_server::Link;
use tim_proto::peer::v1::{FeaturesReply, FeaturesRequest, HandshakeReply, HandshakeRequest};
use tonic::{Request, Response, Status};

const NONCE_BYTES: usize = 16;
const CALLER: &[u8] = b"tim link caller v1";
const SERVER: &[u8] = b"tim link server v1";

/// A node that has passed the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedPeer {
    pub node: NodeName,
    /// Its generation when it connected.
    pub generation: Generation,
    /// The highest feature level that both support.
    pub version: u32,
}

/// Performs this node's side of handshakes, as caller and as server.
#[derive(Clone)]
pub struct Handshaker {
    cluster_id: String,
    node: NodeName,
    generation: Arc<AtomicU64>,
    keys: Arc<ArcSwap<KeyRing>>,
    features: FeatureGate,
    hold: u32,
    describe: Option<Describe>,
}

/// Fills in the fields about replication between data centres.
type Describe = Arc<dyn Fn(&mut FeaturesReply) + Send + Sync>;

/// Why a handshake failed, for the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The peer rejected this node's proof, or returned no valid one.
    Secret,
    /// No version in common.
    Version,
}

/// The state that the caller keeps until the response.
pub(super) struct Offer {
    nonce: [u8; NONCE_BYTES],
    key_tag: Vec<u8>,
}

impl Handshaker {
    /// Creates the handshaker of a node, which uses the current key ring.
    pub fn new(cluster_id: &str, node: NodeName, keys: Arc<ArcSwap<KeyRing>>) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            node,
            generation: Arc::new(AtomicU64::new(0)),
            keys,
            features: FeatureGate::default(),
            hold: 0,
            describe: None,
        }
    }

    /// Refuses peers that do not support the active level, and reports `hold` (0 for none) to the leader.
    #[must_use]
    pub fn with_features(self, features: FeatureGate, hold: u32) -> Self {
        Self {
            features,
            hold,
            ..self
        }
    }

    /// Lets `describe` add this node's data centre and storage key to every [`FeaturesReply`].
    #[must_use]
    pub fn with_description(self, describe: impl Fn(&mut FeaturesReply) + Send + Sync + 'static) -> Self {
        Self {
            describe: Some(Arc::new(describe)),
            ..self
        }
    }

    pub(super) fn own_features(&self) -> FeaturesReply {
        let mut reply = FeaturesReply {
            supported: FeatureLevel::SUPPORTED.into(),
            hold: self.hold,
            ..FeaturesReply::default()
        };
        if let Some(describe) = &self.describe {
            describe(&mut reply);
        }
        reply
    }

    pub fn node(&self) -> &NodeName {
        &self.node
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Sets the generation that later handshakes report.
    pub fn set_generation(&self, generation: Generation) {
        self.generation.store(generation.0, Ordering::Relaxed);
    }

    pub(super) fn offer(&self, exporter: &[u8; EXPORTER_BYTES]) -> (HandshakeRequest, Offer) {
        let ring = self.keys.load();
        let key = ring.primary();
        let offer = Offer {
            nonce: rand::random(),
            key_tag: key.tag().to_vec(),
        };
        let generation = self.generation.load(Ordering::Relaxed);
        let mut request = HandshakeRequest {
            cluster_id: self.cluster_id.clone(),
            version_min: self.features.level().into(),
            version_max: FeatureLevel::SUPPORTED.into(),
            nonce: offer.nonce.to_vec().into(),
            proof: Vec::new().into(),
            key_tag: offer.key_tag.clone().into(),
            node: self.node.to_string(),
            boot_generation: generation,
        };
        let tag = hmac::sign(key.handshake(), &caller_text(&request, exporter));
        request.proof = tag.as_ref().to_vec().into();
        (request, offer)
    }

    pub(super) fn accept_reply(
        &self,
        offer: &Offer,
        reply: &HandshakeReply,
        expected: &NodeName,
        exporter: &[u8; EXPORTER_BYTES],
    ) -> Result<VerifiedPeer, Refusal> {
        let ring = self.keys.load();
        let key = ring.find(&reply.key_tag).ok_or(Refusal::Secret)?;
        let text = server_text(&self.cluster_id, reply, &offer.nonce, exporter);
        hmac::verify(key.handshake(), &text, &reply.proof).map_err(|_| Refusal::Secret)?;
        if reply.node != expected.as_str() {
            return Err(Refusal::Secret);
        }
        if !(u32::from(self.features.level())..=FeatureLevel::SUPPORTED.into()).contains(&reply.version) {
            return Err(Refusal::Version);
        }
        Ok(VerifiedPeer {
            node: expected.clone(),
            generation: Generation(reply.boot_generation),
            version: reply.version,
        })
    }

    /// Authenticates a caller. On success, the reply contains this node's own proof.
    fn judge(
        &self,
        request: &HandshakeRequest,
        connection: &PeerConnection,
    ) -> Result<(HandshakeReply, VerifiedPeer), Refused> {
        let PeerIdentity::Node { name, .. } = connection.identity() else {
            return Err(Refused::Role);
        };
        if request.cluster_id != self.cluster_id || request.node != name.as_str() {
            return Err(Refused::Cluster);
        }
        let ring = self.keys.load();
        let key = ring.find(&request.key_tag).ok_or(Refused::Secret)?;
        hmac::verify(
            key.handshake(),
            &caller_text(request, connection.exporter()),
            &request.proof,
        )
        .map_err(|_| Refused::Secret)?;
        let version = request.version_max.min(FeatureLevel::SUPPORTED.into());
        if version < request.version_min.max(self.features.level().into()) {
            return Err(Refused::Version);
        }
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let mut reply = HandshakeReply {
            version,
            nonce: nonce.to_vec().into(),
            proof: Vec::new().into(),
            // Use the caller's key: during a rotation, it is the only one that the caller is known to hold.
            key_tag: request.key_tag.clone(),
            node: self.node.to_string(),
            boot_generation: self.generation.load(Ordering::Relaxed),
        };
        let text = server_text(&self.cluster_id, &reply, &request.nonce, connection.exporter());
        reply.proof = hmac::sign(key.handshake(), &text).as_ref().to_vec().into();
        let peer = VerifiedPeer {
            node: name.clone(),
            generation: Generation(request.boot_generation),
            version,
        };
        Ok((reply, peer))
    }
}

/// Why a caller was refused. It is used only for this node's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refused {
    Role,
    Cluster,
    Secret,
    Version,
}

#[tonic::async_trait]
impl Link for Handshaker {
    async fn features(&self, _: Request<FeaturesRequest>) -> Result<Response<FeaturesReply>, Status> {
        Ok(Response::new(self.own_features()))
    }

    async fn handshake(
        &self,
        request: Request<HandshakeRequest>,
    ) -> Result<Response<HandshakeReply>, Status> {
        let connection = request
            .extensions()
            .get::<Option<PeerConnection>>()
            .cloned()
            .flatten();
        let connection = connection.ok_or_else(refused)?;
        match self.judge(request.get_ref(), &connection) {
            Ok((reply, peer)) => {
                connection.set_verified(peer);
                Ok(Response::new(reply))
            }
            Err(reason) => {
                let cause = match reason {
                    Refused::Role | Refused::Cluster => &node::WRONG_CLUSTER,
                    Refused::Secret => &node::WRONG_CLUSTER_SECRET,
                    Refused::Version => &node::UNSUPPORTED_VERSION,
                };
                let code = cause.code;
                let peer = connection.identity();
                tracing::warn!(code, %peer, remote = %connection.remote(), "{code}: {}", cause.what);
                // Only a caller that holds the secret learns that the version is the reason.
                Err(if reason == Refused::Version {
                    Status::failed_precondition("no protocol version in common")
                } else {
                    refused()
                })
            }
        }
    }
}

pub(super) fn refused() -> Status {
    Status::permission_denied("refused")
}

/// Concatenates the parts with length prefixes, so that different inputs give different texts.
fn text(parts: &[&[u8]]) -> Vec<u8> {
    let mut text = Vec::new();
    for part in parts {
        text.extend_from_slice(&(part.len() as u64).to_be_bytes());
        text.extend_from_slice(part);
    }
    text
}

fn caller_text(request: &HandshakeRequest, exporter: &[u8; EXPORTER_BYTES]) -> Vec<u8> {
    text(&[
        CALLER,
        request.cluster_id.as_bytes(),
        request.node.as_bytes(),
        &request.boot_generation.to_be_bytes(),
        &request.version_min.to_be_bytes(),
        &request.version_max.to_be_bytes(),
        &request.nonce,
        exporter,
    ])
}

fn server_text(
    cluster_id: &str,
    reply: &HandshakeReply,
    nonce: &[u8],
    exporter: &[u8; EXPORTER_BYTES],
) -> Vec<u8> {
    text(&[
        SERVER,
        cluster_id.as_bytes(),
        reply.node.as_bytes(),
        &reply.boot_generation.to_be_bytes(),
        &reply.version.to_be_bytes(),
        &reply.nonce,
        nonce,
        exporter,
    ])
}

#[cfg(test)]
mod tests;
