//! The recovery key, and the keys that derive from it.

use std::fmt;
use std::str::FromStr;

use vodozemac::Ed25519SecretKey;
use zeroize::Zeroizing;

use crate::Error;
use crate::address::address_of;
use crate::crypto::{self, Document, Secret, Signature, labelled};
use crate::encoding::{Key, from_hex, to_hex};

const CHECKSUM_BYTES: usize = 4;

/// The secret from which an account's identity derives. `Display` and `FromStr` use the text that users keep.
#[derive(Clone)]
pub struct RecoveryKey(Secret);

impl RecoveryKey {
    /// Returns a random key. Save it before creating an identity with it.
    #[must_use]
    pub fn generate() -> Self {
        Self(Zeroizing::new(crypto::random()))
    }

    /// Returns the fingerprint of this key's identity.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        crypto::fingerprint(self.master())
    }

    /// Returns this key's address in a [network](crate::network) of clusters.
    #[must_use]
    pub fn address(&self) -> String {
        address_of(self.master())
    }

    fn master_secret(&self) -> Ed25519SecretKey {
        Ed25519SecretKey::from_slice(&crypto::derive(&self.0, None, "master"))
    }

    pub(crate) fn master(&self) -> Key {
        Key(*self.master_secret().public_key().as_bytes())
    }

    pub(crate) fn sign(&self, document: &impl Document) -> Vec<u8> {
        document.sign(&|bytes| self.master_secret().sign(bytes))
    }

    pub(crate) fn certify(&self, device: Key) -> Signature {
        self.sign_message(&labelled("device", &device.0))
    }

    /// Signs a message that already starts with its label.
    pub(crate) fn sign_message(&self, message: &[u8]) -> Signature {
        Signature(self.master_secret().sign(message).to_bytes())
    }

    pub(crate) fn vault_key(&self, salt: Key) -> Secret {
        crypto::derive(&self.0, Some(salt.0.as_slice()), "vault")
    }

    fn with_checksum(&self) -> Zeroizing<Vec<u8>> {
        let hash = crypto::sha256(&labelled("recovery", self.0.as_slice()));
        Zeroizing::new([self.0.as_slice(), &hash.0[..CHECKSUM_BYTES]].concat())
    }
}

impl fmt::Display for RecoveryKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&Zeroizing::new(to_hex(&self.with_checksum(), 4, '-')))
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("RecoveryKey(..)")
    }
}

impl FromStr for RecoveryKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let bytes = Zeroizing::new(from_hex(text).ok_or(Error::MalformedRecoveryKey)?);
        let key = Self(Zeroizing::new(
            *bytes.first_chunk::<32>().ok_or(Error::MalformedRecoveryKey)?,
        ));
        if *key.with_checksum() == *bytes {
            Ok(key)
        } else {
            Err(Error::MalformedRecoveryKey)
        }
    }
}
