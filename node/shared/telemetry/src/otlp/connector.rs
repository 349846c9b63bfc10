//! Opens connections to a collector, for both protocols.

use super::tls::TlsFiles;
use super::{BoxError, Destination};
use hyper::Uri;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;

/// Connects to one endpoint, whichever URI it is called with.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    endpoint: Uri,
    tls: TlsFiles,
    alpn: &'static [u8],
    timeout: Duration,
}

impl Connector {
    pub(super) fn new(endpoint: &Uri, destination: &Destination, alpn: &'static [u8]) -> Self {
        Self {
            endpoint: endpoint.clone(),
            tls: destination.tls.clone(),
            alpn,
            timeout: destination.timeout,
        }
    }

    async fn connect(self) -> Result<Stream, BoxError> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(TCP_KEEPALIVE));
        if self.endpoint.scheme_str() != Some("https") {
            return Ok(MaybeHttpsStream::Http(tcp.call(self.endpoint).await?));
        }
        let files = self.tls;
        let mut config = tokio::task::spawn_blocking(move || files.load()).await??;
        config.alpn_protocols = vec![self.alpn.to_vec()];
        HttpsConnector::from((tcp, config)).call(self.endpoint).await
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let timeout = connector.timeout;
            match tokio::time::timeout(timeout, connector.connect()).await {
                Ok(connected) => connected,
                Err(_) => Err(format!("no connection within {} ms", timeout.as_millis()).into()),
            }
        })
    }
}

/// Returns a channel that connects on first use. Call it inside the runtime.
pub(crate) fn grpc_channel(endpoint: &Uri, destination: &Destination) -> Channel {
    // With an https:// URI here, tonic would insist on its own TLS, which cannot reload certificates.
    Endpoint::from_static("http://unused.invalid")
        .origin(endpoint.clone())
        .timeout(destination.timeout)
        .connect_with_connector_lazy(Connector::new(endpoint, destination, b"h2"))
}
