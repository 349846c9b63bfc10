//! Rotation of a cluster's key.
//!
//! A cluster's ID stays its first key, the *identity key*. An offline *root key* certifies a *signing key*,
//! which the cluster then proves on every link. A peer pins the first root key that it sees, and accepts only
//! that key's newest certificate.

mod file;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Address, ClusterId, ClusterRecord, Error, HostRecord, Network, Record as _, Signed, Signer};

pub use file::{KeyFile, KeyFileError};

const PROOF_PURPOSE: &str = "link";

/// A root key's statement that a signing key acts for a cluster.
///
/// It has the format of a host record, with the root key as the address, and the cluster ID and the signing
/// key as the hosts. The directory's peers therefore store it whatever their version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyCertificate {
    record: Signed<HostRecord>,
    key: ClusterId,
}

/// Why a link is refused although its peer has the cluster's identity key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyRefusal {
    /// It has proved no signing key, or a replaced one.
    #[error("its key has been replaced")]
    Replaced,
    /// Its certificate is not from the pinned root key.
    #[error("its root key is {presented}, but {pinned} is pinned")]
    OtherRoot {
        /// The root key of its certificate.
        presented: ClusterId,
        /// The expected one.
        pinned: ClusterId,
    },
}

impl KeyCertificate {
    /// Signs a certificate.
    ///
    /// # Errors
    /// If the signing key is the identity key.
    pub fn issue(
        network: Network<'_>,
        root: &dyn Signer,
        (cluster, key): (ClusterId, ClusterId),
        version: u64,
    ) -> Result<Self, Error> {
        let record = HostRecord {
            address: Address(root.public_key()),
            version,
            hosts: vec![cluster, key],
        };
        Self::verify(network, cluster, &record.sign(network, root))
    }

    /// Decodes a certificate of `cluster` and checks its signature. Any key can sign one: see
    /// [`Self::newest`].
    ///
    /// # Errors
    /// If it is invalid or belongs to another cluster.
    pub fn verify(network: Network<'_>, cluster: ClusterId, bytes: &[u8]) -> Result<Self, Error> {
        Self::of(cluster, Signed::verify(network, bytes)?)
    }

    /// Reads a verified record as a certificate of `cluster`.
    ///
    /// # Errors
    /// If it is not a certificate of that cluster.
    pub fn of(cluster: ClusterId, record: Signed<HostRecord>) -> Result<Self, Error> {
        match record.hosts[..] {
            [first, key] if first == cluster => Ok(Self { record, key }),
            _ => Err(Error::Record("expected the cluster ID and a signing key")),
        }
    }

    /// Returns it as the directory and the database store it.
    #[must_use]
    pub fn record(&self) -> &Signed<HostRecord> {
        &self.record
    }

    /// Returns the public root key.
    #[must_use]
    pub fn root(&self) -> ClusterId {
        ClusterId(self.record.address.0)
    }

    /// Returns the public signing key.
    #[must_use]
    pub fn key(&self) -> ClusterId {
        self.key
    }

    /// Returns the certificate that counts among a cluster's, which are in the order in which they were
    /// learnt.
    ///
    /// The root key is the `configured` one, or else that of the first certificate. The caller must have
    /// received that one from a holder of the identity key.
    pub fn newest<'a>(
        learnt: impl IntoIterator<Item = Option<&'a Self>>,
        configured: Option<ClusterId>,
    ) -> Option<Self> {
        let mut newest: Option<&Self> = None;
        for certificate in learnt.into_iter().flatten() {
            // `supersedes` is false for another root key.
            if configured.is_none_or(|root| root == certificate.root())
                && certificate.record.supersedes(newest.map(Self::record))
            {
                newest = Some(certificate);
            }
        }
        newest.cloned()
    }

    /// Decides whether a peer that has proved the signing key of `presented` acts for its cluster.
    ///
    /// # Errors
    /// If it is not the result of [`Self::newest`], or is missing although a root key is configured.
    pub fn admit(
        presented: Option<&Self>,
        newest: Option<&Self>,
        configured: Option<ClusterId>,
    ) -> Result<(), KeyRefusal> {
        match (presented.map(Self::root), configured.or(newest.map(Self::root))) {
            (None, None) => Ok(()),
            (Some(presented), Some(pinned)) if presented != pinned => {
                Err(KeyRefusal::OtherRoot { presented, pinned })
            }
            (Some(_), _) if presented == newest => Ok(()),
            _ => Err(KeyRefusal::Replaced),
        }
    }

    /// Returns the key that signs a cluster's record: its signing key once it has one.
    #[must_use]
    pub fn signer(cluster: ClusterId, newest: Option<&Self>) -> ClusterId {
        newest.map_or(cluster, Self::key)
    }
}

impl Signed<ClusterRecord> {
    /// Returns whether it replaces the stored record of a cluster with this [signer](KeyCertificate::signer).
    /// The version of an earlier key's record does not count, because a thief may have signed the highest
    /// one.
    #[must_use]
    pub fn replaces(&self, stored: Option<&Self>, signer: ClusterId) -> bool {
        self.cluster == signer && self.supersedes(stored.filter(|stored| stored.cluster == signer))
    }
}

/// The document that a signing key signs on each connection.
#[derive(Serialize, Deserialize)]
struct Proof {
    binding: [u8; 32],
    certificate: Bytes,
    record: Bytes,
}

/// A signing key whose possession a peer has proved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyProof {
    /// The key's certificate.
    pub certificate: KeyCertificate,
    /// The cluster record that the key has signed, not yet verified. Empty if the cluster has none yet.
    pub record: Bytes,
}

impl KeyProof {
    /// Signs the proof for one side of one connection, which `binding` identifies.
    #[must_use]
    pub fn sign(&self, network: Network<'_>, binding: [u8; 32], key: &dyn Signer) -> Bytes {
        let proof = Proof {
            binding,
            certificate: self.certificate.record.bytes().clone(),
            record: self.record.clone(),
        };
        network.sign(PROOF_PURPOSE, &proof, key)
    }

    /// Checks the proof of a peer that has authenticated with the identity key of `cluster`.
    ///
    /// # Errors
    /// If it is invalid, or was made for another connection or cluster.
    pub fn verify(
        network: Network<'_>,
        cluster: ClusterId,
        binding: [u8; 32],
        bytes: &[u8],
    ) -> Result<Self, Error> {
        let proof = network.parse::<Proof>(PROOF_PURPOSE, bytes)?;
        let certificate = KeyCertificate::verify(network, cluster, &proof.value.certificate)?;
        if proof.value.binding != binding || !network.is_signed_by(&proof, &certificate.key.0) {
            return Err(Error::Signature);
        }
        let record = proof.value.record;
        Ok(Self { certificate, record })
    }
}
