//! The cache of an issuer's keys, and the rules for refreshing it. It does no I/O.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::DecodingKey;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, PublicKeyUse};
use serde::Deserialize;
use std::fmt;
use std::sync::Arc;
use tim_config::JsonWebTokens;
use tim_core::time::Moment;

/// Maximum keys in a key set.
const KEYS_MAX: usize = 100;
/// Minimum interval between fetches, whichever key IDs tokens name.
const READ_INTERVAL_MS: u64 = 10_000;
/// Minimum interval after a failed fetch.
const RETRY_INTERVAL_MS: u64 = 1_000;

/// A JWK set. Its keys are parsed one by one, because unsupported keys must be ignored (RFC 7517, section 5).
#[derive(Deserialize)]
pub(super) struct KeySet {
    keys: Vec<serde_json::Value>,
}

pub(super) struct Key {
    pub(super) id: Option<String>,
    /// The only algorithm that the key may be used with, if the JWK names one.
    pub(super) algorithm: Option<String>,
    pub(super) key: DecodingKey,
}

/// The keys from one fetch.
pub(super) struct Known {
    pub(super) keys: Vec<Key>,
}

/// Prints no key, because an HMAC key is a secret.
impl fmt::Debug for Known {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} keys", self.keys.len())
    }
}

impl Known {
    /// Wraps a shared HMAC secret.
    pub(super) fn secret(secret: &[u8]) -> Self {
        Self {
            keys: vec![Key {
                id: None,
                algorithm: None,
                key: DecodingKey::from_secret(secret),
            }],
        }
    }

    /// Returns a set's public verification keys, or `None` if it has none or exceeds [`KEYS_MAX`].
    pub(super) fn published(set: &KeySet) -> Option<Self> {
        let keys: Vec<Key> = set.keys.iter().filter_map(public).collect();
        (!keys.is_empty() && set.keys.len() <= KEYS_MAX).then_some(Self { keys })
    }

    fn has(&self, id: &str) -> bool {
        // A key without an ID, such as a shared secret, matches any `kid`.
        self.keys
            .iter()
            .any(|key| key.id.as_deref().is_none_or(|own| own == id))
    }
}

fn public(jwk: &serde_json::Value) -> Option<Key> {
    let jwk = Jwk::deserialize(jwk).ok()?;
    let verifies = matches!(jwk.common.public_key_use, None | Some(PublicKeyUse::Signature));
    // A symmetric key in a published set is not secret.
    let symmetric = matches!(jwk.algorithm, AlgorithmParameters::OctetKey(_));
    if !verifies || symmetric {
        return None;
    }
    let key = match &jwk.algorithm {
        AlgorithmParameters::RSA(rsa) => {
            DecodingKey::from_rsa_raw_components(&integer(&rsa.n)?, &integer(&rsa.e)?)
        }
        _ => DecodingKey::from_jwk(&jwk).ok()?,
    };
    Some(Key {
        id: jwk.common.key_id.clone(),
        algorithm: jwk.common.key_algorithm.map(|algorithm| algorithm.to_string()),
        key,
    })
}

/// Decodes an RSA parameter. Some issuers add base64 padding or a leading zero byte (RFC 7518, section
/// 6.3.1.1).
fn integer(text: &str) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Whether the keys must be fetched.
#[derive(Debug)]
pub(super) enum Need {
    /// No fetch is due or allowed; use these keys.
    Nothing(Arc<Known>),
    /// A refresh is due; these keys remain usable meanwhile.
    Soon(Arc<Known>),
    /// The token cannot be verified without a fetch.
    Now,
    /// There are no usable keys, and the last fetch was too recent to retry.
    Unavailable,
}

/// The cached keys and the time of their fetch.
#[derive(Debug)]
pub(super) struct Store {
    known: Option<(Arc<Known>, Moment)>,
    /// The earliest time of the next fetch.
    again_at: Option<Moment>,
    refresh_ms: u64,
    age_max_ms: u64,
}

impl Store {
    pub(super) fn new(config: &JsonWebTokens) -> Self {
        Self {
            known: None,
            again_at: None,
            refresh_ms: config.refresh_seconds * 1_000,
            age_max_ms: config.keys_max_age_seconds * 1_000,
        }
    }

    /// Returns the keys unless they have exceeded their maximum age.
    pub(super) fn usable(&self, now: Moment) -> Option<Arc<Known>> {
        let (keys, read) = self.known.as_ref()?;
        (now.since_ms(*read) < self.age_max_ms).then(|| Arc::clone(keys))
    }

    /// Decides whether a token with this key ID requires a fetch.
    pub(super) fn need(&self, key_id: Option<&str>, now: Moment) -> Need {
        let may_read = self.again_at.is_none_or(|at| at <= now);
        let keys = match self.usable(now) {
            Some(keys) => keys,
            None if may_read => return Need::Now,
            None => return Need::Unavailable,
        };
        let fresh = self
            .known
            .as_ref()
            .is_some_and(|(_, read)| now.since_ms(*read) < self.refresh_ms);
        let has = key_id.is_none_or(|id| keys.has(id));
        match (has, fresh || !may_read) {
            (true, true) => Need::Nothing(keys),
            (true, false) => Need::Soon(keys),
            // Clients can invent key IDs, so an unknown one does not always cause a fetch.
            (false, _) if !may_read => Need::Nothing(keys),
            (false, _) => Need::Now,
        }
    }

    pub(super) fn read(&mut self, keys: Known, now: Moment) {
        self.known = Some((Arc::new(keys), now));
        self.again_at = Some(now.plus_ms(READ_INTERVAL_MS));
    }

    pub(super) fn clear(&mut self) {
        self.known = None;
    }

    pub(super) fn failed(&mut self, now: Moment) {
        self.again_at = Some(now.plus_ms(RETRY_INTERVAL_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> Store {
        Store::new(&JsonWebTokens::default())
    }

    fn named(id: &str) -> Known {
        let mut known = Known::secret(b"secret");
        known.keys[0].id = Some(id.to_owned());
        known
    }

    #[test]
    fn keys_are_fetched_when_due_or_unknown_within_the_rate_limit() {
        let mut store = store();
        let begin = Moment(1_000_000);
        assert!(matches!(store.need(Some("a"), begin), Need::Now));
        store.read(named("a"), begin);
        assert!(matches!(store.need(Some("a"), begin), Need::Nothing(_)));
        assert!(
            matches!(store.need(Some("b"), begin), Need::Nothing(_)),
            "read a moment ago"
        );
        let later = begin.plus_ms(READ_INTERVAL_MS);
        assert!(matches!(store.need(Some("b"), later), Need::Now));
        assert!(matches!(store.need(None, later), Need::Nothing(_)));
        let due = begin.plus_ms(600_000);
        assert!(matches!(store.need(Some("a"), due), Need::Soon(_)));
        store.failed(due);
        assert!(matches!(store.need(Some("a"), due), Need::Nothing(_)));
        let too_old = begin.plus_ms(86_400_000);
        assert!(store.usable(too_old).is_none());
        assert!(matches!(store.need(Some("a"), too_old), Need::Now));
        store.failed(too_old);
        assert!(matches!(store.need(Some("a"), too_old), Need::Unavailable));
    }

    #[test]
    fn key_set_without_a_public_key_is_rejected() {
        let set = |text: &str| serde_json::from_str::<KeySet>(text).unwrap();
        assert!(Known::published(&set(r#"{"keys": []}"#)).is_none());
        let published_secret = r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0", "kid": "a"}]}"#;
        assert!(Known::published(&set(published_secret)).is_none());
    }
}
