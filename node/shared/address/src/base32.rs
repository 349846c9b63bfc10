//! Lower-case base32 without padding (RFC 4648).

const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// Encodes bytes.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(52);
    let mut pending = 0_usize;
    let mut bits = 0;
    for byte in bytes {
        pending = (pending & 0xff) << 8 | usize::from(*byte);
        bits += 8;
        while bits >= 5 {
            bits -= 5;
            text.push(char::from(ALPHABET[pending >> bits & 31]));
        }
    }
    if bits > 0 {
        text.push(char::from(ALPHABET[pending << (5 - bits) & 31]));
    }
    text
}

/// Decodes `N` bytes. It refuses padding bits that are set, so that a key has one spelling and therefore one
/// account.
#[must_use]
pub fn decode<const N: usize>(text: &str) -> Option<[u8; N]> {
    if text.len() != (N * 8).div_ceil(5) {
        return None;
    }
    let mut key = Vec::with_capacity(N);
    let mut pending = 0_u16;
    let mut bits = 0;
    for character in text.bytes() {
        let digit = match character {
            b'a'..=b'z' => character - b'a',
            b'2'..=b'7' => character - b'2' + 26,
            _ => return None,
        };
        pending = (pending & 0xff) << 5 | u16::from(digit);
        bits += 5;
        if bits >= 8 {
            bits -= 8;
            key.push((pending >> bits).to_le_bytes()[0]);
        }
    }
    key.try_into()
        .ok()
        .filter(|_| pending & ((1_u16 << bits) - 1) == 0)
}
