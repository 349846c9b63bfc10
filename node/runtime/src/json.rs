//! Measures a JSON text before it is parsed.

/// Counts the places in a JSON text at which a key or a nested value can begin.
#[must_use]
pub fn count_values(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_in_string => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b',' | b':' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_outside_strings_only() {
        assert_eq!(count_values(br#"{"a": [1, 2, {"b": 3}]}"#), 7);
        assert_eq!(count_values(br#"["[,:{\",", "\\", 1]"#), 3);
    }
}
