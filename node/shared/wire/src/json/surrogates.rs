//! Lone UTF-16 surrogates. JavaScript strings consist of 16-bit units, so a truncated one may end in half a
//! pair, which `JSON.stringify` writes as an escape. That is valid JSON. Upstream tim reads it as U+FFFD, but
//! `serde_json` rejects it.

/// Length of one escape: `\uXXXX`.
const ESCAPE_BYTES: usize = 6;

/// Parses any JSON value, replacing lone surrogates with U+FFFD.
///
/// # Errors
/// The text is not JSON.
pub fn read_value(text: &[u8]) -> serde_json::Result<serde_json::Value> {
    serde_json::from_slice(text).or_else(|error| match mended(text) {
        Some(text) => serde_json::from_slice(&text),
        None => Err(error),
    })
}

/// Returns the text, of the same length, with each lone surrogate replaced by U+FFFD, or `None` if it has
/// none.
pub(super) fn mended(text: &[u8]) -> Option<Vec<u8>> {
    let mut mended = None;
    let mut place = 0;
    while place < text.len() {
        if text[place] != b'\\' {
            place += 1;
            continue;
        }
        let Some(first) = unit(text, place) else {
            // A two-byte escape, possibly of a backslash.
            place += 2;
            continue;
        };
        let second = unit(text, place + ESCAPE_BYTES);
        if is_high(first) && second.is_some_and(is_low) {
            place += 2 * ESCAPE_BYTES;
            continue;
        }
        if is_high(first) || is_low(first) {
            let mended = mended.get_or_insert_with(|| text.to_vec());
            mended[place + 2..place + ESCAPE_BYTES].copy_from_slice(b"fffd");
        }
        place += ESCAPE_BYTES;
    }
    mended
}

/// Returns the UTF-16 unit whose escape begins at `place`.
fn unit(text: &[u8], place: usize) -> Option<u16> {
    let digits = text.get(place..place + ESCAPE_BYTES)?.strip_prefix(b"\\u")?;
    let is_number = digits.iter().all(u8::is_ascii_hexdigit);
    let digits = std::str::from_utf8(digits).ok().filter(|_| is_number)?;
    u16::from_str_radix(digits, 16).ok()
}

fn is_high(unit: u16) -> bool {
    (0xd800..0xdc00).contains(&unit)
}

fn is_low(unit: u16) -> bool {
    (0xdc00..0xe000).contains(&unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lone_surrogates_are_replaced() {
        for (text, expected) in [
            (r"cut \ud83d", Some(r"cut \ufffd")),
            (r"\uDE00 \ud83d\ud83d\ude00", Some(r"\ufffd \ufffd\ud83d\ude00")),
            (r"\ud83d\u0041", Some(r"\ufffd\u0041")),
            (r"whole \ud83d\ude00 \u00e4", None),
            (r"no escape \\ud83d", None),
            (r"\", None),
            (r"\ud83", None),
        ] {
            let mended = mended(text.as_bytes());
            assert_eq!(mended.as_deref(), expected.map(str::as_bytes), "{text}");
        }
    }
}
