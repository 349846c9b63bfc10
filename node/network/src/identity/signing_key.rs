//! The signing key of a cluster that has rotated its key, and its proof after the TLS handshake.

use super::Identity;
use bytes::Bytes;
use rustls::ConnectionCommon;
use std::io;
use std::sync::Arc;
use tim_federation::{ClusterId, ClusterRecord, Ed25519Key, KeyCertificate, KeyProof, Record as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const EXPORTER_LABEL: &[u8] = b"EXPORTER-tim-federation-link-key";
/// A proof holds two records of at most 1 KiB.
const PROOF_BYTES_MAX: u16 = 4 << 10;

pub(crate) struct SigningKey {
    pub(crate) key: Ed25519Key,
    pub(crate) certificate: KeyCertificate,
}

/// The other side of a connection. It acts for its cluster only once
/// [`Network::admit`](crate::Network::admit) agrees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remote {
    /// The cluster whose identity key the peer has proved.
    pub cluster: ClusterId,
    pub(crate) proof: Option<KeyProof>,
}

impl Remote {
    pub(crate) fn certificate(&self) -> Option<&KeyCertificate> {
        self.proof.as_ref().map(|proof| &proof.certificate)
    }
}

/// Values that only the two ends of one TLS connection know, so that a holder of the identity key cannot
/// relay a proof.
pub(super) struct Bindings {
    own: [u8; 32],
    remote: [u8; 32],
}

impl Bindings {
    /// Derives the bindings. `sides` are this node's role and the peer's.
    pub(super) fn export<D>(connection: &ConnectionCommon<D>, sides: [&str; 2]) -> io::Result<Self> {
        let [own, remote] = sides.map(|side| {
            let binding = connection.export_keying_material([0; 32], EXPORTER_LABEL, Some(side.as_bytes()));
            binding.map_err(io::Error::other)
        });
        Ok(Self {
            own: own?,
            remote: remote?,
        })
    }
}

impl Identity {
    pub(crate) fn signing_key(&self) -> Option<Arc<SigningKey>> {
        self.signing_key.lock().clone()
    }

    pub(crate) fn key_certificate(&self) -> Option<KeyCertificate> {
        self.signing_key()
            .map(|signing_key| signing_key.certificate.clone())
    }

    /// Returns the cluster's record as a signing key signs it, or no bytes while the cluster has none.
    pub(crate) fn record_of(&self, signing_key: &SigningKey) -> Bytes {
        let Some(own) = self.record.lock().clone() else {
            return Bytes::new();
        };
        let record = ClusterRecord {
            cluster: signing_key.certificate.key(),
            ..ClusterRecord::clone(&own)
        };
        record.sign(self.scheme(), &signing_key.key)
    }

    /// Sends this cluster's proof and reads the peer's, each prefixed with its length. A cluster without a
    /// signing key sends an empty one.
    pub(super) async fn exchange_proofs(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        cluster: ClusterId,
        bindings: Bindings,
    ) -> io::Result<Remote> {
        let own = self.signing_key().map_or_else(Bytes::new, |signing_key| {
            let proof = KeyProof {
                certificate: signing_key.certificate.clone(),
                record: self.record_of(&signing_key),
            };
            proof.sign(self.scheme(), bindings.own, &signing_key.key)
        });
        let length = u16::try_from(own.len()).map_err(io::Error::other)?;
        stream
            .write_all(&[&length.to_be_bytes()[..], &own].concat())
            .await?;
        stream.flush().await?;

        let length = stream.read_u16().await?;
        if length > PROOF_BYTES_MAX {
            return Err(io::Error::other("the proof of its signing key is too large"));
        }
        let mut bytes = vec![0; length.into()];
        stream.read_exact(&mut bytes).await?;
        let proof = (length > 0).then(|| KeyProof::verify(self.scheme(), cluster, bindings.remote, &bytes));
        let proof = proof.transpose().map_err(io::Error::other)?;
        Ok(Remote { cluster, proof })
    }
}
