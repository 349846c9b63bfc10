//! Forwards a local port to a cluster's pods through the API server.
//!
//! Each connection is one WebSocket. Its frames start with a channel number, and each channel starts with the
//! port. kube's own implementation would add a second version of the WebSocket library.

use super::pods::selector;
use crate::failure::{Failure, Outcome, chain};
use futures::{SinkExt as _, StreamExt as _};
use hyper::upgrade::Upgraded;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::client::Body;
use kube::{Api, Client, ResourceExt as _};
use std::net::SocketAddr;
use std::time::Duration;
use tim_catalogue::command_line::FORWARD_FAILED;
use tim_plan::snapshot::{is_ready, runs_for};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::Role;

const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Further connections wait.
const CONNECTIONS_MAX: usize = 1_024;
/// The wait after an accept has failed, as it does at the limit of open files.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const FRAME_BYTES: usize = 32 << 10;
/// The other channel carries an error message.
const DATA_CHANNEL: u8 = 0;

type Tunnel = WebSocketStream<TokioIo<Upgraded>>;
type Error = Box<dyn std::error::Error + Send + Sync>;

/// A forwarded port. Dropping it closes the port and its connections.
pub struct Forward {
    address: SocketAddr,
    task: JoinSet<()>,
}

#[derive(Clone)]
struct Route {
    client: Client,
    namespace: String,
    cluster: String,
    port: u16,
}

impl Forward {
    /// Listens on `local`. Each connection selects its pod again, and ends if it is idle for the read timeout
    /// of `client`.
    ///
    /// # Errors
    /// The local port is taken, no pod is running, or the API server refuses.
    pub async fn start(
        client: Client,
        namespace: &str,
        cluster: &str,
        port: u16,
        local: SocketAddr,
    ) -> Outcome<Self> {
        let unusable = |error: std::io::Error| {
            Failure::new(&FORWARD_FAILED, format!("cannot listen on {local}: {error}"))
                .remedy("stop the program that uses this port")
        };
        let listener = TcpListener::bind(local).await.map_err(unusable)?;
        let address = listener.local_addr().map_err(unusable)?;
        let route = Route {
            client,
            namespace: namespace.to_owned(),
            cluster: cluster.to_owned(),
            port,
        };
        // Later failures can only close a connection.
        if let Err(reason) = route.open().await {
            return Err(Failure::new(
                &FORWARD_FAILED,
                format!("port {port} of {cluster}: {reason}"),
            ));
        }
        let mut task = JoinSet::new();
        task.spawn(accept(listener, route));
        Ok(Self { address, task })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Keeps the port open until the command ends.
    pub fn detach(mut self) -> SocketAddr {
        self.task.detach_all();
        self.address
    }
}

impl Route {
    async fn open(&self) -> Result<Tunnel, String> {
        match tokio::time::timeout(OPEN_TIMEOUT, self.upgrade()).await {
            Ok(tunnel) => tunnel.map_err(|error| chain(&*error)),
            Err(_) => Err(format!("no response within {} s", OPEN_TIMEOUT.as_secs())),
        }
    }

    /// Prefers a ready pod. Another running one can still say why it is not ready.
    async fn pod(&self) -> Result<String, Error> {
        let api = Api::<Pod>::namespaced(self.client.clone(), &self.namespace);
        let pods = api.list(&selector(&self.cluster)).await?;
        let running = pods
            .iter()
            .filter(|pod| is_ready(pod) || runs_for(pod, jiff::Timestamp::now()).is_some());
        let best = running.min_by_key(|pod| (!is_ready(pod), pod.metadata.deletion_timestamp.is_some()));
        Ok(best.ok_or("no pod is running")?.name_any())
    }

    async fn upgrade(&self) -> Result<Tunnel, Error> {
        let pod = self.pod().await?;
        let namespace = &self.namespace;
        let port = self.port;
        let request = Request::get(format!(
            "/api/v1/namespaces/{namespace}/pods/{pod}/portforward?ports={port}"
        ))
        .header("connection", "Upgrade")
        .header("upgrade", "websocket")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-key", generate_key())
        .header("sec-websocket-protocol", "v4.channel.k8s.io")
        .body(Body::empty())?;
        let response = self.client.send(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(format!("the API server returned {} for pod {pod}", response.status()).into());
        }
        let stream = TokioIo::new(hyper::upgrade::on(response).await?);
        Ok(WebSocketStream::from_raw_socket(stream, Role::Client, None).await)
    }
}

async fn accept(listener: TcpListener, route: Route) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((socket, _)) => drop(connections.spawn(relay(socket, route.clone()))),
                Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
            },
        }
    }
}

/// Copies in both directions until either side closes or fails.
async fn relay(mut socket: TcpStream, route: Route) -> Option<()> {
    socket.set_nodelay(true).ok()?;
    let (mut sink, mut frames) = route.open().await.ok()?.split();
    let (mut reader, mut writer) = socket.split();
    let upstream = async {
        let mut frame = vec![DATA_CHANNEL; FRAME_BYTES];
        while let Ok(length @ 1..) = reader.read(&mut frame[1..]).await {
            sink.send(Message::binary(frame[..=length].to_vec())).await.ok()?;
        }
        sink.close().await.ok()
    };
    let downstream = async {
        let mut has_port = [false; 2];
        while let Some(Ok(message)) = frames.next().await {
            if let Message::Binary(frame) = message
                && let Some((&channel, data)) = frame.split_first()
                && std::mem::replace(has_port.get_mut(usize::from(channel))?, true)
            {
                if channel != DATA_CHANNEL {
                    break;
                }
                writer.write_all(data).await.ok()?;
            }
        }
        Some(())
    };
    tokio::select! {
        end = upstream => end,
        end = downstream => end,
    }
}
