//! Holds unauthenticated connections open during a run, to measure their effect on users.
//!
//! A third send nothing, a third send half a request, and a third open a WebSocket and then stay idle. A
//! closed connection is reopened.

use super::measured::Live;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_client::Address;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Delay before a refused connection is reopened.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Connections opened per second during the ramp-up.
const PER_SECOND: u64 = 2_000;

/// The unauthenticated connections of a run. Dropping it closes them.
#[derive(Debug)]
pub(super) struct UnauthenticatedConnections {
    _tasks: JoinSet<()>,
    open: Arc<AtomicU64>,
}

impl UnauthenticatedConnections {
    /// Opens `count` connections, spread over the addresses. Returns at the end of the ramp-up.
    pub(super) async fn come(count: u32, addresses: &[Address], live: &Arc<Live>) -> Self {
        let open = Arc::new(AtomicU64::new(0));
        let mut tasks = JoinSet::new();
        for number in 0..u64::from(count) {
            let turn = usize::try_from(number).unwrap_or(0) % addresses.len().max(1);
            let Some(address) = addresses.get(turn).cloned() else {
                break;
            };
            let wait = Duration::from_nanos(1_000_000_000 / PER_SECOND * number);
            tasks.spawn(hold_connection(
                address,
                number,
                wait,
                (Arc::clone(&open), Arc::clone(live)),
            ));
        }
        let all_have_come = Duration::from_nanos(1_000_000_000 / PER_SECOND * u64::from(count));
        tokio::time::sleep(all_have_come).await;
        Self { _tasks: tasks, open }
    }

    /// Returns the number of open connections.
    pub(super) fn n_open(&self) -> u64 {
        self.open.load(Ordering::Relaxed)
    }
}

async fn hold_connection(
    address: Address,
    number: u64,
    wait: Duration,
    counted: (Arc<AtomicU64>, Arc<Live>),
) {
    let (open, live) = counted;
    tokio::time::sleep(wait).await;
    loop {
        if let Ok(mut connection) = TcpStream::connect((address.host(), address.port())).await {
            open.fetch_add(1, Ordering::Relaxed);
            Live::raise(&live.strangers);
            let says = opening(number, &address);
            let mut answer = [0; 256];
            if connection.write_all(says.as_bytes()).await.is_ok() {
                while matches!(connection.read(&mut answer).await, Ok(bytes) if bytes > 0) {}
            }
            open.fetch_sub(1, Ordering::Relaxed);
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Returns what a connection sends before it goes idle.
fn opening(number: u64, address: &Address) -> String {
    let request = format!(
        "GET /tim HTTP/1.1\r\nHost: {0}:{1}\r\nOrigin: http://{0}:{1}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n",
        address.host(),
        address.port()
    );
    match number % 3 {
        0 => String::new(),
        1 => request,
        _ => request + "\r\n",
    }
}
