//! Client addresses in the HTTP headers that reverse proxies add.
//!
//! Each proxy appends to the header, so only its end is trustworthy. The parsers therefore read from right to
//! left: nothing that a client puts at the start can change how the later entries are read.

use std::net::{IpAddr, SocketAddr};

/// The entries of an `X-Forwarded-For` or `X-Real-IP` value, last first. `None` is an entry without an IP
/// address.
pub fn address_list(value: &[u8]) -> impl Iterator<Item = Option<IpAddr>> {
    split_from_right(value, b',').map(address)
}

/// The `for` parameters of a `Forwarded` value (RFC 7239), last first. `None` is an element without an IP
/// address.
pub fn forwarded_for(value: &[u8]) -> impl Iterator<Item = Option<IpAddr>> {
    split_from_right(value, b',').map(|element| {
        let node = split_from_right(element, b';').find_map(|pair| {
            let (name, node) = pair.split_at_checked("for=".len())?;
            name.eq_ignore_ascii_case(b"for=").then_some(node)
        });
        address(node?)
    })
}

/// The non-empty parts between separators that are outside quotes.
fn split_from_right(value: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let parts = value.rsplit(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == separator && !is_quoted
    });
    parts.map(<[u8]>::trim_ascii).filter(|part| !part.is_empty())
}

/// An IP address, with optional quotes, brackets and port.
fn address(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?.trim_matches('"');
    let with_port = text.parse::<SocketAddr>().ok().map(|socket| socket.ip());
    with_port.or_else(|| text.trim_matches(['[', ']']).parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(entries: impl Iterator<Item = Option<IpAddr>>) -> String {
        let entries = entries.map(|entry| entry.map_or("-".to_owned(), |address| address.to_string()));
        entries.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn address_lists_are_read_from_the_right() {
        for (value, expected) in [
            (&b"192.0.2.1"[..], "192.0.2.1"),
            (b"192.0.2.1,, 10.0.0.1:443 ", "10.0.0.1 192.0.2.1"),
            (b"2001:db8::1, [2001:db8::2]:80", "2001:db8::2 2001:db8::1"),
            (b"unknown, 192.0.2.1", "192.0.2.1 -"),
            (b"\xff\", 192.0.2.1", "192.0.2.1 -"),
            (b"", ""),
        ] {
            assert_eq!(shown(address_list(value)), expected);
        }
    }

    #[test]
    fn forwarded_elements_are_read_from_the_right() {
        for (value, expected) in [
            ("for=192.0.2.1;proto=https;by=10.0.0.1", "192.0.2.1"),
            (r#"For="[2001:db8::1]:4711", for="[::1]""#, "::1 2001:db8::1"),
            ("for=_hidden, proto=http, for=192.0.2.1", "192.0.2.1 - -"),
            (r#"for="open, for=192.0.2.1"#, "192.0.2.1 -"),
            (r#"for=192.0.2.1;host="a,for=192.0.2.9;x""#, "192.0.2.1"),
        ] {
            assert_eq!(shown(forwarded_for(value.as_bytes())), expected, "{value}");
        }
    }
}
