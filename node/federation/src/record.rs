//! Host records and cluster records, which the directory stores.

use std::cmp::Reverse;
use std::ops::Deref;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::signature::sha256;
use crate::{Address, ClusterId, Error, Network, Signer};

/// The maximum size of a signed record.
pub const MAX_RECORD_BYTES: usize = 1 << 10;

/// Returns the version of a changed record. `now_ms` is in Unix milliseconds.
#[must_use]
pub fn next_version(previous: u64, now_ms: u64) -> u64 {
    previous.saturating_add(1).max(now_ms)
}

/// A versioned value that is signed by the key that it describes.
pub trait Record: Serialize + DeserializeOwned {
    /// Keeps the signatures of different record types apart.
    const PURPOSE: &'static str;

    /// Returns the public key that signs it.
    fn key(&self) -> &[u8; 32];

    /// Returns its version.
    fn version(&self) -> u64;

    /// Returns the rule of its format that it breaks, if any.
    fn fault(&self) -> Option<&'static str>;

    /// Returns the signed record, for [`Signed::verify`].
    fn sign(&self, network: Network<'_>, signer: &dyn Signer) -> Bytes {
        network.sign(Self::PURPOSE, self, signer)
    }
}

/// The clusters that may act for an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    pub address: Address,
    /// See [`next_version`].
    pub version: u64,
    /// One or two clusters.
    pub hosts: Vec<ClusterId>,
}

impl Record for HostRecord {
    const PURPOSE: &'static str = "hosts";

    fn key(&self) -> &[u8; 32] {
        &self.address.0
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn fault(&self) -> Option<&'static str> {
        match self.hosts.as_slice() {
            [_] => None,
            [first, second] if first != second => None,
            _ => Some("expected one or two different hosts"),
        }
    }
}

/// How to reach a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub cluster: ClusterId,
    /// See [`next_version`].
    pub version: u64,
    /// The host and port for other clusters' events. Untrusted: check it before dialling.
    pub border: String,
    /// The host and port of its directory node. Untrusted.
    pub directory: String,
    /// The URL for its users' clients. Untrusted.
    pub client_url: String,
    /// The protocol versions that it supports.
    pub protocols: Vec<u16>,
}

impl Record for ClusterRecord {
    const PURPOSE: &'static str = "cluster";

    fn key(&self) -> &[u8; 32] {
        &self.cluster.0
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn fault(&self) -> Option<&'static str> {
        let is_incomplete = self.border.is_empty() || self.protocols.is_empty();
        is_incomplete.then_some("expected a border address and a protocol version")
    }
}

/// A verified record with its signed bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signed<R> {
    record: R,
    digest: [u8; 32],
    bytes: Bytes,
}

impl<R: Record> Signed<R> {
    /// Decodes a record and checks its size, format and signature.
    ///
    /// # Errors
    /// If any of them is invalid.
    pub fn verify(network: Network<'_>, bytes: &[u8]) -> Result<Self, Error> {
        Self::verify_if(network, bytes, true)
    }

    pub(crate) fn verify_if(
        network: Network<'_>,
        bytes: &[u8],
        checks_signature: bool,
    ) -> Result<Self, Error> {
        if bytes.len() > MAX_RECORD_BYTES {
            return Err(Error::TooLarge(MAX_RECORD_BYTES));
        }
        let document = network.parse::<R>(R::PURPOSE, bytes)?;
        if let Some(fault) = document.value.fault() {
            return Err(Error::Record(fault));
        }
        if checks_signature && !network.is_signed_by(&document, document.value.key()) {
            return Err(Error::Signature);
        }
        Ok(Self {
            record: document.value,
            digest: sha256(&[bytes]),
            bytes: Bytes::copy_from_slice(bytes),
        })
    }

    /// Returns whether it replaces the stored record of the same key: the higher version wins, then the lower
    /// SHA-256 of the signed bytes, as in the directory.
    #[must_use]
    pub fn supersedes(&self, stored: Option<&Self>) -> bool {
        let rank = |one: &Self| (one.version(), Reverse(one.digest));
        stored.is_none_or(|stored| self.key() == stored.key() && rank(self) > rank(stored))
    }

    /// Returns the input of [`Self::from_stored`]: the digest and the signed bytes.
    #[must_use]
    pub fn to_stored(&self) -> Vec<u8> {
        [self.digest.as_slice(), &self.bytes].concat()
    }

    /// Decodes a record that this cluster has verified before. It does not check the signature.
    ///
    /// # Errors
    /// If the input is not the result of [`Self::to_stored`].
    pub fn from_stored(stored: &[u8]) -> Result<Self, Error> {
        let (digest, bytes) = stored.split_first_chunk::<32>().ok_or(Error::Encoding)?;
        let (_signature, payload) = bytes.split_first_chunk::<64>().ok_or(Error::Encoding)?;
        Ok(Self {
            record: crate::signature::decode(payload)?,
            digest: *digest,
            bytes: Bytes::copy_from_slice(bytes),
        })
    }

    /// Returns the signed bytes.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl<R> Deref for Signed<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.record
    }
}
