//! Reads and writes a connection's WebSocket without waiting.

use super::commands::mailbox::MailboxUse;
use super::{Connection, Socket, Wake};
use crate::pool::Loss;
use crate::receipt;
use crate::unread::Unread;
use bytes::Bytes;
use futures::{Sink, StreamExt};
use std::pin::Pin;
use std::task::{Context, Poll};
use tim_node_runtime::clock;
use tim_node_runtime::session::CloseReason;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Error, Message, protocol::CloseFrame};

impl Connection {
    pub(super) fn poll_read(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Wake> {
        loop {
            let ahead = self.login_watch.take().and_then(|watch| watch.next);
            let Poll::Ready(read) = ahead.map_or_else(|| socket.poll_next_unpin(context), Poll::Ready) else {
                return self.poll_unfinished(context);
            };
            if matches!(read, Some(Ok(_))) {
                self.probe.answered();
            }
            match read {
                Some(Ok(Message::Binary(frame))) => return Poll::Ready(Wake::Frame(frame)),
                Some(Ok(Message::Text(text))) => return Poll::Ready(Wake::Frame(text.into())),
                Some(Ok(Message::Ping(payload))) => self.flow.controlled(payload.len()),
                Some(Ok(Message::Pong(payload))) => {
                    self.flow.controlled(payload.len());
                    if let Some(receipt) = receipt::given(&payload) {
                        return Poll::Ready(Wake::Inputs(vec![receipt]));
                    }
                }
                Some(Err(error)) => {
                    tracing::debug!(%error, "a connection broke");
                    return Poll::Ready(unreadable(error).map_or(Wake::Gone, Wake::Unreadable));
                }
                Some(Ok(Message::Close(frame))) => return Poll::Ready(closed_with(frame.as_ref())),
                // Raw frames occur only when writing.
                Some(Ok(Message::Frame(_))) => {}
                None => return Poll::Ready(Wake::Gone),
            }
        }
    }

    /// Counts the client's unread output against the node's pool. Ready if the connection must close to free
    /// memory.
    pub(super) fn poll_outbound(&mut self, context: &Context<'_>) -> Poll<()> {
        if self.out.closing().is_some() {
            self.unread = Unread::default();
            return Poll::Pending;
        }
        let retained = self.live.as_ref().map_or(0, |live| live.retained_bytes());
        let own_bytes = self.edge.runtime.config.limits.outbound_bytes_max as usize;
        self.unread.retained_bytes = retained.saturating_sub(own_bytes);
        while let Poll::Ready(loss) = self.unread.poll_count(&self.out, &self.edge.outbound, context) {
            match loss {
                Loss::Connection => return Poll::Ready(()),
                Loss::Frames => {
                    let dropped = self.out.drop_unstored();
                    self.edge.runtime.metrics.frames_dropped.add(dropped, &[]);
                }
            }
        }
        Poll::Pending
    }

    /// Returns whether reading is paused. That includes a client that does not read its responses.
    pub(super) fn is_deaf(&self) -> bool {
        let most = self.edge.runtime.config.limits.submissions_per_session_max as usize;
        let full = self.live.as_ref().is_some_and(|live| live.pending.is_full(most));
        let ends = self.out.closing().is_some() || self.turned_away.is_some();
        let holds = self.mailboxes.as_deref().is_some_and(MailboxUse::is_busy);
        let waits = !self.operations.is_empty() || self.background.is_full();
        full || ends || holds || waits || self.out.is_behind() || self.registering_until.is_some()
    }

    /// Writes queued frames for as long as the socket accepts them.
    pub(super) fn poll_write(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Result<(), Error> {
        let mut socket = Pin::new(socket);
        let mut written = false;
        if self.probe.is_to_send() && socket.as_mut().poll_ready(context)?.is_ready() {
            socket.as_mut().start_send(Message::Ping(Bytes::new()))?;
            self.probe.sent();
            written = true;
        }
        if self.unflushed {
            // Flush first, or a client whose outbox is never empty would keep its sent bytes counted.
            match socket.as_mut().poll_flush(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(flushed) => flushed?,
            }
            self.unflushed = false;
            self.out.flushed();
            // The kernel has yet to send some of it, and the probe's ping is behind that.
            self.probe.waited_for_line(clock::now());
        }
        while self.out.next_bytes().is_some() && !self.out.is_deferred() {
            // The library may have written a part of a control frame.
            match socket.as_mut().poll_flush(context) {
                Poll::Pending => {
                    self.unflushed = true;
                    return Ok(());
                }
                Poll::Ready(flushed) => flushed?,
            }
            self.out.flushed();
            self.flow.send(self.out.pop_output());
            written = true;
        }
        if written || self.unflushed {
            match socket.poll_flush(context) {
                Poll::Pending => self.unflushed = true,
                Poll::Ready(flushed) => {
                    self.unflushed = false;
                    self.out.flushed();
                    flushed?;
                }
            }
        }
        Ok(())
    }
}

/// Interprets a client's close frame.
fn closed_with(frame: Option<&CloseFrame>) -> Wake {
    match frame {
        Some(frame) if frame.code == CloseCode::Size => Wake::SentTooLarge,
        // Browsers send 1001 when a page is reloaded. Scripts may not send it, so they use 4000.
        _ => Wake::Closed {
            returning: frame.is_some_and(|frame| matches!(u16::from(frame.code), 1001 | 4000)),
        },
    }
}

/// Looks for a close frame after a write has failed. A client may disconnect right after sending it, so the
/// write error can come first.
pub(super) fn last_words(socket: &mut Socket, context: &mut Context<'_>) -> Wake {
    while let Poll::Ready(Some(Ok(message))) = socket.poll_next_unpin(context) {
        if let Message::Close(frame) = message {
            return closed_with(frame.as_ref());
        }
    }
    Wake::Gone
}

/// Returns the close reason for a read error, or `None` if the client cannot be notified.
fn unreadable(error: Error) -> Option<CloseReason> {
    match error {
        Error::Capacity(_) => Some(CloseReason::TooLarge),
        Error::Utf8(_) => Some(CloseReason::Malformed),
        Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => None,
        Error::Protocol(_) => Some(CloseReason::Malformed),
        _ => None,
    }
}
