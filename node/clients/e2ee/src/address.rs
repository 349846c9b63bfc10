//! Network addresses as account IDs, and as users type and read them.

use std::borrow::Cow;

use tim_address::{ID_LENGTH, Parsed};

use crate::Error;
use crate::encoding::Key;

const ROOM_SUFFIX_LENGTH: usize = 8;

/// Returns whether an account ID is an address.
#[must_use]
pub fn is_address(account: &str) -> bool {
    master_of(account).is_some()
}

/// Returns the account ID in an invitation (`tim:ID?via=…`), or `text` itself if it is an address's account
/// ID. For user input, which may be checksummed, use [`read_address`].
#[must_use]
pub fn parse_address(text: &str) -> Option<&str> {
    let address = match text.strip_prefix("tim:") {
        Some(rest) => rest.split_once('?').map_or(rest, |(address, _)| address),
        None => text,
    };
    is_address(address).then_some(address)
}

/// Returns the account ID of an address or invitation, checksummed or not.
///
/// # Errors
/// [`Error::MistypedAddress`] if the checksum does not match, and [`Error::MalformedAddress`] for other text.
pub fn read_address(text: &str) -> Result<String, Error> {
    Ok(tim_address::to_id(&parse(text)?.key))
}

/// Returns an address or invitation in the checksummed form, for users to read and copy. Other text is
/// unchanged.
#[must_use]
pub fn display_address(text: &str) -> String {
    parse(text).map_or_else(|_| text.to_owned(), |parsed| parsed.with_checksum())
}

/// Returns the account ID of a checksummed address, and other text unchanged. The server reports a mistyped
/// one.
#[must_use]
pub fn to_account(text: &str) -> Cow<'_, str> {
    tim_address::to_account(text).unwrap_or(Cow::Borrowed(text))
}

pub(crate) fn parse(text: &str) -> Result<Parsed<'_>, Error> {
    tim_address::parse(text).map_err(|error| match error {
        tim_address::Error::Mistyped => Error::MistypedAddress,
        tim_address::Error::Malformed => Error::MalformedAddress,
    })
}

pub(crate) fn address_of(master: Key) -> String {
    tim_address::to_id(&master.0)
}

/// Returns the master key of an address, or `None` for a local account.
pub(crate) fn master_of(account: &str) -> Option<Key> {
    tim_address::from_id(account).map(Key)
}

/// Returns the founder of a room that spans clusters, whose ID starts with that address.
pub(crate) fn founder_of(room: &str) -> Option<&str> {
    let (founder, suffix) = room.split_at_checked(ID_LENGTH)?;
    (suffix.len() == ROOM_SUFFIX_LENGTH && is_address(founder)).then_some(founder)
}
