//! The text of a sync token, and the handles and suffixes that keep a long one off the network.
//!
//! The text is an encoded [`Token`], followed by any number of [patches](Token::patch_to), each after a dot.

use crate::error::Error;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use tim_core::feature::FeatureLevel;
use tim_core::id::AccountId;
use tim_core::inbox::{BadToken, Token};
use tim_node_runtime::capacity::cache_bytes;
use tim_node_runtime::change_feed::CACHED_FOR;
use tim_node_runtime::expiring::ExpiringCache;
use tim_wire::extension::TimResponse;

/// The token of a full list.
const TEXT_BYTES_MAX: usize = (Token::MAX_BYTES * 4).div_ceil(3);
/// That token with its patches.
const PATCHED_BYTES_MAX: usize = TEXT_BYTES_MAX * 3 / 2;
/// Below this level, a node may refuse a text above [`TEXT_BYTES_MAX`].
const PATCHED_LEVEL: FeatureLevel = FeatureLevel(8);
/// A shorter token, of under 40 conversations, is always sent whole.
const SHORTENED_BYTES_MIN: usize = 512;
const HANDLE_PREFIX: char = '~';
/// What a handle and a suffix can add to a response.
pub(super) const OVERHEAD_BYTES: usize = 64;
const CACHE_BYTES_MAX: u64 = 64 << 20;
/// The cache's own memory per token.
const ENTRY_BYTES: usize = 384;
/// Handles per account.
const HANDLES_MAX: usize = 8;

pub(super) fn encode(token: &Token, account: &AccountId) -> String {
    BASE64.encode(token.encode(account))
}

pub(super) fn decode(text: &str, account: &AccountId) -> Result<Token, Error> {
    let invalid = |problem: BadToken| {
        Error::Invalid(format!(
            "token: {problem}; omit it to load the list from the start"
        ))
    };
    if text.is_empty() {
        return Ok(Token::default());
    }
    if text.len() > PATCHED_BYTES_MAX {
        return Err(invalid(BadToken::Format));
    }
    let mut parts = text.split('.').map(|part| {
        let bytes = BASE64.decode(part).map_err(|_| BadToken::Damaged)?;
        Token::decode(&bytes, account)
    });
    let mut token = parts.next().transpose().map_err(invalid)?.unwrap_or_default();
    for patch in parts {
        token.apply(patch.map_err(invalid)?);
    }
    Ok(token)
}

/// Returns how long patches may make a client's copy: every node must accept it, in half of a frame.
pub(super) fn copy_bytes_max(level: FeatureLevel, frame_bytes_max: usize) -> usize {
    let accepted = if level >= PATCHED_LEVEL {
        PATCHED_BYTES_MAX
    } else {
        TEXT_BYTES_MAX
    };
    accepted.min(frame_bytes_max / 2)
}

/// The token that a client holds.
#[derive(Debug, Clone)]
pub(super) struct Held {
    /// With its patches applied.
    pub(super) text: Arc<str>,
    /// The length of the client's copy.
    length: usize,
    handle: Option<String>,
}

/// The tokens that have a handle, by account and oldest first.
#[derive(Debug)]
pub(super) struct Handles(ExpiringCache<AccountId, Arc<[Held]>>);

impl Default for Handles {
    fn default() -> Self {
        Self(ExpiringCache::weighted(
            cache_bytes(CACHE_BYTES_MAX),
            CACHED_FOR,
            memory_bytes,
        ))
    }
}

fn memory_bytes(tokens: &Arc<[Held]>) -> u32 {
    let bytes: usize = tokens.iter().map(|held| ENTRY_BYTES + held.text.len()).sum();
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

impl Handles {
    /// Returns the token that a request's text or handle stands for.
    pub(super) fn resolve(&self, account: &AccountId, sent: &str) -> Result<Held, Error> {
        if sent.starts_with(HANDLE_PREFIX) {
            let tokens = self.0.get(account).unwrap_or_default();
            let held = tokens.iter().find(|held| held.handle.as_deref() == Some(sent));
            return held.cloned().ok_or_else(|| {
                Error::Invalid("token: this node does not have that handle; send the whole token".to_owned())
            });
        }
        let text = if sent.contains('.') {
            Arc::from(encode(&decode(sent, account)?, account))
        } else {
            Arc::from(sent)
        };
        Ok(Held {
            text,
            length: sent.len(),
            handle: None,
        })
    }

    /// Adds a handle to the response to a client that holds `old`, and replaces its token with a suffix.
    /// The token stays if the client's copy would be half as long again, or would exceed `bytes_max`.
    pub(super) fn shorten(
        &self,
        account: &AccountId,
        old: &Held,
        response: &mut TimResponse,
        bytes_max: usize,
    ) -> Result<(), Error> {
        let Some(text) = response
            .token
            .as_deref()
            .filter(|text| text.len() >= SHORTENED_BYTES_MIN)
        else {
            return Ok(());
        };
        let text: Arc<str> = Arc::from(text);
        let mut suffix = String::new();
        if text != old.text {
            let patch = decode(&old.text, account)?.patch_to(&decode(&text, account)?);
            suffix = format!(".{}", encode(&patch, account));
        }
        let length_max = (text.len() * 3 / 2).min(bytes_max);
        let mut length = old.length + suffix.len();
        if suffix.is_empty() || (old.length > 0 && suffix.len() < text.len() && length <= length_max) {
            response.token = None;
            response.token_suffix = Some(suffix);
        } else {
            length = text.len();
        }
        let hash = Sha256::new()
            .chain_update(length.to_be_bytes())
            .chain_update(text.as_bytes())
            .finalize();
        let handle = Some(format!("{HANDLE_PREFIX}{}", BASE64.encode(&hash[..12])));
        response.token_handle.clone_from(&handle);
        let mut tokens = self.0.get(account).unwrap_or_default().to_vec();
        // Two devices can hold the same token, and then have an entry each.
        if let Some(index) = tokens.iter().position(|held| held.handle == old.handle) {
            tokens.remove(index);
        }
        tokens.push(Held { text, length, handle });
        tokens.drain(..tokens.len().saturating_sub(HANDLES_MAX));
        self.0.insert(account.clone(), tokens.into());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::inbox::{Item, Key, MAX_CONVERSATIONS};

    #[tokio::test]
    async fn longest_list_gets_a_suffix_once_every_node_accepts_it() {
        let account = AccountId::new("me").unwrap();
        let item = |number: usize, fingerprint| Item {
            key: Key((number as u64).to_le_bytes()[..6].try_into().unwrap()),
            fingerprint,
            pinned: false,
            timestamp_ns: 0,
        };
        let mut token = Token::default();
        for number in 0..MAX_CONVERSATIONS {
            token.cover(&item(number, 0));
        }
        let old = encode(&token, &account);
        token.cover(&item(0, 1));
        let new = encode(&token, &account);
        let node = Handles::default();
        let held = node.resolve(&account, &old).unwrap();
        let suffix = |level| {
            let mut response = TimResponse {
                token: Some(new.clone()),
                ..TimResponse::default()
            };
            let bytes_max = copy_bytes_max(level, usize::MAX);
            node.shorten(&account, &held, &mut response, bytes_max).unwrap();
            response.token_suffix
        };
        assert_eq!(suffix(FeatureLevel(7)), None);
        let patched = format!("{old}{}", suffix(PATCHED_LEVEL).unwrap());
        assert_eq!(&*node.resolve(&account, &patched).unwrap().text, new.as_str());
    }

    #[tokio::test]
    async fn patched_token_stays_short_and_valid_on_any_node() {
        let account = AccountId::new("me").unwrap();
        let node = Handles::default();
        let other_node = Handles::default();
        let mut token = Token::default();
        let mut copy = String::new();
        let mut sent = String::new();
        let mut whole_tokens = 0;
        for step in 0..400_u32 {
            token.cover(&Item {
                key: Key([(step % 100) as u8; 6]),
                fingerprint: step,
                pinned: false,
                timestamp_ns: 0,
            });
            let text = encode(&token, &account);
            let mut response = TimResponse {
                token: Some(text.clone()),
                ..TimResponse::default()
            };
            let held = node.resolve(&account, &sent).unwrap();
            node.shorten(&account, &held, &mut response, usize::MAX).unwrap();
            whole_tokens += u32::from(step >= 100 && response.token.is_some());
            copy = response.token.unwrap_or(copy) + response.token_suffix.as_deref().unwrap_or_default();
            sent = response.token_handle.unwrap_or_else(|| copy.clone());
            assert!(copy.len() <= text.len() * 3 / 2);
            assert_eq!(&*other_node.resolve(&account, &copy).unwrap().text, text.as_str());
        }
        assert!((5..15).contains(&whole_tokens), "{whole_tokens}");
        assert!(other_node.resolve(&account, &sent).is_err());
        assert!(node.resolve(&AccountId::new("other").unwrap(), &sent).is_err());
    }
}
