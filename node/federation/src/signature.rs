//! Signed documents: a 64-byte signature, a format byte and the value in postcard.
//!
//! The signature is over a digest that includes the document's purpose and the network's name. Neither is
//! transmitted.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use vodozemac::{Ed25519PublicKey, Ed25519SecretKey, Ed25519Signature};

use crate::Error;

const FORMAT: u8 = 1;
/// Keeps a master key's signatures apart from those that it makes for end-to-end encryption.
const LABEL: &[u8] = b"tim.federation.v1\0";

/// A secret key.
pub trait Signer {
    /// Returns the public key.
    fn public_key(&self) -> [u8; 32];
    /// Signs a message.
    fn sign(&self, message: &[u8]) -> [u8; 64];
}

/// A signature scheme. The simulator replaces [`Ed25519`] with a faster one.
pub trait Verifier {
    /// Returns whether the owner of `key` has signed `message`.
    fn verify(&self, key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool;
}

/// Strict Ed25519 verification, which refuses weak keys.
#[derive(Debug, Clone, Copy)]
pub struct Ed25519;

impl Verifier for Ed25519 {
    fn verify(&self, key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
        let key = Ed25519PublicKey::from_slice(key);
        let signature = Ed25519Signature::from_slice(signature);
        matches!((key, signature), (Ok(key), Ok(signature)) if key.verify(message, &signature).is_ok())
    }
}

/// An Ed25519 secret key.
pub struct Ed25519Key(Ed25519SecretKey);

impl Ed25519Key {
    /// Derives the key from its secret seed.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self(Ed25519SecretKey::from_slice(seed))
    }
}

impl Signer for Ed25519Key {
    fn public_key(&self) -> [u8; 32] {
        *self.0.public_key().as_bytes()
    }

    fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.0.sign(message).to_bytes()
    }
}

/// A network of clusters. A signature is valid in one network only.
#[derive(Clone, Copy)]
pub struct Network<'a> {
    /// The configured name.
    pub name: &'a str,
    /// The signature scheme.
    pub verifier: &'a dyn Verifier,
}

/// A decoded document whose signature has not been checked.
pub(crate) struct Unverified<T> {
    pub(crate) value: T,
    pub(crate) digest: [u8; 32],
    signature: [u8; 64],
}

impl Network<'_> {
    pub(crate) fn sign(&self, purpose: &str, value: &impl Serialize, signer: &dyn Signer) -> Bytes {
        let payload = encode(value);
        let signature = signer.sign(&[LABEL, &self.digest(purpose, &payload)].concat());
        [signature.as_slice(), &payload].concat().into()
    }

    pub(crate) fn parse<T: DeserializeOwned>(
        &self,
        purpose: &str,
        bytes: &[u8],
    ) -> Result<Unverified<T>, Error> {
        let (signature, payload) = bytes.split_first_chunk().ok_or(Error::Encoding)?;
        Ok(Unverified {
            value: decode(payload)?,
            digest: self.digest(purpose, payload),
            signature: *signature,
        })
    }

    pub(crate) fn is_signed_by<T>(&self, document: &Unverified<T>, key: &[u8; 32]) -> bool {
        let message = [LABEL, &document.digest].concat();
        self.verifier.verify(key, &message, &document.signature)
    }

    fn digest(&self, purpose: &str, payload: &[u8]) -> [u8; 32] {
        sha256(&[
            purpose.as_bytes(),
            b"\0",
            &sha256(&[self.name.as_bytes()]),
            payload,
        ])
    }
}

pub(crate) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    parts
        .iter()
        .fold(Sha256::new(), Sha256::chain_update)
        .finalize()
        .into()
}

pub(crate) fn first_half(digest: [u8; 32]) -> [u8; 16] {
    std::array::from_fn(|index| digest[index])
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    // These types always serialise; an empty result would be refused by `decode`.
    postcard::to_extend(value, vec![FORMAT]).unwrap_or_default()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    match bytes.strip_prefix(&[FORMAT]).map(postcard::take_from_bytes) {
        Some(Ok((value, []))) => Ok(value),
        _ => Err(Error::Encoding),
    }
}
