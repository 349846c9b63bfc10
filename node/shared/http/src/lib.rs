//! The HTTP client for push providers, webhooks, JWKS, the login callback, S3 and the CLI's calls to the
//! admin API.
//!
//! Every client uses [`Proxies`] and [`Roots`], and follows no redirects. Callers set their own deadlines.

#![allow(missing_docs, reason = "internal crate")]

mod proxies;
mod roots;

pub use proxies::{Proxies, Variables};
pub use reqwest::{Response, dns};
pub use roots::Roots;

use bytes::Bytes;
use hyper::{Request, Uri};
use std::sync::Arc;
use std::time::Duration;

/// Web application firewalls commonly reject requests without a `User-Agent`.
const AGENT: &str = concat!("tim-node/", env!("CARGO_PKG_VERSION"));
/// Without pings, requests would keep timing out on an HTTP/2 connection that a firewall has dropped.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a request failed. No message quotes a URL, because paths and proxy URLs can hold secrets.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The proxy variable for this request is invalid. The request is not sent directly instead.
    #[error("{0} must be http://[USER:PASSWORD@]HOST[:PORT] or the same with https://; correct or unset it")]
    Proxy(&'static str),
    /// The request could not be built or sent, or the response broke off.
    #[error(transparent)]
    Request(reqwest::Error),
    /// The response body exceeds the caller's limit.
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

impl Error {
    /// Returns this error followed by its sources.
    pub fn chain(&self) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
        let first: &(dyn std::error::Error + 'static) = self;
        std::iter::successors(Some(first), |&error| error.source())
    }

    /// Returns the messages of [`Self::chain`] in one line.
    #[must_use]
    pub fn reason(&self) -> String {
        tim_catalogue::chain(self)
    }

    /// [`Self::reason`] without reqwest's introduction, such as "error sending request".
    #[must_use]
    pub fn underlying_reason(&self) -> String {
        let mut sources = self.chain().skip(1);
        let underlying = sources.find(|source| !source.is::<reqwest::Error>());
        underlying.map_or_else(|| self.reason(), tim_catalogue::chain)
    }
}

/// The HTTP versions that a client offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Versions {
    /// Only HTTP/1.1.
    Http1,
    /// Only HTTP/2, also without TLS.
    Http2,
    /// HTTP/2 if the TLS handshake selects it.
    Any,
}

/// The settings of a client.
#[derive(Clone)]
pub struct Options {
    /// The proxy for each destination.
    pub proxies: Proxies,
    /// The trusted CAs, also for an `https://` proxy.
    pub roots: Roots,
    /// The HTTP versions.
    pub versions: Versions,
    /// Timeout for connecting, including the proxy's tunnel and TLS.
    pub connect_timeout: Duration,
    /// Timeout from the start of a request to the response head, and for each piece of the response body.
    pub read_timeout: Option<Duration>,
    /// How long an unused connection stays open.
    pub idle_timeout: Duration,
    /// Maximum number of unused connections per host.
    pub idle_connections_max: usize,
    /// Replaces the system's resolver. For a proxied request, it resolves only the proxy's name.
    pub resolver: Option<Arc<dyn dns::Resolve>>,
}

impl Options {
    /// Returns the settings for HTTP/1.1 with a few idle connections.
    #[must_use]
    pub fn new(proxies: Proxies, roots: Roots, connect_timeout: Duration) -> Self {
        Self {
            proxies,
            roots,
            versions: Versions::Http1,
            connect_timeout,
            read_timeout: None,
            idle_timeout: Duration::from_secs(90),
            idle_connections_max: 4,
            resolver: None,
        }
    }
}

/// A connection pool. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct Client {
    inner: reqwest::Client,
    proxies: Proxies,
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// If the TLS library cannot be set up.
    pub fn new(options: Options) -> Result<Self, Error> {
        let proxies = options.proxies.clone();
        let proxy = reqwest::Proxy::custom(move |url| {
            let uri: Uri = url.as_str().parse().ok()?;
            proxies.route(&uri).ok().flatten().cloned()
        });
        // An explicit proxy also turns off reqwest's own reading of the environment.
        let mut builder = reqwest::Client::builder()
            .proxy(proxy)
            .redirect(reqwest::redirect::Policy::none())
            .tls_backend_preconfigured(options.roots.tls(options.versions)?)
            .user_agent(AGENT)
            .connect_timeout(options.connect_timeout)
            .pool_idle_timeout(options.idle_timeout)
            .pool_max_idle_per_host(options.idle_connections_max)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT);
        if options.versions == Versions::Http2 {
            builder = builder.http2_prior_knowledge();
        }
        if let Some(timeout) = options.read_timeout {
            builder = builder.read_timeout(timeout);
        }
        if let Some(resolver) = options.resolver {
            builder = builder.dns_resolver(resolver);
        }
        Ok(Self {
            inner: builder.build()?,
            proxies: options.proxies,
        })
    }

    /// Returns the underlying client for a request to `uri`, for a library that sends its own requests.
    ///
    /// # Errors
    /// If the proxy variable for `uri` is invalid.
    pub fn for_uri(&self, uri: &Uri) -> Result<&reqwest::Client, Error> {
        self.proxies.route(uri).map(|_| &self.inner)
    }

    /// Sends a request and returns the response, whatever its status, without reading its body.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response, Error> {
        let client = self.for_uri(request.uri())?;
        let request = reqwest::Request::try_from(request)?;
        Ok(client.execute(request).await?)
    }
}

/// Reads the body of a response.
///
/// # Errors
/// If it breaks off or has more than `bytes_max` bytes.
pub async fn body(mut response: Response, bytes_max: usize) -> Result<Bytes, Error> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > bytes_max {
            return Err(Error::TooLarge(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}

/// Returns the scheme, host and port of a URL, which hold no secret.
#[must_use]
pub fn origin(url: &str) -> Option<String> {
    Some(reqwest::Url::parse(url).ok()?.origin().ascii_serialization())
}
