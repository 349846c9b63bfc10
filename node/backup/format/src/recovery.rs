//! The recovery key: an X25519 key pair whose private half stays outside the cluster. A backup encrypts the
//! cluster's keys to the public half.
//!
//! A manifest has only a fingerprint of the public key, so access to the bucket is not enough to forge a
//! backup that the private key opens.

use crate::{Cipher, Error, sha256};
use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use serde::{Deserialize, Serialize};
use std::fmt;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

const PRIVATE_PREFIX: &str = "tim-recovery-private-";
const PUBLIC_PREFIX: &str = "tim-recovery-public-";
const LABEL: &[u8] = b"tim recovery v1";
const FINGERPRINT_DIGITS: usize = 16;
const UNUSABLE: Error = Error::Damaged("its encrypted keys are malformed");

/// The contents of a cluster's key files.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct KeyFiles {
    /// `storage.key`.
    pub storage: String,
    /// `cluster.key`, if the cluster federates.
    pub federation: Option<String>,
}

/// The [`KeyFiles`] in a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptedKeys {
    /// The [fingerprint](RecoveryPublicKey::fingerprint) of the recovery key.
    pub fingerprint: String,
    /// The public half of a key pair that is used once, in hexadecimal.
    pub ephemeral_key: String,
    /// A segment with the files as JSON, in hexadecimal.
    pub ciphertext: String,
}

/// The half that a cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoveryPublicKey([u8; 32]);

/// The half that the administrator keeps.
pub struct RecoveryKey(Zeroizing<[u8; 32]>);

fn parse_hex(text: &str) -> Option<Zeroizing<[u8; 32]>> {
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text, bytes.as_mut_slice()).ok()?;
    Some(bytes)
}

impl fmt::Display for RecoveryPublicKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{PUBLIC_PREFIX}{}", hex::encode(self.0))
    }
}

impl RecoveryPublicKey {
    /// Reverses `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self(*parse_hex(text.trim().strip_prefix(PUBLIC_PREFIX)?)?))
    }

    /// Identifies the key without revealing it.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        sha256(&self.0)[..FINGERPRINT_DIGITS].to_owned()
    }

    /// Encrypts the keys for the backup with this ID. `random` must be secret, and is used once.
    ///
    /// # Errors
    /// This is not a usable X25519 key.
    pub fn encrypt(&self, files: &KeyFiles, backup: &str, random: [u8; 32]) -> Result<EncryptedKeys, Error> {
        let ephemeral = RecoveryKey::new(random);
        let public = ephemeral.public_key()?;
        let cipher = ephemeral.cipher(self, [&public, self], backup)?;
        let plain = serde_json::to_vec(files).map_err(|_| UNUSABLE)?;
        Ok(EncryptedKeys {
            fingerprint: self.fingerprint(),
            ephemeral_key: hex::encode(public.0),
            ciphertext: hex::encode(cipher.encrypt("", 0, plain)?),
        })
    }
}

impl RecoveryKey {
    /// Makes a key from random bytes.
    #[must_use]
    pub fn new(random: [u8; 32]) -> Self {
        Self(Zeroizing::new(random))
    }

    /// Reverses [`Self::to_text`].
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        parse_hex(text.trim().strip_prefix(PRIVATE_PREFIX)?).map(Self)
    }

    /// Returns the contents of the key's file.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{PRIVATE_PREFIX}{}\n", hex::encode(self.0.as_slice())))
    }

    /// # Errors
    /// None in practice: any 32 bytes are a private key.
    pub fn public_key(&self) -> Result<RecoveryPublicKey, Error> {
        let public = self.private_key()?.compute_public_key().map_err(|_| UNUSABLE)?;
        let bytes: &[u8] = public.as_ref();
        bytes.try_into().map(RecoveryPublicKey).map_err(|_| UNUSABLE)
    }

    /// Reverses [`RecoveryPublicKey::encrypt`].
    ///
    /// # Errors
    /// The keys were modified, or belong to another recovery key or backup.
    pub fn decrypt(&self, keys: &EncryptedKeys, backup: &str) -> Result<KeyFiles, Error> {
        let ephemeral = RecoveryPublicKey(*parse_hex(&keys.ephemeral_key).ok_or(UNUSABLE)?);
        let cipher = self.cipher(&ephemeral, [&ephemeral, &self.public_key()?], backup)?;
        let segment = hex::decode(&keys.ciphertext).map_err(|_| UNUSABLE)?;
        let plain = Zeroizing::new(cipher.decrypt(0, segment)?);
        serde_json::from_slice(&plain).map_err(|_| UNUSABLE)
    }

    fn private_key(&self) -> Result<PrivateKey, Error> {
        PrivateKey::from_private_key(&X25519, self.0.as_slice()).map_err(|_| UNUSABLE)
    }

    /// Derives the key that this one shares with `peer`, and binds it to both public keys and the backup.
    fn cipher(
        &self,
        peer: &RecoveryPublicKey,
        [ephemeral, recipient]: [&RecoveryPublicKey; 2],
        backup: &str,
    ) -> Result<Cipher, Error> {
        let peer = UnparsedPublicKey::new(&X25519, peer.0);
        agree(&self.private_key()?, peer, UNUSABLE, |shared| {
            let info: [&[u8]; 4] = [LABEL, &ephemeral.0, &recipient.0, backup.as_bytes()];
            let mut key = Zeroizing::new([0; 32]);
            let secret = Salt::new(HKDF_SHA256, &[]).extract(shared);
            let material = secret.expand(&info, HKDF_SHA256).map_err(|_| UNUSABLE)?;
            material.fill(key.as_mut_slice()).map_err(|_| UNUSABLE)?;
            Cipher::new(&key)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_decrypt_only_unchanged_with_their_recovery_key_and_backup() {
        let key = RecoveryKey::parse(&RecoveryKey::new([1; 32]).to_text()).unwrap();
        let public = RecoveryPublicKey::parse(&key.public_key().unwrap().to_string()).unwrap();
        assert!(RecoveryKey::parse(&public.to_string()).is_none());
        assert!(RecoveryPublicKey::parse(&key.to_text()).is_none());
        let files = KeyFiles {
            storage: "first\nsecond\n".to_owned(),
            federation: Some("identity\n".to_owned()),
        };
        let encrypted = public.encrypt(&files, "a", [2; 32]).unwrap();
        let decrypted = key.decrypt(&encrypted, "a").unwrap();
        assert_eq!(decrypted.storage, files.storage);
        assert_eq!(decrypted.federation, files.federation);

        assert!(key.decrypt(&encrypted, "b").is_err());
        assert!(RecoveryKey::new([3; 32]).decrypt(&encrypted, "a").is_err());
        let mixed = EncryptedKeys {
            ephemeral_key: public.encrypt(&files, "a", [4; 32]).unwrap().ephemeral_key,
            ..encrypted
        };
        assert!(key.decrypt(&mixed, "a").is_err());
        // Everyone would know the shared secret of this point.
        assert!(RecoveryPublicKey([0; 32]).encrypt(&files, "a", [2; 32]).is_err());
    }
}
