//! A connection's byte stream.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tim_telemetry::{Counter, counter, names};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A stream `S`, a guard `G` that is dropped with it, and the connection info `C` that tonic attaches to
/// requests.
pub struct PeerStream<S, G, C> {
    stream: S,
    connection: C,
    writes: Counter,
    _guard: G,
}

impl<S, G, C> PeerStream<S, G, C> {
    /// Ties the connection info and the guard to the stream.
    pub fn new(stream: S, connection: C, guard: G) -> Self {
        Self {
            stream,
            connection,
            writes: counter(&names::PEER_WRITES),
            _guard: guard,
        }
    }
}

impl<S, G, C: Clone + Send + Sync + 'static> Connected for PeerStream<S, G, C> {
    type ConnectInfo = C;

    fn connect_info(&self) -> C {
        self.connection.clone()
    }
}

impl<S: AsyncRead + Unpin, G: Unpin, C: Unpin> AsyncRead for PeerStream<S, G, C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin, G: Unpin, C: Unpin> AsyncWrite for PeerStream<S, G, C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = std::task::ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.writes.add(1, &[]);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
