//! HTTP requests to external services: webhook endpoints, the send hook, token issuers and the login
//! callback.

pub(crate) mod signing;

use bytes::Bytes;
use futures::future::select_ok;
use hyper::Request;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;
use tim_core::reachability::Probe;
use tim_http::{Client, Options, Proxies, Response, Roots};
use tokio::net::TcpStream;

const IDLE_CONNECTIONS: usize = 4;
const PROBED_ADDRESSES_MAX: usize = 16;

/// Read once, because each tenant may have several clients.
static ROOTS: LazyLock<Roots> = LazyLock::new(Roots::system);

/// An HTTP client with a timeout, whose errors are texts for reports. Cloning is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Outgoing {
    /// An error is reported with each request, so that it does not stop the node.
    client: Result<Client, String>,
    timeout: Duration,
}

impl Outgoing {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self::with_idle_connections(timeout, IDLE_CONNECTIONS)
    }

    /// A client that keeps enough connections open for `count` concurrent requests.
    pub(crate) fn with_idle_connections(timeout: Duration, count: usize) -> Self {
        let options = Options {
            idle_connections_max: count,
            // The request's own timeout expires first, and has the clearer message.
            ..Options::new(Proxies::from_env(), ROOTS.clone(), 2 * timeout)
        };
        let client = Client::new(options).map_err(|error| error.reason());
        Self { client, timeout }
    }

    /// Sends a request and returns the head of the response.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response, String> {
        let client = self.client.as_ref().map_err(String::clone)?;
        self.within_limit(Box::pin(client.send(request))).await
    }

    /// Fetches a body of at most `bytes_max` bytes.
    pub(crate) async fn get(&self, url: &str, bytes_max: usize) -> Result<Bytes, String> {
        let request = Request::get(url).body(Bytes::new());
        let request = request.map_err(|error| format!("cannot build the request: {error}"))?;
        let response = self.send(request).await?;
        self.content(response, bytes_max).await
    }

    /// Reads the body of a successful response, if it has at most `bytes_max` bytes.
    pub(crate) async fn content(&self, response: Response, bytes_max: usize) -> Result<Bytes, String> {
        if !response.status().is_success() {
            return Err(format!("returned {}", response.status().as_u16()));
        }
        self.body(response, bytes_max).await
    }

    /// Like [`Self::content`], whatever the status.
    pub(crate) async fn body(&self, response: Response, bytes_max: usize) -> Result<Bytes, String> {
        self.within_limit(tim_http::body(response, bytes_max)).await
    }

    async fn within_limit<T>(
        &self,
        work: impl Future<Output = Result<T, tim_http::Error>>,
    ) -> Result<T, String> {
        match tokio::time::timeout(self.timeout, work).await {
            Ok(result) => result.map_err(|error| error.reason()),
            Err(_) => Err(format!("no response within {} ms", self.timeout.as_millis())),
        }
    }
}

/// Opens and closes a TCP connection to a URL's host, or to its proxy. The caller sets the timeout.
#[crate::boxed]
pub(crate) async fn reach(url: &str) -> Probe {
    reach_permitted(url, |_| true).await
}

/// Like [`reach`], but skips the addresses that are not permitted.
#[crate::boxed]
pub(crate) async fn reach_permitted(url: &str, permits: fn(&SocketAddr) -> bool) -> Probe {
    let Some(hop) = Proxies::from_env().first_hop(url) else {
        return Probe::Failed;
    };
    let addresses = tokio::net::lookup_host(hop).await.into_iter().flatten();
    // All at once, because one address family may drop packets.
    let attempts: Vec<_> = addresses
        .filter(permits)
        .take(PROBED_ADDRESSES_MAX)
        .map(|address| Box::pin(TcpStream::connect(address)))
        .collect();
    Probe::of(!attempts.is_empty() && select_ok(attempts).await.is_ok())
}
