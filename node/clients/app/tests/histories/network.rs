//! A device's network: one proxy per node, which the test can cut, deafen and slow down.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Up,
    Down,
    /// Requests arrive, and responses are lost.
    Deaf,
}

pub(super) struct Network {
    /// A change ends all connections, except for a change to [`Mode::Deaf`].
    mode: watch::Sender<Mode>,
    pub(super) server: String,
    /// The length of the longest chain of requests and responses on the latest connection.
    pub(super) round_trips: Arc<AtomicU32>,
    _proxies: JoinSet<()>,
}

impl Network {
    pub(super) async fn start(ports: &[u16], latency: Duration) -> Self {
        let (mode, round_trips) = (watch::Sender::new(Mode::Up), Arc::<AtomicU32>::default());
        let (mut proxies, mut urls) = (JoinSet::new(), Vec::new());
        for &port in ports {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            urls.push(format!("ws://{}", listener.local_addr().unwrap()));
            let (mode, round_trips) = (mode.subscribe(), Arc::clone(&round_trips));
            proxies.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    connections.spawn(relay(
                        client,
                        port,
                        mode.clone(),
                        latency,
                        Arc::clone(&round_trips),
                    ));
                }
            });
        }
        let server = urls.join(",");
        Self {
            mode,
            server,
            round_trips,
            _proxies: proxies,
        }
    }

    pub(super) fn set(&self, mode: Mode) {
        self.mode
            .send_if_modified(|current| std::mem::replace(current, mode) != mode);
    }
}

async fn relay(
    client: TcpStream,
    port: u16,
    mut mode: watch::Receiver<Mode>,
    latency: Duration,
    responded: Arc<AtomicU32>,
) {
    let is_up = *mode.borrow_and_update() == Mode::Up;
    let (true, Ok(node)) = (is_up, TcpStream::connect(("127.0.0.1", port)).await) else {
        return;
    };
    let _ = (client.set_nodelay(true), node.set_nodelay(true));
    let ((from_client, to_client), (from_node, to_node)) = (client.into_split(), node.into_split());
    let (requested, hearing) = (AtomicU32::new(0), mode.clone());
    responded.store(0, Ordering::Relaxed);
    let request = || Some(responded.load(Ordering::Relaxed) + 1);
    let response = || (*hearing.borrow() == Mode::Up).then(|| requested.load(Ordering::Relaxed));
    tokio::select! {
        () = copy(from_client, to_node, latency, request, &requested) => {}
        () = copy(from_node, to_client, latency, response, &responded) => {}
        () = async { while mode.changed().await.is_ok() && *mode.borrow() == Mode::Deaf {} } => {}
    }
}

/// `depth` returns the round trip that a chunk belongs to, or nothing to lose it.
async fn copy(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    latency: Duration,
    depth: impl Fn() -> Option<u32>,
    arrived: &AtomicU32,
) {
    let (wire, mut chunks) = mpsc::channel(64);
    let read = async move {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            if let Some(depth) = depth() {
                let _ = wire
                    .send((Instant::now() + latency, depth, buffer[..length].to_vec()))
                    .await;
            }
        }
    };
    let write = async move {
        while let Some((due, depth, chunk)) = chunks.recv().await {
            if !latency.is_zero() {
                sleep_until(due).await;
            }
            arrived.fetch_max(depth, Ordering::Relaxed);
            let _ = to.write_all(&chunk).await;
        }
    };
    tokio::join!(read, write);
}
