//! The state that a client keeps for the node: a sign-on in progress, and the hint for its logout.
//!
//! Both are encrypted under a key that all nodes and data centres share, so beginning a sign-on stores
//! nothing.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tim_core::device::credential::AccessVersion;
use tim_core::device::sign_on::Key;
use tim_core::id::AccountId;
use tim_node_runtime::random;

/// How long the user has for the provider's login page.
pub(super) const LIFETIME_MS: i64 = 15 * 60_000;
/// The context under which a [`Flow`] is encrypted. That of a logout hint is its credential.
pub(super) const CONTEXT: &str = "flow";
const SALT_BYTES: usize = 24;

/// A sign-on between its beginning and the provider's redirect.
#[derive(Serialize, Deserialize)]
pub(super) struct Flow {
    pub(super) provider: Key,
    pub(super) redirect_url: String,
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: String,
    pub(super) begun_ms: i64,
    /// Whether the provider was asked to authenticate the user again.
    pub(super) is_fresh: bool,
    /// Whether the provider was asked to show no page.
    pub(super) is_silent: bool,
    /// The account to link, with its version when the user proved it.
    pub(super) link: Option<(AccountId, AccessVersion)>,
}

/// Returns 43 random characters, the shortest code verifier of PKCE.
pub(super) fn random_text() -> String {
    URL_SAFE_NO_PAD.encode(random::bytes::<32>())
}

#[derive(Debug)]
pub(super) struct Secrets {
    encryption: hmac::Key,
    names: hmac::Key,
}

impl Secrets {
    pub(super) fn new(shared: &hmac::Key) -> Self {
        let derive =
            |label: &str| hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(shared, label.as_bytes()).as_ref());
        Self {
            encryption: derive("sign-on state"),
            names: derive("sign-on names"),
        }
    }

    /// Returns the login name of an identity's first, second or later account. Clients cannot compute it, so
    /// they cannot register it.
    pub(super) fn login_name(&self, identity: &Key, generation: u8) -> String {
        let tag = hmac::sign(&self.names, &[&identity[..], &[generation][..]].concat());
        hex::encode(&tag.as_ref()[..16])
    }

    /// Each value has a key of its own, because unauthenticated clients could exhaust the random nonces of
    /// one.
    fn cipher(&self, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
        let key = UnboundKey::new(&AES_256_GCM, hmac::sign(&self.encryption, salt).as_ref()).ok()?;
        Some((
            LessSafeKey::new(key),
            Nonce::assume_unique_for_key([0; NONCE_LEN]),
        ))
    }

    pub(super) fn encrypt(&self, context: &str, value: &impl Serialize) -> Option<String> {
        let salt = random::bytes::<SALT_BYTES>();
        let (key, nonce) = self.cipher(&salt)?;
        let mut bytes = serde_json::to_vec(value).ok()?;
        key.seal_in_place_append_tag(nonce, Aad::from(context.as_bytes()), &mut bytes)
            .ok()?;
        Some(URL_SAFE_NO_PAD.encode([&salt[..], &bytes[..]].concat()))
    }

    pub(super) fn decrypt<T: DeserializeOwned>(&self, context: &str, text: &str) -> Option<T> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (salt, encrypted) = bytes.split_at_mut_checked(SALT_BYTES)?;
        let (key, nonce) = self.cipher(salt)?;
        let plain = key
            .open_in_place(nonce, Aad::from(context.as_bytes()), encrypted)
            .ok()?;
        serde_json::from_slice(plain).ok()
    }
}
