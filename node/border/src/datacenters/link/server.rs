//! The border listener.

use super::gate::{Gate, Session};
use super::{
    BorderLink, CALLS_PER_CONNECTION_MAX, CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, KEEPALIVE_INTERVAL,
    KEEPALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
};
use futures::StreamExt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::command_line::UNEXPECTED;
use tim_proto::border::v1::link_server::LinkServer;
use tim_trust::links::PeerStream;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::TcpListenerStream;

/// Backoff after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

type Accepted = PeerStream<TlsStream<TcpStream>, OwnedSemaphorePermit, Session>;

impl BorderLink {
    /// Serves the border listener. Returns only if the server fails as a whole.
    #[crate::boxed]
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let budget = self.border.runtime.descriptors.border;
        // Each node of each peer opens one connection, to any node of this data centre.
        let link = Arc::clone(&self);
        let permits = Arc::new(Semaphore::new(budget.inbound as usize));
        let incoming = TcpListenerStream::new(listener)
            .map(move |stream| Arc::clone(&link).accept(stream, Arc::clone(&permits)))
            .buffer_unordered(budget.handshakes as usize)
            .filter_map(|accepted| {
                let accepted =
                    accepted.inspect_err(|error| tracing::debug!(%error, "border connection refused"));
                std::future::ready(accepted.ok().map(Ok::<_, io::Error>))
            });
        let routes = self
            .border
            .routes()
            .add_service(LinkServer::from_arc(Arc::clone(&self)));
        let gate = Gate {
            inner: routes.prepare(),
            data_centers: Arc::clone(&self.border.data_centers),
        };
        let served = tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
            .serve_with_incoming(gate, incoming.boxed());
        if let Err(error) = Box::pin(served).await {
            tracing::error!(code = UNEXPECTED.code, %error, "the border listener has failed");
        }
    }

    async fn accept(
        self: Arc<Self>,
        stream: io::Result<TcpStream>,
        permits: Arc<Semaphore>,
    ) -> io::Result<Accepted> {
        if stream.is_err() {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
        }
        let stream = stream?;
        stream.set_nodelay(true)?;
        let tls = Result::clone(&self.tls.load()).map_err(io::Error::other)?;
        let handshake = Box::pin(TlsAcceptor::from(tls.server).accept(stream));
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake).await??;
        let permit = permits.try_acquire_owned().map_err(io::Error::other)?;
        Ok(PeerStream::new(stream, Session::default(), permit))
    }
}
