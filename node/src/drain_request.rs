//! `tim-node drain`: requests a drain on the local node's admin port, and repeats the request, because a
//! drain ends unless it is renewed. If the port uses TLS, the node must prove that it is the one named in the
//! configuration.

use anyhow::{Context, anyhow, bail};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::tls::{Material, PeerIdentity, Trust};
use tim_config::NodeConfig;
use tim_core::id::NodeName;
use tim_node_runtime::random;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// Interval between requests.
const INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of one request.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The response to `POST /drain`.
#[derive(serde::Deserialize)]
struct Progress {
    done: bool,
}

/// Requests a drain once or, with `wait`, until it finishes. Returns whether the node is drained.
pub(crate) async fn ask(config: &NodeConfig, wait: bool, limit: Duration) -> anyhow::Result<bool> {
    let port = config.listeners.admin.address.port();
    let tls = if config.listeners.admin.tls {
        Some(own_node(config)?)
    } else {
        None
    };
    let deadline = Instant::now() + limit;
    let id = format!("local-{}", random::number());
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let done = tokio::time::timeout(ANSWER_LIMIT, once(port, tls.as_ref(), &id, left))
            .await
            .context("timed out waiting for the node")??;
        if done || !wait {
            return Ok(true);
        }
        if Instant::now() >= deadline {
            return Ok(false);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// TLS settings for connecting to the local node.
struct OwnNode {
    tls: TlsConnector,
    name: ServerName<'static>,
}

fn own_node(config: &NodeConfig) -> anyhow::Result<OwnNode> {
    // Fails only if a provider is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let name = NodeName::new(&config.node.name).context("node.name")?;
    let identity = PeerIdentity::Node {
        cluster_id: config.node.cluster_id.clone(),
        name: name.clone(),
    };
    let material = Material::load(&config.trust.tls_directory, name.as_str(), &identity)?;
    let mut tls = Trust::new(material)?.client_config(identity)?;
    // With its name in SNI, the node presents its own certificate instead of the listener's.
    tls.enable_sni = true;
    // This connection uses HTTP/1.1, not the protocol between nodes.
    tls.alpn_protocols.clear();
    // SNI can carry only a valid DNS name.
    let asked = ServerName::try_from(config.node.name.clone());
    Ok(OwnNode {
        tls: TlsConnector::from(Arc::new(tls)),
        name: asked.unwrap_or_else(|_| IpAddr::from(Ipv4Addr::LOCALHOST).into()),
    })
}

async fn once(port: u16, own: Option<&OwnNode>, id: &str, left: Duration) -> anyhow::Result<bool> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let stream = TcpStream::connect(address)
        .await
        .with_context(|| format!("connect to the admin port, {address}"))?;
    match own {
        None => exchange(stream, address, id, left).await,
        Some(own) => {
            let stream = own.tls.connect(own.name.clone(), stream).await;
            let stream = stream.with_context(|| format!("negotiate TLS with the admin port, {address}"))?;
            Box::pin(exchange(stream, address, id, left)).await
        }
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    address: SocketAddr,
    id: &str,
    left: Duration,
) -> anyhow::Result<bool> {
    let request = Request::post(format!("/drain?id={id}&limit_seconds={}", left.as_secs()))
        .header(header::HOST, address.to_string())
        .body(String::new())?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let response = sender
        .send_request(request)
        .await
        .context("read the node's response")?;
    let status = response.status();
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
        .collect()
        .await;
    let body = body
        .map_err(|error| anyhow!("read the node's response: {}", tim_catalogue::chain(&*error)))?
        .to_bytes();
    if status != StatusCode::OK {
        bail!("the node refused: {}", String::from_utf8_lossy(&body).trim());
    }
    let progress: Progress = serde_json::from_slice(&body).context("parse the node's response")?;
    Ok(progress.done)
}
