//! HTTP clients with limits on time and response size. They follow no redirects.

use crate::credentials::{SetupError, read};
use crate::guard::Forbidden;
use crate::outcome::Failure;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{RETRY_AFTER, USER_AGENT};
use hyper::http::request;
use hyper_rustls::{ConfigBuilderExt as _, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::dns::GaiResolver;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::legacy::{self, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use jiff::Timestamp;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::Value;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const RESPONSE_BYTES_MAX: usize = 4_096;
const REASON_BYTES_MAX: usize = 64;
/// Apple asks providers to keep connections open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Without pings, requests would keep timing out on an HTTP/2 connection that a firewall has dropped.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
const AGENT: &str = concat!("tim-node/", env!("CARGO_PKG_VERSION"));

/// The settings that all clients share.
pub(crate) struct Transport {
    tls: ClientConfig,
    timeout: Duration,
    idle_connections_max: usize,
}

impl Transport {
    pub(crate) fn new(config: &tim_config::Push) -> Result<Self, SetupError> {
        let tls = tls(&config.ca_file);
        Ok(Self {
            tls: tls.map_err(|reason| SetupError::new("push.ca_file", &config.ca_file, reason))?,
            timeout: Duration::from_millis(config.timeout_millis),
            idle_connections_max: config.requests_max as usize,
        })
    }

    /// Returns a client for URLs from the configuration, which may resolve to any address.
    pub(crate) fn trusted(&self, http2_only: bool) -> Client {
        self.client(GaiResolver::new(), http2_only)
    }

    pub(crate) fn client<R>(&self, resolver: R, http2_only: bool) -> Client
    where
        hyper_rustls::HttpsConnector<HttpConnector<R>>: Connect + Clone + Send + Sync + 'static,
    {
        let mut tcp = HttpConnector::new_with_resolver(resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(self.timeout));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(self.tls.clone())
            .https_or_http()
            .enable_all_versions()
            .wrap_connector(tcp);
        let client = legacy::Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(self.idle_connections_max)
            .http2_only(http2_only)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .build(connector);
        Client {
            request: Box::new(move |request| client.request(request)),
            timeout: self.timeout,
        }
    }
}

fn tls(ca_file: &Path) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    if ca_file.as_os_str().is_empty() {
        let builder = builder.with_native_roots();
        let builder =
            builder.map_err(|_| "the system has no CA certificates; install them or set this key")?;
        return Ok(builder.with_no_client_auth());
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&read(ca_file)?).flatten());
    match roots.is_empty() {
        true => Err("expected CA certificates in PEM format".to_owned()),
        false => Ok(builder.with_root_certificates(roots).with_no_client_auth()),
    }
}

type Request = hyper::Request<Full<Bytes>>;

/// A connection pool.
pub(crate) struct Client {
    /// Hides the resolver's type.
    request: Box<dyn Fn(Request) -> ResponseFuture + Send + Sync>,
    timeout: Duration,
}

impl Client {
    pub(crate) async fn send(&self, head: request::Builder, body: Bytes) -> Result<Response, Failure> {
        let request = head.header(USER_AGENT, AGENT).body(Full::new(body));
        let request = request.map_err(|error| Failure::Permanent(format!("invalid request: {error}")))?;
        let deadline = Instant::now() + self.timeout;
        let Ok(response) = timeout_at(deadline, (self.request)(request)).await else {
            let millis = self.timeout.as_millis();
            return Err(Failure::brief(format!("no response within {millis} ms")));
        };
        let (head, body) = response.map_err(|error| failure(&error))?.into_parts();
        // The status counts even if the body is late, too large or not JSON.
        let body = timeout_at(deadline, Limited::new(body, RESPONSE_BYTES_MAX).collect()).await;
        let body = body.ok().and_then(Result::ok).unwrap_or_default().to_bytes();
        let header = head
            .headers
            .get(RETRY_AFTER)
            .and_then(|value| value.to_str().ok());
        Ok(Response {
            status: head.status.as_u16(),
            retry_after: header.and_then(|value| retry_after(value, Timestamp::now())),
            body: serde_json::from_slice(&body).unwrap_or_default(),
        })
    }
}

fn failure(error: &(dyn Error + 'static)) -> Failure {
    let chain = || std::iter::successors(Some(error), |&error| error.source());
    match chain().find_map(|error| error.downcast_ref::<Forbidden>()) {
        Some(forbidden) => Failure::Permanent(forbidden.to_string()),
        None => Failure::brief(chain().map(ToString::to_string).collect::<Vec<_>>().join(": ")),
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
    /// Describes the response for logs. Includes the provider's `reason` only if it is a short identifier, because
    /// free text can quote the address.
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
