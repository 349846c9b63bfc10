//! Network addresses: `tim1`, followed by a master public key in lower-case base32.

use crate::encoding::Key;

const PREFIX: &str = "tim1";
const LENGTH: usize = 56;
const ROOM_SUFFIX_LENGTH: usize = 8;
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// Returns whether an account ID is an address.
#[must_use]
pub fn is_address(account: &str) -> bool {
    master_of(account).is_some()
}

/// Returns the address in an invitation (`tim:ADDRESS?via=…`), or `text` itself if it is an address.
#[must_use]
pub fn parse_address(text: &str) -> Option<&str> {
    let address = match text.strip_prefix("tim:") {
        Some(rest) => rest.split_once('?').map_or(rest, |(address, _)| address),
        None => text,
    };
    is_address(address).then_some(address)
}

pub(crate) fn address_of(master: Key) -> String {
    let bit = |index: usize| {
        master
            .0
            .get(index / 8)
            .map_or(0, |byte| byte >> (7 - index % 8) & 1)
    };
    let digit = |index: usize| (0..5).fold(0_u8, |digit, offset| digit << 1 | bit(index * 5 + offset));
    let digits = (0..LENGTH - PREFIX.len()).map(|index| char::from(ALPHABET[usize::from(digit(index))]));
    PREFIX.chars().chain(digits).collect()
}

/// Returns the master key of an address, or `None` for a local account. Each key has one spelling.
pub(crate) fn master_of(account: &str) -> Option<Key> {
    let digits = account.strip_prefix(PREFIX).filter(|_| account.len() == LENGTH)?;
    let (mut key, mut pending, mut bits) = (Vec::with_capacity(32), 0_usize, 0);
    for character in digits.bytes() {
        let digit = ALPHABET.iter().position(|known| *known == character)?;
        (pending, bits) = ((pending & 0xff) << 5 | digit, bits + 5);
        if bits >= 8 {
            bits -= 8;
            key.push((pending >> bits).to_le_bytes()[0]);
        }
    }
    key.try_into()
        .ok()
        .filter(|_| pending.is_multiple_of(16))
        .map(Key)
}

/// Returns the founder of a room that spans clusters, whose ID starts with that address.
pub(crate) fn founder_of(room: &str) -> Option<&str> {
    let (founder, suffix) = room.split_at_checked(LENGTH)?;
    (suffix.len() == ROOM_SUFFIX_LENGTH && is_address(founder)).then_some(founder)
}
