//! HTTP clients with limits on time and response size. They follow no redirects.

use crate::credentials::{SetupError, read};
use crate::guard::{Forbidden, Resolver};
use crate::outcome::Failure;
use bytes::Bytes;
use hyper::header::RETRY_AFTER;
use hyper::http::request;
use jiff::Timestamp;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tim_http::{Options, Proxies, Roots, Versions};
use tokio::time::{Instant, timeout_at};

const RESPONSE_BYTES_MAX: usize = 4_096;
const REASON_BYTES_MAX: usize = 64;
/// Apple asks providers to keep connections open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// The settings that all clients share.
pub(crate) struct Transport {
    options: Options,
    timeout: Duration,
    ca_file: PathBuf,
}

impl Transport {
    pub(crate) fn new(config: &tim_config::Push, proxies: Proxies) -> Result<Self, SetupError> {
        let ca_file = config.ca_file.clone();
        let timeout = Duration::from_millis(config.timeout_millis);
        let roots = roots(&ca_file).map_err(|reason| SetupError::new("push.ca_file", &ca_file, reason))?;
        let options = Options {
            versions: Versions::Any,
            idle_timeout: IDLE_TIMEOUT,
            idle_connections_max: config.requests_max as usize,
            // The request's own timeout expires first, and has the clearer message.
            ..Options::new(proxies, roots, 2 * timeout)
        };
        Ok(Self {
            options,
            timeout,
            ca_file,
        })
    }

    pub(crate) fn proxies(&self) -> &Proxies {
        &self.options.proxies
    }

    /// Returns a client that uses the proxies and connects to any address.
    pub(crate) fn trusted(&self, versions: Versions) -> Result<Client, SetupError> {
        self.client(Options {
            versions,
            ..self.options.clone()
        })
    }

    /// Returns a client that connects directly, and only to the addresses that `resolver` permits.
    pub(crate) fn guarded(&self, resolver: Resolver) -> Result<Client, SetupError> {
        self.client(Options {
            proxies: Proxies::default(),
            resolver: Some(Arc::new(resolver)),
            ..self.options.clone()
        })
    }

    fn client(&self, options: Options) -> Result<Client, SetupError> {
        let inner = tim_http::Client::new(options);
        Ok(Client {
            inner: inner.map_err(|error| SetupError::new("push.ca_file", &self.ca_file, error.reason()))?,
            timeout: self.timeout,
        })
    }
}

fn roots(ca_file: &Path) -> Result<Roots, String> {
    if ca_file.as_os_str().is_empty() {
        let roots = Some(Roots::system()).filter(|roots| !roots.is_empty());
        return roots
            .ok_or_else(|| "the system has no CA certificates; install them or set this key".to_owned());
    }
    Roots::from_pem(&read(ca_file)?).ok_or_else(|| "expected CA certificates in PEM format".to_owned())
}

/// A connection pool.
pub(crate) struct Client {
    inner: tim_http::Client,
    timeout: Duration,
}

impl Client {
    pub(crate) async fn send(&self, head: request::Builder, body: Bytes) -> Result<Response, Failure> {
        let request = head.body(body);
        let request = request.map_err(|error| Failure::Permanent(format!("invalid request: {error}")))?;
        let deadline = Instant::now() + self.timeout;
        let Ok(response) = timeout_at(deadline, Box::pin(self.inner.send(request))).await else {
            let millis = self.timeout.as_millis();
            return Err(Failure::brief(format!("no response within {millis} ms")));
        };
        let response = response.map_err(|error| failure(&error))?;
        let status = response.status().as_u16();
        let header = response.headers().get(RETRY_AFTER);
        let retry_after = header.and_then(|value| retry_after(value.to_str().ok()?, Timestamp::now()));
        // The status counts even if the body is late, too large or not JSON.
        let body = timeout_at(deadline, tim_http::body(response, RESPONSE_BYTES_MAX)).await;
        let body = body.ok().and_then(Result::ok).unwrap_or_default();
        Ok(Response {
            status,
            retry_after,
            body: serde_json::from_slice(&body).unwrap_or_default(),
        })
    }
}

pub(crate) fn failure(error: &tim_http::Error) -> Failure {
    match error.chain().find_map(|error| error.downcast_ref::<Forbidden>()) {
        Some(forbidden) => Failure::Permanent(forbidden.to_string()),
        None => Failure::brief(error.reason()),
    }
}

/// Parses seconds or an HTTP date.
fn retry_after(value: &str, now: Timestamp) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(value);
    Some(date.ok()?.duration_since(now).try_into().unwrap_or_default())
}

pub(crate) struct Response {
    pub(crate) status: u16,
    retry_after: Option<Duration>,
    /// Null unless the body is JSON.
    pub(crate) body: Value,
}

impl Response {
    /// Describes the response for logs. Includes the provider's `reason` only if it is a short identifier,
    /// because free text can quote the address.
    pub(crate) fn cause(&self, reason: &str) -> String {
        let is_identifier = (1..=REASON_BYTES_MAX).contains(&reason.len())
            && reason
                .bytes()
                .all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        match self.status {
            status @ 300..=399 => format!("returned {status}; redirects are not followed"),
            status if is_identifier => format!("returned {status} {reason}"),
            status => format!("returned {status}"),
        }
    }

    pub(crate) fn transient(&self, backoff_seconds: u64, reason: &str) -> Failure {
        Failure::Transient {
            backoff: Duration::from_secs(backoff_seconds),
            retry_after: self.retry_after,
            cause: self.cause(reason),
        }
    }

    pub(crate) fn permanent(&self, reason: &str) -> Failure {
        Failure::Permanent(self.cause(reason))
    }

    pub(crate) fn denied(&self, reason: &str) -> Failure {
        Failure::Denied(self.cause(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = "2026-01-01T00:00:00Z".parse().unwrap();
        for (value, seconds) in [
            ("120", Some(120)),
            ("Thu, 01 Jan 2026 00:01:30 GMT", Some(90)),
            ("Wed, 31 Dec 2025 00:00:00 GMT", Some(0)),
            ("-1", None),
            ("soon", None),
        ] {
            assert_eq!(
                retry_after(value, now),
                seconds.map(Duration::from_secs),
                "{value}"
            );
        }
    }
}
