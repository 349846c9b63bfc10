//! Connections and datagrams to the other nodes of the cluster.

use std::cell::OnceCell;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpStream, UdpSocket};

/// A replacement for the direct route to peers, which may stall or drop their traffic.
#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    /// Opens a connection to a peer.
    async fn connect(&self, peer: SocketAddr) -> io::Result<TcpStream>;

    /// Whether a datagram to a peer arrives.
    fn delivers_to(&self, peer: SocketAddr) -> bool;
}

thread_local! {
    static INSTALLED: OnceCell<Arc<dyn Transport>> = const { OnceCell::new() };
}

/// Replaces this thread's transport. Only the first call has an effect.
pub fn install(transport: Arc<dyn Transport>) {
    INSTALLED.with(|installed| drop(installed.set(transport)));
}

fn installed() -> Option<Arc<dyn Transport>> {
    INSTALLED.with(|installed| installed.get().cloned())
}

/// Opens a connection to a peer.
///
/// # Errors
/// Those of [`TcpStream::connect`].
pub async fn connect(peer: SocketAddr) -> io::Result<TcpStream> {
    match installed() {
        Some(transport) => transport.connect(peer).await,
        None => TcpStream::connect(peer).await,
    }
}

/// Sends a datagram to a peer.
///
/// # Errors
/// Those of [`UdpSocket::send_to`].
pub async fn send_to(socket: &UdpSocket, datagram: &[u8], peer: SocketAddr) -> io::Result<()> {
    if installed().is_none_or(|transport| transport.delivers_to(peer)) {
        socket.send_to(datagram, peer).await?;
    }
    Ok(())
}
