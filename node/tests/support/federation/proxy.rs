//! A loopback load balancer in front of a cluster's border ports that can cut, stall, delay and record each link.
//!
//! It terminates TLS with the test's cluster keys, which tells it the caller and lets it record the plaintext.

use crate::support::datacenters::proxy::{Mode, pump};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tim_federation::ClusterId;
use tim_node_network::Identity;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// The connections from one cluster to another.
pub(super) struct Link {
    pub(super) mode: watch::Sender<Mode>,
    /// From the caller, and to it.
    pub(super) traffic: Mutex<[Vec<u8>; 2]>,
    /// Unless it is empty, the first occurrence of these bytes in a response is damaged.
    pub(super) damaged: Mutex<Vec<u8>>,
}

/// The callee's side of a connection.
struct Responses<'a, R>(R, &'a Link);

impl<R: AsyncRead + Unpin> AsyncRead for Responses<'_, R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.0).poll_read(context, buffer))?;
        let (mut pattern, bytes) = (self.1.damaged.lock(), buffer.filled_mut());
        if !pattern.is_empty()
            && let Some(index) = bytes
                .windows(pattern.len())
                .position(|window| *window == pattern[..])
        {
            bytes[index] ^= 1;
            pattern.clear();
        }
        Poll::Ready(Ok(()))
    }
}

#[derive(Default)]
pub(super) struct Links {
    identities: Mutex<BTreeMap<ClusterId, Arc<Identity>>>,
    /// By caller and callee.
    links: Mutex<BTreeMap<(ClusterId, ClusterId), Arc<Link>>>,
}

impl Links {
    pub(super) fn between(&self, caller: ClusterId, callee: ClusterId) -> Arc<Link> {
        let open = || {
            Arc::new(Link {
                mode: watch::Sender::new(Mode::Open(Duration::ZERO)),
                traffic: Mutex::default(),
                damaged: Mutex::default(),
            })
        };
        Arc::clone(self.links.lock().entry((caller, callee)).or_insert_with(open))
    }
}

pub(super) struct Proxy {
    port: u16,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Sends each connection to the next of `targets` that accepts it.
    pub(super) fn start(callee: Identity, mut targets: Vec<u16>, links: Arc<Links>) -> Self {
        let (callee, port) = (Arc::new(callee), tim_test_support::free_port().unwrap());
        links.identities.lock().insert(callee.id(), Arc::clone(&callee));
        let listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let task = tokio::spawn(async move {
            let listener = TcpListener::from_std(listener).unwrap();
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                targets.rotate_left(1);
                connections.spawn(connection(
                    client,
                    Arc::clone(&callee),
                    targets.clone(),
                    Arc::clone(&links),
                ));
            }
        });
        Self { port, task }
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn connection(
    client: TcpStream,
    callee: Arc<Identity>,
    targets: Vec<u16>,
    links: Arc<Links>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let (caller, client) = callee.accept(client).await?;
    let link = links.between(caller.cluster, callee.id());
    let caller = links.identities.lock().get(&caller.cluster).cloned();
    let caller = caller.ok_or_else(|| io::Error::other("a test peer must bypass the proxy"))?;
    let (modes, mut cut) = (link.mode.subscribe(), link.mode.subscribe());
    let forward = async {
        let (_, server) = caller.connect(callee.id(), connect(targets).await?).await?;
        let ((from_client, to_client), (from_server, to_server)) =
            (tokio::io::split(client), tokio::io::split(server));
        let from_server = Responses(from_server, &link);
        tokio::join!(
            pump(from_client, to_server, &modes, |bytes| link.traffic.lock()[0]
                .extend_from_slice(bytes)),
            pump(from_server, to_client, &modes, |bytes| link.traffic.lock()[1]
                .extend_from_slice(bytes)),
        );
        Ok(())
    };
    tokio::select! {
        biased;
        _ = async { cut.wait_for(|mode| *mode == Mode::Cut).await.is_ok() } => Ok(()),
        result = Box::pin(forward) => result,
    }
}

async fn connect(targets: Vec<u16>) -> io::Result<TcpStream> {
    for port in targets {
        if let Ok(server) = TcpStream::connect(("127.0.0.1", port)).await {
            server.set_nodelay(true)?;
            return Ok(server);
        }
    }
    Err(io::ErrorKind::ConnectionRefused.into())
}
