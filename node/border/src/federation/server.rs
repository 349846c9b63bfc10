//! The border listener of a federated cluster.

mod connections;

use super::Federation;
use connections::{Call, Connection, Connections};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tim_catalogue::command_line::UNEXPECTED;
use tim_node_network::{LinkStream, Network, WINDOW_BYTES};
use tim_node_runtime::periodic::Periodic;
use tim_telemetry::{names, observe_u64};
use tim_trust::links::PeerStream;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::Routes;
use tower::{Service, ServiceExt as _};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// Backoff after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const CALLS_PER_CONNECTION_MAX: u32 = 64;
const SHED_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE: Duration = Duration::from_secs(30);

type Accepted = PeerStream<LinkStream<TlsStream<TcpStream>>, (), Arc<Connection>>;

impl Federation {
    /// Serves the border listener once the network is active. Returns only if the server fails as a whole.
    #[crate::boxed]
    pub async fn serve(self, listener: TcpListener) {
        self.network.until_active().await;
        let network = Arc::clone(&self.network);
        let limit = self.runtime.config.federation.limits.connections as usize;
        let budget = self.runtime.descriptors.border;
        let connections = Arc::new(Connections::new(
            budget.inbound as usize,
            limit,
            Box::new(move |cluster| network.quota_of(cluster)),
        ));
        let counted = Arc::downgrade(&connections);
        observe_u64(&names::FEDERATION_CONNECTIONS, move || {
            Vec::from_iter(counted.upgrade().map(|all| (all.count() as u64, Vec::new())))
        });
        let gate = Gate {
            routes: self.routes().prepare(),
            network: Arc::clone(&self.network),
            connections: Arc::clone(&connections),
        };
        let shedding = shed_while_cut_off(self.clone(), Arc::clone(&connections));
        let _shedding = AbortOnDropHandle::new(tokio::spawn(shedding));
        let incoming = TcpListenerStream::new(listener)
            .map(move |stream| accept(Arc::clone(&self.network), Arc::clone(&connections), stream))
            .buffer_unordered(budget.handshakes as usize)
            .filter_map(|accepted| {
                let accepted =
                    accepted.inspect_err(|error| tracing::debug!(%error, "refused a cluster's connection"));
                std::future::ready(accepted.ok().map(Ok::<_, io::Error>))
            });
        let served = tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
            .serve_with_incoming(gate, incoming.boxed());
        if let Err(error) = Box::pin(served).await {
            tracing::error!(code = UNEXPECTED.code, %error, "the border listener has failed");
        }
    }
}

/// Makes other clusters reconnect through the load balancer. It accepts them again, in case the address has
/// no other node.
async fn shed_while_cut_off(federation: Federation, connections: Arc<Connections>) {
    Periodic::new(&federation.runtime.health, "federation shedding", SHED_INTERVAL)
        .when(|| federation.runtime.sheds_replication())
        .run_sync(|| connections.close_all())
        .await;
}

async fn accept(
    network: Arc<Network>,
    connections: Arc<Connections>,
    stream: io::Result<TcpStream>,
) -> io::Result<Accepted> {
    if stream.is_err() {
        sleep(ACCEPT_BACKOFF).await;
    }
    let stream = stream?;
    stream.set_nodelay(true)?;
    let (remote, stream) = timeout(HANDSHAKE_TIMEOUT, network.identity().accept(stream)).await??;
    network.admit(&remote).await.map_err(io::Error::other)?;
    let connection = connections.admit(remote.cluster);
    let stream = LinkStream::inbound(&network, &remote, stream, connection.closed.clone());
    Ok(PeerStream::new(stream, connection, ()))
}

/// Charges each call before its request is read, and identifies the caller to the handler.
#[derive(Clone)]
struct Gate {
    routes: Routes,
    network: Arc<Network>,
    connections: Arc<Connections>,
}

impl Service<http::Request<Body>> for Gate {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let gate = self.clone();
        Box::pin(async move {
            let Some(connection) = request.extensions().get::<Arc<Connection>>().cloned() else {
                return Ok(Status::unauthenticated("the connection has no cluster ID").into_http());
            };
            gate.network.charge(connection.cluster, 1, 0).await;
            request.extensions_mut().insert(connection.cluster);
            // The handler holds the decoded request after its body is dropped.
            let call = Arc::new(Call::new(gate.connections, connection));
            let receiving = Arc::clone(&call);
            let count = move |frame: Frame<bytes::Bytes>| {
                receiving.receive(frame.data_ref().map_or(0, bytes::Bytes::len));
                frame
            };
            let response = gate
                .routes
                .oneshot(request.map(|body| Body::new(body.map_frame(count))))
                .await;
            drop(call);
            response
        })
    }
}
