//! Opens one connection: TCP, TLS, HTTP/2.

use super::{
    CALL_TIMEOUT, CALLS_PER_CONNECTION_MAX, CONNECT_TIMEOUT, EXPORTER_BYTES, EXPORTER_LABEL,
    KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, LinkError, PeerStream,
};
use crate::tls::{PeerIdentity, Trust};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls_pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tim_core::id::NodeName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

/// A placeholder authority for HTTP/2 requests. The peer is dialled by address and verified by certificate.
const AUTHORITY: &str = "http://peer";

/// An outgoing stream; dropping it cancels its token.
type Dialled = PeerStream<tokio_rustls::client::TlsStream<TcpStream>, DropGuard, ()>;

/// Opens a channel from the operator or the supervisor to one node's `NodeControl`. It does not reconnect, so
/// open a new one when calls fail as unavailable.
///
/// # Errors
/// The address is unreachable, or its peer is not that node of that cluster.
pub async fn operator_channel(
    trust: &Trust,
    cluster_id: &str,
    node: &NodeName,
    address: SocketAddr,
) -> Result<Channel, LinkError> {
    let identity = PeerIdentity::Node {
        cluster_id: cluster_id.to_owned(),
        name: node.clone(),
    };
    let attempt = async {
        let (stream, _, _) = dial(trust, identity, address)
            .await
            .map_err(|error| explain(node, error))?;
        channel(stream).await.map_err(|reason| unreachable(node, reason))
    };
    match tokio::time::timeout(CONNECT_TIMEOUT, attempt).await {
        Ok(result) => result,
        Err(_) => Err(unreachable(node, "timed out".to_owned())),
    }
}

/// Opens a TCP connection and completes the TLS handshake.
pub async fn dial(
    trust: &Trust,
    expected: PeerIdentity,
    address: SocketAddr,
) -> io::Result<(Dialled, [u8; EXPORTER_BYTES], CancellationToken)> {
    let config = trust.client_config(expected).map_err(io::Error::other)?;
    let stream = tim_environment::transport::connect(address).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::from(address.ip());
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    let exporter = stream
        .get_ref()
        .1
        .export_keying_material([0; EXPORTER_BYTES], EXPORTER_LABEL, None)
        .map_err(io::Error::other)?;
    let closed = CancellationToken::new();
    let guard = closed.clone().drop_guard();
    Ok((PeerStream::new(stream, (), guard), exporter, closed))
}

/// Runs HTTP/2 over exactly this stream. A channel that reconnected by itself would skip the cluster
/// handshake.
pub async fn channel(stream: Dialled) -> Result<Channel, String> {
    let only = Arc::new(Mutex::new(Some(stream)));
    let connector = service_fn(move |_: Uri| {
        let stream = only.lock().take();
        async move {
            stream
                .map(TokioIo::new)
                .ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "the connection was closed"))
        }
    });
    Endpoint::from_static(AUTHORITY)
        .timeout(CALL_TIMEOUT)
        .concurrency_limit(CALLS_PER_CONNECTION_MAX)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .connect_with_connector(connector)
        .await
        .map_err(|error| tim_catalogue::chain(&error))
}

/// Classifies an error of [`dial`].
pub fn explain(node: &NodeName, error: io::Error) -> LinkError {
    use rustls::{CertificateError, Error};
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => LinkError::Expired { node: node.clone() },
        Some(Error::InvalidCertificate(_)) => LinkError::OtherPeer { node: node.clone() },
        _ => unreachable(node, error.to_string()),
    }
}

/// Returns the error for a node that does not respond.
pub fn unreachable(node: &NodeName, reason: String) -> LinkError {
    LinkError::Unreachable {
        node: node.clone(),
        reason,
    }
}
