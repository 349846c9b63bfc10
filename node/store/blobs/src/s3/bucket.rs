//! Explains the failures of requests to a bucket: it names what a refused request lacks, and logs an outage.

use super::retries::{PERSISTENT_TIMEOUT, Retries};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const CHECKSUM_ADVICE: &str =
    "the bucket requires checksums: set checksum in its S3 settings, or add --s3-checksum sha256.";

#[derive(Debug, Clone)]
pub(super) struct Bucket {
    client: HttpClient,
    retries: Retries,
    is_failing: Arc<AtomicBool>,
}

/// Returns the IAM permission for a request.
fn permission(method: &str, query: &str) -> &'static str {
    match method {
        "GET" if query.contains("list-type=") => "s3:ListBucket",
        "GET" | "HEAD" => "s3:GetObject, and s3:ListBucket if the object does not exist",
        "DELETE" if query.contains("uploadId=") => "s3:AbortMultipartUpload",
        "DELETE" => "s3:DeleteObject",
        _ => "s3:PutObject",
    }
}

/// Puts the remedy before the body of a refusal, which `object_store` quotes in its error.
async fn with_advice(response: HttpResponse, permission: &str) -> Result<HttpResponse, HttpError> {
    let (head, body) = response.into_parts();
    let body = body.bytes().await?;
    let body = String::from_utf8_lossy(&body);
    let text = match head.status.as_u16() {
        // The response to HEAD has no body.
        403 if body.is_empty() || body.contains("AccessDenied") => {
            format!("the request needs {permission}. {body}")
        }
        400 if body.contains("Content-MD5") => format!("{CHECKSUM_ADVICE} {body}"),
        _ => body.into_owned(),
    };
    Ok(HttpResponse::from_parts(head, text.into()))
}

impl Bucket {
    pub(super) fn new(service: impl HttpService, retries: Retries) -> Self {
        Self {
            client: HttpClient::new(service),
            retries,
            is_failing: Arc::default(),
        }
    }

    /// Logs the first of consecutive failures, which the caller would see only minutes later.
    fn log_outage(&self, result: &Result<HttpResponse, HttpError>) {
        let cause = match result {
            Ok(response) if response.status().is_server_error() => Some(response.status().to_string()),
            Ok(_) => None,
            Err(error) => Some(tim_catalogue::chain(error)),
        };
        if !self.is_failing.swap(cause.is_some(), Ordering::Relaxed)
            && let Some(cause) = cause
        {
            let seconds = PERSISTENT_TIMEOUT.as_secs();
            tracing::warn!(cause, "a request to S3 failed; retrying for up to {seconds} s");
        }
    }
}

impl HttpConnector for Bucket {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Bucket {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_deletion = request.method().as_str() == "DELETE";
        let permission = permission(
            request.method().as_str(),
            request.uri().query().unwrap_or_default(),
        );
        let result = self.client.execute(request).await;
        if self.retries == Retries::Persistent {
            self.log_outage(&result);
        }
        match result {
            Ok(response) if matches!(response.status().as_u16(), 400 | 403) => {
                with_advice(response, permission).await
            }
            // `object_store` would not repeat a deletion that may have arrived, although that is harmless.
            Err(error)
                if is_deletion
                    && matches!(error.kind(), HttpErrorKind::Timeout | HttpErrorKind::Interrupted) =>
            {
                Err(HttpError::new(HttpErrorKind::Request, error))
            }
            result => result,
        }
    }
}

/// Returns whether a listing has failed for lack of its permission. `object_store` reports that as a generic
/// error.
pub(crate) fn is_denied_listing(error: &object_store::Error) -> bool {
    error.to_string().contains("the request needs s3:ListBucket")
}

/// Returns the cause of an error if it is a wrong key or bucket. Unlike the response, that text is the same
/// for each request.
pub fn wrong_setting(error: &str) -> Option<String> {
    let has = |code: &str| error.contains(&format!("<Code>{code}</Code>"));
    if has("NoSuchBucket") {
        return Some("the bucket does not exist (NoSuchBucket)".to_owned());
    }
    let codes = [
        "InvalidAccessKeyId",
        "SignatureDoesNotMatch",
        "InvalidToken",
        "ExpiredToken",
    ];
    let code = codes.into_iter().find(|code| has(code))?;
    Some(format!("the bucket refuses the access key ({code})"))
}

/// Returns an error on one line, and without the response if [`wrong_setting`] explains it.
pub fn error_summary(error: &str) -> String {
    wrong_setting(error).unwrap_or_else(|| error.replace(['\r', '\n'], " "))
}

#[cfg(test)]
mod tests {
    use super::error_summary;

    #[test]
    fn wrong_key_or_bucket_is_reported_without_the_response() {
        let refusal =
            "GET in 3ms: <Error><Code>SignatureDoesNotMatch</Code>\n<RequestId>17</RequestId></Error>";
        assert_eq!(
            error_summary(refusal),
            "the bucket refuses the access key (SignatureDoesNotMatch)"
        );
        assert_eq!(
            error_summary(&refusal.replace("SignatureDoesNotMatch", "NoSuchBucket")),
            "the bucket does not exist (NoSuchBucket)"
        );
        assert_eq!(
            error_summary("needs\n<Code>AccessDenied</Code>"),
            "needs <Code>AccessDenied</Code>"
        );
    }
}
