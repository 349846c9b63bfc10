//! Encrypts a call's session descriptions and candidates with keys that exist only during that call.
//!
//! They hold IP addresses and are stored like any message, so this applies also in a plain conversation.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{ECDH_P256, PrivateKey, UnparsedPublicKey, agree};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

/// Returns a private key, and its uncompressed point in base64.
pub(super) fn generate() -> Option<(PrivateKey, String)> {
    let private = PrivateKey::generate(&ECDH_P256).ok()?;
    let public = private.compute_public_key().ok()?;
    let point: &[u8] = public.as_ref();
    Some((private, BASE64_STANDARD.encode(point)))
}

pub(super) struct Cipher(LessSafeKey);

impl Cipher {
    /// Returns nothing if the peer's key is invalid.
    pub(super) fn derive(private: &PrivateKey, peer_key: &str, id: &str) -> Option<Self> {
        let peer = UnparsedPublicKey::new(&ECDH_P256, BASE64_STANDARD.decode(peer_key).ok()?);
        let extract = |shared: &[u8]| Ok(Salt::new(HKDF_SHA256, &[]).extract(shared));
        let secret = agree(private, peer, (), extract).ok()?;
        let info = format!("timcluster.call {id}");
        let mut key = [0; 32];
        secret
            .expand(&[info.as_bytes()], HKDF_SHA256)
            .ok()?
            .fill(&mut key)
            .ok()?;
        Some(Self(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).ok()?)))
    }

    pub(super) fn encrypt(&self, from_caller: bool, number: u32, mut bytes: Vec<u8>) -> Option<String> {
        let nonce = nonce(from_caller, number);
        self.0
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes)
            .ok()?;
        Some(BASE64_STANDARD.encode(bytes))
    }

    pub(super) fn decrypt(&self, from_caller: bool, number: u32, data: &str) -> Option<Vec<u8>> {
        let mut bytes = BASE64_STANDARD.decode(data).ok()?;
        let nonce = nonce(from_caller, number);
        let plain = self.0.open_in_place(nonce, Aad::empty(), &mut bytes).ok()?;
        Some(plain.to_vec())
    }
}

fn nonce(from_caller: bool, number: u32) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[0] = u8::from(!from_caller);
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}
