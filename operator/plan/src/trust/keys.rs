//! Random keys and tokens.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use rand::{TryRngCore, rngs::OsRng};
use tim_config::ADMIN_TOKEN_PREFIX;
use zeroize::Zeroizing;

use super::TrustError;

/// Length of every key.
const KEY_BYTES: usize = 32;

/// Maximum number of storage keys that a node loads.
pub const STORAGE_KEYS_MAX: u32 = 256;

/// Generates the text of a `keyring.toml` with one key.
///
/// # Errors
/// The system's random number generator failed.
pub fn new_key_ring() -> Result<Zeroizing<String>, TrustError> {
    let secret = random_base64()?;
    Ok(Zeroizing::new(format!(
        "primary = \"k1\"\n\n[[key]]\nid = \"k1\"\nsecret = \"{}\"\n",
        secret.as_str()
    )))
}

/// Generates the text of `storage.key`.
///
/// # Errors
/// The system's random number generator failed.
pub fn new_storage_key() -> Result<Zeroizing<String>, TrustError> {
    let mut text = random_base64()?;
    text.push('\n');
    Ok(text)
}

/// Generates the text of `link.key`, which has the format of a storage key.
///
/// # Errors
/// The system's random number generator failed.
pub fn new_link_key() -> Result<Zeroizing<String>, TrustError> {
    new_storage_key()
}

/// Generates the seed of a federation key, which has the format of a storage key.
///
/// # Errors
/// The system's random number generator failed.
pub fn new_federation_key() -> Result<Zeroizing<String>, TrustError> {
    new_storage_key()
}

/// Decodes the lines of `storage.key` or `link.key` as a node does. Returns `None` if it is empty or
/// malformed.
pub(crate) fn decode_keys(text: &[u8]) -> Option<Vec<Zeroizing<Vec<u8>>>> {
    let keys = str::from_utf8(text).ok()?.split_whitespace().map(|line| {
        let key = Zeroizing::new(STANDARD.decode(line).ok()?);
        (key.len() == KEY_BYTES).then_some(key)
    });
    keys.collect::<Option<Vec<_>>>().filter(|keys| !keys.is_empty())
}

/// Counts the keys in `storage.key`. Returns `None` if it is malformed.
pub fn count_storage_keys(text: &[u8]) -> Option<u32> {
    decode_keys(text)?.len().try_into().ok()
}

/// Returns `storage.key` with new keys appended until it has `generation` of them. Returns `None` if it
/// already has, or is malformed.
///
/// # Errors
/// The system's random number generator failed.
pub fn append_storage_keys(text: &[u8], generation: u32) -> Result<Option<Zeroizing<String>>, TrustError> {
    let Some(count) = count_storage_keys(text).filter(|count| *count < generation) else {
        return Ok(None);
    };
    let mut ring = Zeroizing::new(String::from_utf8_lossy(text.trim_ascii_end()).into_owned());
    ring.push('\n');
    for _ in count..generation {
        ring.push_str(&new_storage_key()?);
    }
    Ok(Some(ring))
}

/// Generates the first administrator's token, as one line.
///
/// # Errors
/// The system's random number generator failed.
pub fn new_administrator_token() -> Result<Zeroizing<String>, TrustError> {
    let text = Zeroizing::new(URL_SAFE_NO_PAD.encode(random()?.as_slice()));
    Ok(Zeroizing::new(format!("{ADMIN_TOKEN_PREFIX}{}", text.as_str())))
}

/// Generates a password that needs no escaping in a URL.
///
/// # Errors
/// The system's random number generator failed.
pub fn new_database_password() -> Result<Zeroizing<String>, TrustError> {
    Ok(Zeroizing::new(URL_SAFE_NO_PAD.encode(random()?.as_slice())))
}

fn random_base64() -> Result<Zeroizing<String>, TrustError> {
    Ok(Zeroizing::new(STANDARD.encode(random()?.as_slice())))
}

fn random() -> Result<Zeroizing<[u8; KEY_BYTES]>, TrustError> {
    let mut bytes = Zeroizing::new([0_u8; KEY_BYTES]);
    OsRng
        .try_fill_bytes(bytes.as_mut_slice())
        .map_err(|_| TrustError::Random)?;
    Ok(bytes)
}
