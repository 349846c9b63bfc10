//! The primitives, each bound to a purpose so that no signature or key serves two.

use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use hkdf::Hkdf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2_e2ee::{Digest as _, Sha256};
use vodozemac::olm::{Account, PreKeyMessage, SessionConfig};
use vodozemac::{Ed25519PublicKey, Ed25519Signature};
use zeroize::Zeroizing;

use crate::encoding::{Key, from_json, to_hex, to_json, unpadded};

/// Pickles are stored only inside the vault and the device state, so their passphrase protects nothing.
const PICKLE_PASSPHRASE: &[u8] = b"tim.e2ee.v1";

pub(crate) type Secret = Zeroizing<[u8; 32]>;

/// Returns the label of `purpose`, followed by `bytes`.
pub(crate) fn labelled(purpose: &str, bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new([b"tim.e2ee.v1 ".as_slice(), purpose.as_bytes(), b"\0", bytes].concat())
}

#[expect(
    clippy::expect_used,
    reason = "vodozemac also panics without a source of randomness"
)]
pub(crate) fn fill_random(bytes: &mut [u8]) {
    getrandom::fill(bytes).expect("the system's random number generator");
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    fill_random(&mut bytes);
    bytes
}

pub(crate) fn sha256(bytes: &[u8]) -> Key {
    Key(Sha256::digest(bytes).into())
}

pub(crate) fn fingerprint(master: Key) -> String {
    to_hex(&sha256(&labelled("fingerprint", &master.0)).0[..20], 2, ' ')
}

#[expect(clippy::expect_used, reason = "HKDF-SHA-256 yields up to 8,160 bytes")]
pub(crate) fn derive(key: &[u8; 32], salt: Option<&[u8]>, purpose: &str) -> Secret {
    let mut derived = Zeroizing::new([0; 32]);
    Hkdf::<Sha256>::new(salt, key)
        .expand(&labelled(purpose, &[]), derived.as_mut_slice())
        .expect("32 bytes");
    derived
}

#[expect(clippy::expect_used, reason = "XChaCha20-Poly1305 takes up to 256 GiB")]
pub(crate) fn encrypt(key: &[u8; 32], nonce: &[u8; 24], aad: &[u8], msg: &[u8]) -> Vec<u8> {
    XChaCha20Poly1305::new(key.into())
        .encrypt(nonce.into(), Payload { msg, aad })
        .expect("a small message")
}

pub(crate) fn decrypt(key: &[u8; 32], nonce: &[u8; 24], aad: &[u8], msg: &[u8]) -> Option<Vec<u8>> {
    XChaCha20Poly1305::new(key.into())
        .decrypt(nonce.into(), Payload { msg, aad })
        .ok()
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Signature(#[serde(with = "unpadded")] pub [u8; 64]);

fn verify(key: Key, purpose: &str, bytes: &[u8], signature: &[u8]) -> Option<()> {
    verify_message(key, &labelled(purpose, bytes), signature)
}

/// Verifies a message that already starts with its label.
pub(crate) fn verify_message(key: Key, message: &[u8], signature: &[u8]) -> Option<()> {
    let signature = Ed25519Signature::from_slice(signature).ok()?;
    Ed25519PublicKey::from_slice(&key.0)
        .ok()?
        .verify(message, &signature)
        .ok()
}

/// JSON that is transmitted after its signature.
pub(crate) trait Document: Serialize + DeserializeOwned {
    const PURPOSE: &'static str;

    /// Returns the key that must have signed the document, or `None` if its certificate is invalid.
    fn signing_key(&self) -> Option<Key>;

    fn sign(&self, sign: &dyn Fn(&[u8]) -> Ed25519Signature) -> Vec<u8> {
        let json = to_json(self);
        [
            sign(&labelled(Self::PURPOSE, &json)).to_bytes().as_slice(),
            json.as_slice(),
        ]
        .concat()
    }

    /// Parses and verifies a document. The caller decides whether to trust the master that it names.
    fn open(signed: &[u8]) -> Option<Self> {
        let (signature, json) = signed.split_at_checked(Ed25519Signature::LENGTH)?;
        let document: Self = from_json(json)?;
        verify(document.signing_key()?, Self::PURPOSE, json, signature)?;
        Some(document)
    }
}

/// A device, and the proof that it belongs to a master.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Signer {
    pub master: Key,
    pub device: Key,
    pub certificate: Signature,
}

impl Signer {
    pub(crate) fn certified_key(&self) -> Option<Key> {
        verify(self.master, "device", &self.device.0, &self.certificate.0).map(|()| self.device)
    }
}

/// The public keys that a box is encrypted to.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Address {
    pub identity: Key,
    pub fallback: Key,
}

/// An Olm account with one fallback key: a device or a reader.
pub(crate) struct Olm(Account);

impl Olm {
    pub(crate) fn new() -> Self {
        let mut account = Account::new();
        account.generate_fallback_key();
        Self(account)
    }

    /// Returns an account that only makes one box.
    pub(crate) fn ephemeral() -> Self {
        Self(Account::new())
    }

    pub(crate) fn from_pickle(pickle: &str) -> Option<Self> {
        Account::from_libolm_pickle(pickle, PICKLE_PASSPHRASE)
            .ok()
            .map(Self)
    }

    #[expect(clippy::expect_used, reason = "encoding fails only for more than 2^32 keys")]
    pub(crate) fn pickle(&self) -> String {
        self.0
            .to_libolm_pickle(PICKLE_PASSPHRASE)
            .expect("an account with one key")
    }

    pub(crate) fn signing_key(&self) -> Key {
        Key(*self.0.ed25519_key().as_bytes())
    }

    /// The fallback key is never marked as published, because vodozemac would stop returning it.
    pub(crate) fn address(&self) -> Address {
        let fallback = self
            .0
            .fallback_key()
            .into_values()
            .next()
            .map(|key| Key(key.to_bytes()));
        Address {
            identity: Key(self.0.curve25519_key().to_bytes()),
            fallback: fallback.unwrap_or_default(),
        }
    }

    pub(crate) fn sign(&self, document: &impl Document) -> Vec<u8> {
        document.sign(&|bytes| self.0.sign(bytes))
    }

    /// Encrypts `bytes` to `address`. Returns `None` if the address has a low-order point.
    pub(crate) fn make_box(&self, address: Address, bytes: &[u8]) -> Option<Vec<u8>> {
        let identity = address.identity.0.into();
        let fallback = address.fallback.0.into();
        let mut session = self
            .0
            .create_outbound_session(SessionConfig::version_1(), identity, fallback)
            .ok()?;
        Some(session.encrypt(bytes).ok()?.to_parts().1)
    }

    pub(crate) fn open_box(&mut self, boxed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let message = PreKeyMessage::from_bytes(boxed).ok()?;
        let opened =
            self.0
                .create_inbound_session(SessionConfig::version_1(), message.identity_key(), &message);
        Some(Zeroizing::new(opened.ok()?.plaintext))
    }
}

/// Returns the fallback key that a box is encrypted to.
pub(crate) fn box_recipient(boxed: &[u8]) -> Option<Key> {
    Some(Key(PreKeyMessage::from_bytes(boxed)
        .ok()?
        .one_time_key()
        .to_bytes()))
}
