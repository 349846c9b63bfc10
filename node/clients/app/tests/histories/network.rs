//! A device's network: one relay per node, which the test can break, stall, silence and slow down.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Up,
    Down,
    /// Requests arrive, and responses are lost.
    Deaf,
    /// Connections open, but their bytes wait.
    Stalled,
}

/// Connections are numbered from 1.
#[derive(Default)]
struct Link {
    mode: Mode,
    opened: u32,
    /// The connections up to this number are closed.
    ended: u32,
    /// The connections up to this number stay open, but carry nothing.
    silenced: u32,
    /// The bytes that the device has sent.
    sent: u64,
    /// If not 0, all connections end each time that the device has sent this many bytes.
    break_every: u64,
    /// The points until the link goes down. There is one before and one after each chunk that the device sends.
    fuse: Option<u64>,
}

impl Link {
    fn pass_point(&mut self, bytes: u64) {
        let breaks = self.sent.checked_div(self.break_every);
        self.sent += bytes;
        if self.fuse == Some(0) {
            self.mode = Mode::Down;
        }
        self.fuse = self.fuse.and_then(|points| points.checked_sub(1));
        if self.mode == Mode::Down || breaks != self.sent.checked_div(self.break_every) {
            self.ended = self.opened;
        }
    }
}

pub(crate) struct Network {
    link: watch::Sender<Link>,
    pub(crate) server: String,
    /// The length of the longest chain of requests and responses on the latest connection.
    pub(super) round_trips: Arc<AtomicU32>,
    _relays: JoinSet<()>,
}

impl Network {
    pub(crate) async fn start(ports: &[u16], latency: Duration) -> Self {
        let (link, round_trips) = (watch::Sender::new(Link::default()), Arc::<AtomicU32>::default());
        let (mut relays, mut urls) = (JoinSet::new(), Vec::new());
        for &port in ports {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            urls.push(format!("ws://{}", listener.local_addr().unwrap()));
            let (link, round_trips) = (link.clone(), Arc::clone(&round_trips));
            relays.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    link.send_modify(|link| link.opened += 1);
                    let connection = Connection {
                        number: link.borrow().opened,
                        link: link.clone(),
                        latency,
                        requested: AtomicU32::new(0),
                        responded: Arc::clone(&round_trips),
                    };
                    connections.spawn(connection.relay(client, port));
                }
            });
        }
        let server = urls.join(",");
        Self {
            link,
            server,
            round_trips,
            _relays: relays,
        }
    }

    /// Ends all connections if the link goes down, or if they may have lost a response.
    pub(crate) fn set(&self, mode: Mode) {
        self.link.send_modify(|link| {
            if mode == Mode::Down || (link.mode == Mode::Deaf && mode != Mode::Deaf) {
                link.ended = link.opened;
            }
            link.mode = mode;
        });
    }

    pub(crate) fn break_connections(&self) {
        self.link.send_modify(|link| link.ended = link.opened);
    }

    /// As after a change of network, neither end notices that the open connections are dead. New ones work.
    pub(crate) fn silence_connections(&self) {
        self.link.send_modify(|link| link.silenced = link.opened);
    }

    pub(crate) fn break_every(&self, bytes: u64) {
        self.link.send_modify(|link| link.break_every = bytes);
    }

    /// Brings the link up, and returns a future that ends when it has gone down after this many [points](Link::fuse).
    pub(crate) fn fail_after(&self, points: Option<u64>) -> impl Future<Output = ()> + use<> {
        self.set(Mode::Up);
        self.link.send_modify(|link| link.fuse = points);
        let mut link = self.link.subscribe();
        async move {
            let _ = link.wait_for(|link| link.mode == Mode::Down).await.is_ok();
        }
    }
}

struct Connection {
    number: u32,
    link: watch::Sender<Link>,
    latency: Duration,
    /// The latest round trip whose request has arrived.
    requested: AtomicU32,
    responded: Arc<AtomicU32>,
}

impl Connection {
    async fn until(&self, holds: impl Fn(&Link) -> bool) {
        let _ = self.link.subscribe().wait_for(holds).await.is_ok();
    }

    async fn relay(self, mut client: TcpStream, port: u16) {
        if matches!(self.link.borrow().mode, Mode::Down | Mode::Deaf) {
            return;
        }
        let Ok(mut node) = TcpStream::connect(("127.0.0.1", port)).await else {
            return;
        };
        let _ = (client.set_nodelay(true), node.set_nodelay(true));
        let ((from_client, to_client), (from_node, to_node)) = (client.split(), node.split());
        self.responded.store(0, Ordering::Relaxed);
        tokio::select! {
            biased;
            () = self.until(|link| self.number <= link.ended.max(link.silenced)) => {}
            () = self.copy(from_client, to_node, true) => return,
            () = self.copy(from_node, to_client, false) => return,
        }
        self.until(|link| self.number <= link.ended).await;
    }

    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, is_request: bool) {
        let (cause, arrived) = if is_request {
            (&*self.responded, &self.requested)
        } else {
            (&self.requested, &*self.responded)
        };
        let (wire, mut chunks) = mpsc::channel::<(Instant, u32, Vec<u8>)>(64);
        let read = async move {
            let mut buffer = vec![0; 16 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                let round_trip = cause.load(Ordering::Relaxed) + u32::from(is_request);
                let chunk = (
                    Instant::now() + self.latency,
                    round_trip,
                    buffer[..length].to_vec(),
                );
                let _ = wire.send(chunk).await;
            }
        };
        let write = async move {
            while let Some((due, round_trip, chunk)) = chunks.recv().await {
                if !self.latency.is_zero() {
                    sleep_until(due).await;
                }
                self.until(|link| link.mode != Mode::Stalled).await;
                if self.carries(is_request) {
                    arrived.fetch_max(round_trip, Ordering::Relaxed);
                    let _ = to.write_all(&chunk).await;
                    if is_request {
                        self.link.send_modify(|link| link.pass_point(chunk.len() as u64));
                    }
                }
            }
        };
        tokio::join!(read, write);
    }

    /// Decides whether the next chunk arrives.
    fn carries(&self, is_request: bool) -> bool {
        if is_request {
            self.link.send_modify(|link| link.pass_point(0));
        }
        let link = self.link.borrow();
        self.number > link.ended && (is_request || link.mode != Mode::Deaf)
    }
}
