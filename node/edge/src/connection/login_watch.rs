//! Notices a client that disconnects while its login runs.
//!
//! Its device may have restarted and logged in again by then. The earlier login would evict that session, and
//! a client takes an eviction as final. The login itself is not cancelled, so that a wrong password still
//! counts against the rate limits.

use super::Socket;
use futures::StreamExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::{Error, Message};

pub(super) type Read = Option<Result<Message, Error>>;

/// Reads one message ahead, which the connection handles after the login.
#[derive(Default)]
pub(crate) struct LoginWatch {
    pub(super) has_left: Arc<AtomicBool>,
    pub(super) next: Option<Read>,
}

impl LoginWatch {
    pub(super) fn poll(&mut self, socket: &mut Socket, context: &mut Context<'_>) {
        if self.next.is_none()
            && let Poll::Ready(read) = socket.poll_next_unpin(context)
        {
            self.has_left.store(is_end(&read), Ordering::Relaxed);
            self.next = Some(read);
        }
    }
}

fn is_end(read: &Read) -> bool {
    matches!(
        read,
        None | Some(
            Ok(Message::Close(_))
                | Err(Error::Io(_) | Error::Protocol(ProtocolError::ResetWithoutClosingHandshake))
        )
    )
}
