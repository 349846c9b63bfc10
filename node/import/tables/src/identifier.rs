//! What the text of an ID or a name shows about it.

use crate::error::shown;

/// A 64-bit hash has fewer digits once in a million.
const LONG_DIGITS_MIN: usize = 14;
/// Spreadsheets keep this many digits of a number.
const SPREADSHEET_DIGITS: usize = 15;
/// Shorter numbers too often end with zeros by chance.
const ROUNDING_DIGITS_MIN: usize = 18;

const EXPORT_AS_TEXT: &str = "export the column again as text, and do not save it with a spreadsheet";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Like an ID of tim or of a cluster: a 64-bit number, or base 58 in mixed case.
    Id,
    /// Like another system's key: a short number or a UUID.
    Key,
    Other,
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the digits of an integer.
fn digits(text: &str) -> Option<&str> {
    Some(text.strip_prefix('-').unwrap_or(text)).filter(|digits| is_digits(digits))
}

/// Removes the `="…"` with which exports stop Excel from reading a number.
pub(crate) fn unguarded(text: &str) -> &str {
    let inner = text.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    inner.filter(|inner| digits(inner).is_some()).unwrap_or(text)
}

pub(crate) fn shape(text: &str) -> Shape {
    let is_base58 = |byte: u8| byte.is_ascii_alphanumeric() && !b"0OIl".contains(&byte);
    let is_hexadecimal = |byte: u8| byte.is_ascii_hexdigit() || byte == b'-';
    match digits(text) {
        Some(digits) if digits.len() >= LONG_DIGITS_MIN => Shape::Id,
        Some(_) => Shape::Key,
        None if is_scientific(text) => Shape::Id,
        None if [24, 32, 36].contains(&text.len()) && text.bytes().all(is_hexadecimal) => Shape::Key,
        None if (9..=11).contains(&text.len())
            && text.bytes().all(is_base58)
            && text.bytes().skip(1).any(|byte| byte.is_ascii_uppercase()) =>
        {
            Shape::Id
        }
        None => Shape::Other,
    }
}

pub(crate) fn is_scientific(text: &str) -> bool {
    text.split_once(['e', 'E']).is_some_and(|(mantissa, exponent)| {
        let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, "0"));
        let is_marked = exponent.starts_with('+') || whole.len() < mantissa.len();
        is_marked
            && digits(whole).is_some()
            && is_digits(fraction)
            && is_digits(exponent.trim_start_matches('+'))
    })
}

/// Returns whether a long integer ends as a spreadsheet or JavaScript would have rounded it, or `None` for
/// other text. Some do so by chance, so only a column's majority is evidence.
pub(crate) fn looks_rounded(text: &str) -> Option<bool> {
    let digits = digits(text).filter(|digits| (ROUNDING_DIGITS_MIN..=20).contains(&digits.len()))?;
    let is_padded = digits.bytes().skip(SPREADSHEET_DIGITS).all(|byte| byte == b'0');
    Some(
        is_padded
            || digits
                .parse::<f64>()
                .is_ok_and(|float| float.to_string() == digits),
    )
}

/// Refuses a number that was rounded or formatted. The message omits the text, which may be a password hash.
pub(crate) fn check_digits(text: &str, is_column_rounded: bool) -> Result<(), String> {
    if is_scientific(text) {
        return Err(format!(
            "the number is in scientific notation, which rounds it; {EXPORT_AS_TEXT}"
        ));
    }
    if is_column_rounded && looks_rounded(text) == Some(true) {
        return Err(format!(
            "the number was rounded, like most in its column, and ends with zeros; {EXPORT_AS_TEXT}"
        ));
    }
    let numerals = text.chars().filter(|mark| mark.is_numeric()).count();
    let is_grouped = (SPREADSHEET_DIGITS + 1..=20).contains(&numerals)
        && digits(text).is_none()
        && text
            .chars()
            .all(|mark| mark.is_numeric() || mark.is_whitespace() || ".,'()-−".contains(mark));
    let is_full_width = text
        .chars()
        .all(|mark| ('０'..='９').contains(&mark) || "-－".contains(mark));
    if is_grouped || (is_full_width && numerals > 0) || text.strip_suffix(".0").and_then(digits).is_some() {
        return Err(format!(
            "the number is formatted, not written in plain digits; {EXPORT_AS_TEXT}"
        ));
    }
    Ok(())
}

/// Refuses a name, ID or domain that differs from what it looks like.
pub(crate) fn check_characters(text: &str) -> Result<(), String> {
    let is_hidden = |mark: char| mark.is_control() || "\u{200b}\u{feff}\u{fffd}".contains(mark);
    if text == "-" || text.eq_ignore_ascii_case("n/a") {
        return Err(format!(
            "{} is a placeholder; fill in the value, or remove the row",
            shown(text)
        ));
    }
    if text.trim() != text || text.contains(is_hidden) {
        return Err(format!(
            "{} has spaces at an end, or an invisible or undecodable character; remove them, or use the bulk format \
             to keep them",
            shown(text)
        ));
    }
    Ok(())
}
