//! The headers of a resumable upload: the core of tus 1.0.0 (<https://tus.io/protocols/resumable-upload>).

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use tim_node_service::attachments::Progress;

const VERSION: &str = "1.0.0";
const RESUMABLE: &str = "tus-resumable";
const OFFSET: &str = "upload-offset";
const CONTENT_TYPE: &str = "application/offset+octet-stream";

/// The status and the explanation for a malformed request.
pub(super) type Malformed = (StatusCode, &'static str);

fn text<'a>(request: &'a HeaderMap, name: &str) -> Option<&'a str> {
    request.get(name)?.to_str().ok()
}

/// Distinguishes the query for an upload's offset from the `HEAD` of a download.
pub(super) fn is_used(request: &HeaderMap) -> bool {
    request.contains_key(RESUMABLE)
}

/// Returns the method that overrides a `POST`.
pub(super) fn overriding_method(request: &HeaderMap) -> Option<Method> {
    text(request, "x-http-method-override")?.parse().ok()
}

/// Returns the offset of a `PATCH`, or `None` for a `HEAD`.
pub(super) fn offset(method: &Method, request: &HeaderMap) -> Result<Option<u64>, Malformed> {
    if text(request, RESUMABLE) != Some(VERSION) {
        return Err((StatusCode::PRECONDITION_FAILED, "Tus-Resumable: expected 1.0.0"));
    }
    if *method == Method::HEAD {
        return Ok(None);
    }
    if !text(request, "content-type").is_some_and(|found| found.eq_ignore_ascii_case(CONTENT_TYPE)) {
        let expected = "Content-Type: expected application/offset+octet-stream";
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, expected));
    }
    let digits = text(request, OFFSET).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    match digits.and_then(|digits| digits.parse().ok()) {
        Some(offset) => Ok(Some(offset)),
        None => Err((
            StatusCode::BAD_REQUEST,
            "Upload-Offset: expected a number of bytes",
        )),
    }
}

pub(super) fn respond(status: StatusCode, progress: Progress) -> Response {
    let mut headers = HeaderMap::new();
    headers.insert(OFFSET, progress.offset.into());
    headers.insert("upload-length", progress.size.into());
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    (status, headers).into_response()
}

/// Names the protocol's version. The CORS layer answers `OPTIONS`, so this must be applied outside it.
pub(super) fn announce(mut response: Response) -> Response {
    for name in [RESUMABLE, "tus-version"] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(VERSION));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_patch_gets_the_status_that_tus_prescribes() {
        let parse = |values: [&'static str; 3]| {
            let mut request = HeaderMap::new();
            for (name, value) in [RESUMABLE, "content-type", OFFSET].into_iter().zip(values) {
                request.insert(name, HeaderValue::from_static(value));
            }
            offset(&Method::PATCH, &request).map_err(|(status, _)| status.as_u16())
        };
        assert_eq!(parse([VERSION, CONTENT_TYPE, "70"]), Ok(Some(70)));
        assert_eq!(parse(["0.2.2", CONTENT_TYPE, "70"]), Err(412));
        assert_eq!(parse([VERSION, "image/png", "70"]), Err(415));
        for number in ["", "-1", "+1", "1.5", "18446744073709551616"] {
            assert_eq!(parse([VERSION, CONTENT_TYPE, number]), Err(400), "{number}");
        }
    }
}
