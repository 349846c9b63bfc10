//! A loopback load balancer in front of a data centre's border ports that can cut, stall and delay.

use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Forwards with this one-way latency.
    Open(Duration),
    Cut,
    BlackHole,
}

impl Mode {
    pub const OPEN: Self = Self::Open(Duration::ZERO);
}

pub(super) struct Proxy {
    port: u16,
    mode: watch::Sender<Mode>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Sends each connection to the next of `targets` that accepts it.
    pub(super) fn start(mut targets: Vec<u16>) -> Self {
        let port = tim_test_support::free_port().unwrap();
        let listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let (mode, modes) = watch::channel(Mode::OPEN);
        let task = tokio::spawn(async move {
            let listener = TcpListener::from_std(listener).unwrap();
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                targets.rotate_left(1);
                connections.spawn(connection(client, targets.clone(), modes.clone()));
            }
        });
        Self { port, mode, task }
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn connection(mut client: TcpStream, targets: Vec<u16>, modes: watch::Receiver<Mode>) {
    let forward = async {
        for port in targets {
            let Ok(mut server) = TcpStream::connect(("127.0.0.1", port)).await else {
                continue;
            };
            let _ = (client.set_nodelay(true), server.set_nodelay(true));
            let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
            tokio::join!(
                pump(from_client, to_server, &modes, |_| {}),
                pump(from_server, to_client, &modes, |_| {})
            );
            return;
        }
    };
    let mut cut = modes.clone();
    tokio::select! {
        biased;
        _ = async { cut.wait_for(|mode| *mode == Mode::Cut).await.is_ok() } => {}
        () = forward => {}
    }
}

/// Copies one direction, and shows `record` each chunk that it forwards. An empty chunk stands for the end.
pub async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    modes: &watch::Receiver<Mode>,
    record: impl Fn(&[u8]),
) {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(1_024);
    let read = async move {
        let mut buffer = vec![0; 65_536];
        loop {
            let count = from.read(&mut buffer).await.unwrap_or(0);
            if sender
                .send((Instant::now(), buffer[..count].to_vec()))
                .await
                .is_err()
                || count == 0
            {
                return;
            }
        }
    };
    let mut modes = modes.clone();
    let write = async move {
        while let Some((arrived, chunk)) = chunks.recv().await {
            let mode = modes
                .wait_for(|mode| *mode != Mode::BlackHole)
                .await
                .map(|mode| *mode);
            let Ok(Mode::Open(latency)) = mode else {
                break;
            };
            if !latency.is_zero() {
                tokio::time::sleep_until(arrived + latency).await;
            }
            record(&chunk);
            if to.write_all(&chunk).await.is_err() || to.flush().await.is_err() {
                break;
            }
        }
        let _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}
