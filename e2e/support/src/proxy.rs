//! A TCP proxy on loopback that stands for a virtual IP or a load balancer in front of a database.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Result;

/// Forwards connections to a port of 127.0.0.1. Dropping it closes them.
#[derive(Debug)]
pub struct Proxy {
    address: std::net::SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    target: AtomicU16,
    /// Both sockets of every connection so far.
    sockets: Mutex<Vec<TcpStream>>,
    accepted: AtomicUsize,
    closed_by_client: AtomicUsize,
    /// Connections with a lower number lose their data.
    silent_below: AtomicUsize,
    stopped: AtomicBool,
    /// See [`Proxy::block`].
    blocked_text: Mutex<Option<String>>,
    blocked: AtomicUsize,
}

impl Shared {
    fn blocks(&self, data: &[u8]) -> bool {
        let text = self.blocked_text.lock().unwrap_or_else(PoisonError::into_inner);
        let is_found = (text.as_deref()).is_some_and(|text| String::from_utf8_lossy(data).contains(text));
        self.blocked.fetch_add(usize::from(is_found), SeqCst);
        is_found
    }
}

impl Proxy {
    /// Listens on 127.0.0.1.
    pub fn start(target: u16) -> Result<Self> {
        Self::listen("127.0.0.1", target)
    }

    /// Listens on a loopback address.
    pub fn listen(host: &str, target: u16) -> Result<Self> {
        let listener = TcpListener::bind((host, crate::free_port()?))?;
        let proxy = Self {
            address: listener.local_addr()?,
            shared: Arc::default(),
        };
        proxy.switch_to(target);
        let shared = Arc::clone(&proxy.shared);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if shared.stopped.load(SeqCst) {
                    return;
                }
                // If the target is down, the client sees its connection closed.
                let _ = forward(&shared, client);
            }
        });
        Ok(proxy)
    }

    /// The port it listens on.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Sends new connections to another port.
    pub fn switch_to(&self, target: u16) {
        self.shared.target.store(target, SeqCst);
    }

    /// Drops all data of the open connections without closing them, as a lost host does.
    pub fn silence(&self) {
        self.shared.silent_below.store(self.accepted(), SeqCst);
    }

    /// Drops the first packet of a client that contains `text`, and all its later ones, which stalls the client at that
    /// request. `None` blocks no further connections.
    pub fn block(&self, text: Option<&str>) {
        let mut blocked_text = (self.shared.blocked_text.lock()).unwrap_or_else(PoisonError::into_inner);
        *blocked_text = text.map(str::to_owned);
        self.shared.blocked.store(0, SeqCst);
    }

    /// Whether a connection has been blocked since the last call of [`Self::block`].
    #[must_use]
    pub fn has_blocked(&self) -> bool {
        self.shared.blocked.load(SeqCst) > 0
    }

    /// Closes the open connections.
    pub fn cut(&self) {
        let mut sockets = self.shared.sockets.lock().unwrap_or_else(PoisonError::into_inner);
        for socket in sockets.drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Connections forwarded so far.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.shared.accepted.load(SeqCst)
    }

    /// Connections that their clients still hold.
    #[must_use]
    pub fn open(&self) -> usize {
        let closed = self.shared.closed_by_client.load(SeqCst);
        self.accepted() - closed
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.stopped.store(true, SeqCst);
        let _ = TcpStream::connect(self.address);
        self.cut();
    }
}

fn forward(shared: &Arc<Shared>, client: TcpStream) -> Result<()> {
    let server = TcpStream::connect(("127.0.0.1", shared.target.load(SeqCst)))?;
    let number = shared.accepted.fetch_add(1, SeqCst);
    for (from, to, is_client) in [(&client, &server, true), (&server, &client, false)] {
        to.set_nodelay(true)?;
        let (mut from, mut to, shared) = (from.try_clone()?, to.try_clone()?, Arc::clone(shared));
        std::thread::spawn(move || {
            let is_silent = || number < shared.silent_below.load(SeqCst);
            let (mut buffer, mut is_blocked) = ([0; 16_384], false);
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                is_blocked = is_blocked || is_client && shared.blocks(&buffer[..count]);
                if !is_silent() && !is_blocked && to.write_all(&buffer[..count]).is_err() {
                    break;
                }
            }
            shared.closed_by_client.fetch_add(usize::from(is_client), SeqCst);
            if !is_silent() {
                let _ = to.shutdown(Shutdown::Write);
            }
        });
    }
    let mut sockets = shared.sockets.lock().unwrap_or_else(PoisonError::into_inner);
    sockets.extend([client, server]);
    Ok(())
}
