//! The text forms of a network address, which is a user's master public key.
//!
//! | Form | Text | Use |
//! |---|---|---|
//! | account ID | `tim1` and the key in base32: 56 characters | protocols, JSON and storage |
//! | checksummed | the key in Bech32m with the prefix `timc1`: 63 characters | shown to users |
//!
//! The prefixes differ, so that a truncated checksummed address is never another user's account ID.
//! An *invitation* is `tim:`, either form, and optionally `?` and a route.

pub mod base32;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bech32::primitives::decode::CheckedHrpstring;
use bech32::{Bech32m, Hrp};

/// The length of an address's account ID.
pub const ID_LENGTH: usize = 56;

const SCHEME: &str = "tim:";
/// What precedes the address in an invitation that is a link to a chat page.
const LINK_FRAGMENT: &str = "#add=tim:";
const ID_PREFIX: &str = "tim1";
const CHECKSUMMED_PREFIX: &str = "timc1";
const HRP: Hrp = Hrp::parse_unchecked("timc");
/// A shorter text with an address's prefix is taken for a name.
const MISTYPED_LENGTH_MIN: usize = 48;

/// Why a text is not an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It begins like a checksummed address, but a character is wrong, missing or extra.
    #[error("the address is mistyped: its checksum does not match; copy it again from its owner")]
    Mistyped,
    /// It has neither form.
    #[error(
        "the address is incomplete or mistyped; expected timc1… (63 characters) or tim1… (56 characters)"
    )]
    Malformed,
}

/// An address or invitation as a person or program gave it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parsed<'a> {
    /// The master public key.
    pub key: [u8; 32],
    /// What follows an invitation's `?`. The checksum does not cover it.
    pub route: Option<&'a str>,
}

impl Parsed<'_> {
    /// Returns it with the account ID, which every version reads.
    #[must_use]
    pub fn with_id(&self) -> String {
        self.with(to_id(&self.key))
    }

    /// Returns it with the checksummed form.
    #[must_use]
    pub fn with_checksum(&self) -> String {
        self.with(to_checksummed(&self.key))
    }

    fn with(&self, address: String) -> String {
        match self.route {
            Some(route) => format!("{SCHEME}{address}?{route}"),
            None => address,
        }
    }
}

/// Parses an address or invitation in either form, also as a chat page's link, and ignores white space around
/// it.
///
/// # Errors
/// The address is mistyped, or the text is something else.
pub fn parse(text: &str) -> Result<Parsed<'_>, Error> {
    let text = without_scheme(text);
    let (address, route) = match text.split_once('?') {
        Some((address, route)) => (address, Some(route)),
        None => (text, None),
    };
    let key = if has_checksummed_prefix(address) {
        from_checksummed(address).ok_or(Error::Mistyped)?
    } else {
        from_id(address).ok_or(Error::Malformed)?
    };
    Ok(Parsed { key, route })
}

/// Returns whether a text is meant as an address or invitation, even if it is mistyped.
#[must_use]
pub fn is_meant_as_address(text: &str) -> bool {
    let address = without_scheme(text);
    let is_invitation = address.len() < text.trim().len();
    (address.starts_with(ID_PREFIX) || has_checksummed_prefix(address))
        && (is_invitation || address.len() >= MISTYPED_LENGTH_MIN)
}

/// Reads a field that names any account: a checksummed address becomes its account ID, and other text is
/// unchanged.
///
/// # Errors
/// The text is a mistyped checksummed address.
pub fn to_account(text: &str) -> Result<Cow<'_, str>, Error> {
    if text.len() < MISTYPED_LENGTH_MIN || !has_checksummed_prefix(text) {
        return Ok(Cow::Borrowed(text));
    }
    let key = from_checksummed(text).ok_or(Error::Mistyped)?;
    Ok(Cow::Owned(to_id(&key)))
}

/// Returns the account ID of a key.
#[must_use]
pub fn to_id(key: &[u8; 32]) -> String {
    [ID_PREFIX, &base32::encode(key)].concat()
}

/// Returns the key of an account ID, or `None` for a local account. A key has exactly one account ID.
#[must_use]
pub fn from_id(id: &str) -> Option<[u8; 32]> {
    base32::decode(id.strip_prefix(ID_PREFIX)?)
}

/// Returns the checksummed form of a key.
#[must_use]
pub fn to_checksummed(key: &[u8; 32]) -> String {
    // It fails only above 1,023 characters.
    bech32::encode_lower::<Bech32m>(HRP, key).unwrap_or_default()
}

/// Also reads upper case, which QR codes prefer.
fn from_checksummed(text: &str) -> Option<[u8; 32]> {
    let checked = CheckedHrpstring::new::<Bech32m>(text).ok()?;
    let key = checked.byte_iter().collect::<Vec<u8>>().try_into().ok()?;
    // Refuses another prefix, and padding bits that are set.
    to_checksummed(&key).eq_ignore_ascii_case(text).then_some(key)
}

fn has_checksummed_prefix(text: &str) -> bool {
    let prefix = text.get(..CHECKSUMMED_PREFIX.len());
    prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case(CHECKSUMMED_PREFIX))
}

fn without_scheme(text: &str) -> &str {
    let text = text.trim();
    let is_link = text.starts_with("https://") || text.starts_with("http://");
    match text.split_once(LINK_FRAGMENT) {
        Some((_, invitation)) if is_link => invitation,
        _ => text.strip_prefix(SCHEME).unwrap_or(text),
    }
}
