//! The headers of a download: which bytes are requested, and how a browser may treat them.

use crate::static_file::is_unchanged;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use std::fmt::Write as _;
use std::ops::Range;

/// Media types that cannot run scripts. All others are served as opaque downloads.
const INLINE_TYPES: [&str; 17] = [
    "image/png",
    "image/jpeg",
    "image/gif",
    "image/webp",
    "image/avif",
    "image/bmp",
    "audio/mpeg",
    "audio/mp4",
    "audio/aac",
    "audio/ogg",
    "audio/wav",
    "audio/webm",
    "audio/flac",
    "video/mp4",
    "video/webm",
    "video/ogg",
    "video/quicktime",
];

/// The response that a request's conditions and range select (RFC 9110).
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Selection {
    Unchanged,
    All,
    Part(Range<u64>),
    Unsatisfiable,
}

pub(super) fn select(request: &HeaderMap, etag: &str, size: u64) -> Selection {
    let text = |name: HeaderName| request.get(name).and_then(|value| value.to_str().ok());
    if is_unchanged(request, etag) {
        return Selection::Unchanged;
    }
    let range = text(header::RANGE).filter(|_| text(header::IF_RANGE).is_none_or(|tag| tag == etag));
    match range.and_then(|range| byte_range(range, size)) {
        None => Selection::All,
        Some(range) if range.is_empty() => Selection::Unsatisfiable,
        Some(range) => Selection::Part(range),
    }
}

/// Returns `None` for a malformed range or several ranges, which a server may ignore.
///
/// `headers::Range` drops a suffix that is longer than the file, which RFC 9110 defines as the whole file,
/// and neither limits a range to the size nor reports an unsatisfiable one.
fn byte_range(text: &str, size: u64) -> Option<Range<u64>> {
    let number = |digits: &str| {
        let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| digits.parse().unwrap_or(u64::MAX))
    };
    match text.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(number(suffix)?)..size),
        (first, "") => Some(number(first)?..size),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}

/// Returns the headers that describe a file.
pub(super) fn describe(name: &str, declared_type: &str, etag: &str) -> HeaderMap {
    let (disposition, media_type) = if INLINE_TYPES.contains(&declared_type) {
        ("inline", declared_type)
    } else {
        ("attachment", "application/octet-stream")
    };
    let disposition = format!("{disposition}; {}", file_name_parameters(name));
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_DISPOSITION, &disposition),
        (header::ETAG, etag),
        (header::ACCEPT_RANGES, "bytes"),
    ];
    let parse = |(name, value): (HeaderName, &str)| Some((name, HeaderValue::from_str(value).ok()?));
    headers.into_iter().filter_map(parse).collect()
}

/// Encodes a name as in RFC 6266, with an ASCII fallback and without path separators.
fn file_name_parameters(name: &str) -> String {
    let name = name.replace(['/', '\\'], "_");
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    let fallback = name.replace(|character| !is_plain(character) && character != ' ', "_");
    let mut parameters = format!("filename=\"{fallback}\"; filename*=UTF-8''");
    for byte in name.bytes() {
        if is_plain(byte.into()) {
            parameters.push(byte.into());
        } else {
            _ = write!(parameters, "%{byte:02X}");
        }
    }
    parameters
}

/// Keeps a browser from running the content, and from using its cache without revalidation.
pub(super) fn protect(mut response: Response) -> Response {
    for (name, value) in [
        ("x-content-type-options", "nosniff"),
        (
            "content-security-policy",
            "sandbox; default-src 'none'; img-src 'self'; media-src 'self'",
        ),
        ("cross-origin-resource-policy", "cross-origin"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "private, no-cache"),
    ] {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_conditions_follow_rfc_9110() {
        let select = |headers: &[(&'static str, &'static str)]| {
            let parse = |(name, value): &(&'static str, &'static str)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            };
            select(&headers.iter().map(parse).collect(), "\"a\"", 10)
        };
        for (range, expected) in [
            ("bytes=2-4", Selection::Part(2..5)),
            ("bytes=2-", Selection::Part(2..10)),
            ("bytes=-3", Selection::Part(7..10)),
            ("bytes=-30", Selection::Part(0..10)),
            ("bytes=9-99999999999999999999999", Selection::Part(9..10)),
            ("bytes=10-", Selection::Unsatisfiable),
            ("bytes=-0", Selection::Unsatisfiable),
            ("bytes=4-2", Selection::All),
            ("bytes=0-1,4-5", Selection::All),
            ("lines=0-1", Selection::All),
        ] {
            assert_eq!(select(&[("range", range)]), expected, "{range}");
        }
        assert_eq!(
            select(&[("range", "bytes=2-"), ("if-range", "\"b\"")]),
            Selection::All
        );
        assert_eq!(
            select(&[("if-none-match", "\"b\", W/\"a\"")]),
            Selection::Unchanged
        );
    }

    #[test]
    fn only_passive_media_is_inline_and_names_are_encoded() {
        for active in ["image/svg+xml", "text/html", "application/pdf"] {
            let headers = describe("a", active, "\"a\"");
            assert_eq!(headers["content-type"], "application/octet-stream");
            assert!(
                headers["content-disposition"]
                    .as_bytes()
                    .starts_with(b"attachment;")
            );
        }
        let headers = describe("../ü \";x=.png", "image/png", "\"a\"");
        assert_eq!(headers["content-type"], "image/png");
        assert_eq!(
            headers["content-disposition"],
            "inline; filename=\"..__ __x_.png\"; filename*=UTF-8''.._%C3%BC%20%22%3Bx%3D.png"
        );
    }
}
