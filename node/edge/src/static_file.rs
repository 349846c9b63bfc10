//! Serves a file that does not change while the node runs, with revalidation and compression.

use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use headers::{ETag, HeaderMapExt as _, IfNoneMatch};
use sha2::{Digest as _, Sha256};
use std::io::Write as _;
use std::sync::OnceLock;

/// The hash and the compressed form are made at their first use, so that a starting node reads no file.
pub(crate) struct StaticFile {
    content_type: &'static str,
    content: Bytes,
    digest: OnceLock<String>,
    /// Shared, so that neither concurrent nor cancelled requests repeat the work.
    compressed: Shared<BoxFuture<'static, Option<Bytes>>>,
}

impl StaticFile {
    pub(crate) fn new(content_type: &'static str, content: Bytes) -> Self {
        let plain = content.clone();
        let compressed = async move {
            tokio::task::spawn_blocking(move || compress(&plain))
                .await
                .ok()
                .flatten()
        };
        Self {
            content_type,
            content,
            digest: OnceLock::new(),
            compressed: compressed.boxed().shared(),
        }
    }

    pub(crate) async fn respond(&self, request: &HeaderMap) -> Response {
        let compressed = if accepts_gzip(request) {
            self.compressed.clone().await
        } else {
            None
        };
        let suffix = if compressed.is_some() { "-gzip" } else { "" };
        let tag = format!(
            "\"{}{suffix}\"",
            self.digest.get_or_init(|| digest(&self.content))
        );
        let validators = [(header::ETAG, tag.as_str()), (header::VARY, "Accept-Encoding")];
        if is_unchanged(request, &tag) {
            return (StatusCode::NOT_MODIFIED, validators).into_response();
        }
        let kind = [(header::CONTENT_TYPE, self.content_type)];
        match compressed {
            Some(body) => (validators, kind, [(header::CONTENT_ENCODING, "gzip")], body).into_response(),
            None => (validators, kind, self.content.clone()).into_response(),
        }
    }
}

/// Returns whether a request's `If-None-Match` matches an entity tag.
pub(crate) fn is_unchanged(request: &HeaderMap, tag: &str) -> bool {
    match (request.typed_get::<IfNoneMatch>(), tag.parse::<ETag>()) {
        (Some(condition), Ok(tag)) => !condition.precondition_passes(&tag),
        _ => false,
    }
}

pub(crate) fn digest(content: &[u8]) -> String {
    hex::encode(&Sha256::digest(content)[..16])
}

/// Returns `None` unless the result is smaller.
fn compress(content: &[u8]) -> Option<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(content).ok()?;
    let compressed = encoder.finish().ok()?;
    (compressed.len() < content.len()).then(|| compressed.into())
}

/// Returns the comma-separated items of a header.
fn items(request: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = request
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

fn accepts_gzip(request: &HeaderMap) -> bool {
    let weight_of = |wanted: &str| {
        items(request, header::ACCEPT_ENCODING).find_map(|item| {
            let (coding, parameter) = item.split_once(';').unwrap_or((item, "q=1"));
            let weight = parameter.split_once('=')?.1.trim().parse::<f32>().ok()?;
            coding.trim().eq_ignore_ascii_case(wanted).then_some(weight)
        })
    };
    weight_of("gzip")
        .or_else(|| weight_of("*"))
        .is_some_and(|weight| weight > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;
    use flate2::read::GzDecoder;

    fn accepting(codings: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(codings))])
    }

    #[test]
    fn gzip_needs_a_weight_above_zero() {
        for codings in ["gzip", "br, GZIP ; q=0.5", "*", "*;q=0, gzip"] {
            assert!(accepts_gzip(&accepting(codings)), "{codings}");
        }
        for codings in [
            "",
            "identity",
            "br",
            "gzip;q=0",
            "*, gzip;q=0.000",
            "gzip;q=",
            "nogzip",
        ] {
            assert!(!accepts_gzip(&accepting(codings)), "{codings}");
        }
    }

    #[tokio::test]
    async fn file_is_compressed_once_and_each_form_has_its_own_tag() {
        let text = "text ".repeat(100);
        let file = StaticFile::new("text/plain", text.clone().into());
        let body = |response: Response| axum::body::to_bytes(response.into_body(), usize::MAX);
        let response = file.respond(&accepting("gzip")).await;
        assert_eq!(response.headers()[header::CONTENT_ENCODING], "gzip");
        let tag = response.headers()[header::ETAG].clone();
        let first = body(response).await.unwrap();
        assert_eq!(std::io::read_to_string(GzDecoder::new(&first[..])).unwrap(), text);
        let second = body(file.respond(&accepting("gzip")).await).await.unwrap();
        assert_eq!(first.as_ptr(), second.as_ptr());

        for (codings, status) in [("gzip", StatusCode::NOT_MODIFIED), ("identity", StatusCode::OK)] {
            let mut request = accepting(codings);
            request.insert(header::IF_NONE_MATCH, tag.clone());
            let response = file.respond(&request).await;
            assert_eq!(response.status(), status);
            assert_eq!(response.headers()[header::VARY], "Accept-Encoding");
        }
    }
}
