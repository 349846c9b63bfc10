//! The byte stream of a link to another cluster.

use crate::{Network, Remote};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse, FusedFuture as _};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tim_federation::ClusterId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Fails once its token is cancelled, its peer is denied or its peer's key is replaced, and cancels the token
/// when it is dropped.
pub struct LinkStream<S> {
    stream: S,
    peer: ClusterId,
    closing: Fuse<BoxFuture<'static, ()>>,
    /// Present if reads are charged to the peer's quota.
    meter: Option<Arc<Network>>,
    /// Charges the previous read, and delays the next one.
    charging: Option<BoxFuture<'static, ()>>,
    _closed: DropGuard,
}

impl<S> LinkStream<S> {
    pub(crate) fn outbound(network: &Network, remote: &Remote, stream: S, closed: CancellationToken) -> Self {
        let peer = remote.cluster;
        network.track_link(remote, closed.clone());
        let mut settings = network.settings.subscribe();
        let token = closed.clone();
        let closing = async move {
            let denied = async {
                settings
                    .wait_for(|settings| !settings.permits(peer))
                    .await
                    .is_ok()
            };
            token.run_until_cancelled(denied).await;
        };
        Self {
            stream,
            peer,
            closing: closing.boxed().fuse(),
            meter: None,
            charging: None,
            _closed: closed.drop_guard(),
        }
    }

    /// Wraps an admitted connection. It is not read while the peer is over its byte quota.
    pub fn inbound(network: &Arc<Network>, remote: &Remote, stream: S, closed: CancellationToken) -> Self {
        Self {
            meter: Some(Arc::clone(network)),
            ..Self::outbound(network, remote, stream, closed)
        }
    }

    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.closing.is_terminated() || self.closing.poll_unpin(context).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LinkStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        if let Some(charging) = &mut self.charging {
            ready!(charging.poll_unpin(context));
            self.charging = None;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if let Some(network) = self.meter.clone() {
            let peer = self.peer;
            let bytes = buffer.filled().len() - before;
            self.charging = Some(async move { network.charge(peer, 0, bytes).await }.boxed());
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LinkStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
