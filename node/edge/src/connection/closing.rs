//! Ends a connection: when it closes, what its session releases, and the closing handshake.

use super::{Connection, Rejection, Socket};
use crate::outbox::Outbox;
use crate::unread::Unread;
use futures::{FutureExt, SinkExt, StreamExt};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tim_core::rebalance::SESSION_AGE_MIN_MS;
use tim_node_runtime::listener::Flow;
use tim_node_runtime::session::CloseReason;
use tim_node_runtime::{clock, random};
use tokio_tungstenite::tungstenite::{Error, Message, protocol::CloseFrame};

/// How long the last frames and the closing handshake may take.
const CLOSE_LIMIT: Duration = Duration::from_secs(2);
/// Mean delay before a rejected connection is closed. It is jittered because client libraries reconnect a
/// fixed time after a close, and would all return together after a failure.
const TURNED_AWAY_MS: u64 = 3_000;
/// Longest text of a close frame, in bytes (RFC 6455).
const CLOSE_TEXT_BYTES_MAX: usize = 123;
/// How long a client whose input is unreadable gets to read the close reason.
const UNREADABLE_LINGER: Duration = Duration::from_millis(500);

impl Connection {
    /// Stops reading, and closes the connection after a delay with `why` as the reason.
    pub(crate) fn turn_away(&mut self, mut why: String) {
        why.truncate(why.floor_char_boundary(CLOSE_TEXT_BYTES_MAX));
        let pause_ms = random::jittered_ms(TURNED_AWAY_MS);
        self.turned_away = Some(Box::new(Rejection {
            closes_at: clock::now().plus_ms(pause_ms),
            why,
        }));
    }

    /// Returns whether the connection can close now. A draining node first reports the outcomes of accepted
    /// messages, within a time limit.
    pub(super) fn may_close(&mut self) -> bool {
        match self.out.closing() {
            None => false,
            Some(CloseReason::Restart | CloseReason::Rebalance) if self.pending() > 0 => {
                let limit = CLOSE_LIMIT.as_millis() as u64;
                let by = *self.close_by.get_or_insert_with(|| clock::now().plus_ms(limit));
                clock::now() >= by
            }
            Some(_) => true,
        }
    }

    /// Returns whether the client can reconnect without losing anything. Calls and HTTP transfers do not
    /// depend on the connection.
    pub(super) fn may_move(&self) -> bool {
        let is_receiving = self.begun.is_some() || self.arriving.is_some();
        let is_writing = self.writers.as_ref().is_some_and(|writers| writers.is_writing());
        let is_busy = is_receiving || is_writing || self.is_deaf() || !self.background.is_empty();
        // After one reconnect, atim reconnects without end.
        let is_atim = self.live.as_ref().is_some_and(|live| live.is_atim);
        let is_young = clock::now().since_ms(self.opened) < SESSION_AGE_MIN_MS;
        !(is_busy || is_young || is_atim || self.uses_virtual_rooms)
    }

    fn pending(&self) -> usize {
        self.live.as_ref().map_or(0, |live| live.pending.length())
    }

    /// Makes the session's login token unusable, if it has one.
    pub(super) fn log_out(&mut self) {
        if let Some(grant) = self.grant.take() {
            grant.log_out();
        }
    }

    /// Unregisters the session everywhere.
    pub(super) fn leave(&mut self) {
        if self.out.closing() == Some(CloseReason::LoggedOut) {
            self.log_out();
        }
        self.grant = None;
        self.tenant_session = None;
        // They are not polled again, and may hold a place in a database's queue.
        self.operations.clear();
        self.background.finish(&self.edge.detached_reads);
        self.writers = None;
        self.mailboxes = None;
        self.attended = Vec::new();
        if let Some(guest) = self.guest.take() {
            self.edge.runtime.sessions.remove(guest.id);
            self.edge.runtime.streams.session_closed(guest.id);
        }
        if let Some(live) = self.live.take() {
            tracing::debug!(tim.session.id = live.id.0, reason = ?self.out.closing(), "session closed");
            live.save(&self.edge, &self.mailbox);
            live.forget(&self.edge);
            self.edge.runtime.session_closed(live.id);
            self.edge.runtime.streams.session_closed(live.id);
        }
        self.mailbox.close();
    }

    /// Sends the close reason and ends the connection, within [`CLOSE_LIMIT`].
    #[crate::boxed]
    pub(super) async fn end(mut self: Box<Self>, mut socket: Box<Socket>, reason: CloseReason) {
        let why = self.turned_away.take().map(|turned_away| turned_away.why);
        let why = why.unwrap_or_else(|| reason.text().to_owned());
        let mut unread = std::mem::take(&mut self.unread);
        if reason == CloseReason::TooSlow && !self.flow.is_sending() {
            // The queued frames are dropped, so their memory no longer counts.
            unread = Unread::default();
        }
        let place = self.unauthenticated.take();
        let evicted = poll_fn(|context| {
            place
                .as_ref()
                .map_or(Poll::Pending, |place| place.poll_yields(context))
        });
        let closing = close(&mut socket, &self.flow, &mut self.out, (reason, why));
        if reason == CloseReason::Yields {
            // It has lost its permit, so write only what the socket accepts at once.
            let _ = closing.now_or_never();
            return;
        }
        tokio::select! {
            biased;
            _ = closing => {}
            // Other connections need the memory of its unread output.
            () = poll_fn(|context| unread.poll_yields(context)) => {}
            // Another connection needs its socket.
            () = evicted => {}
            // The client does not complete the closing handshake.
            () = tokio::time::sleep(CLOSE_LIMIT) => {}
        }
    }
}

#[crate::boxed]
async fn close(
    socket: &mut Socket,
    flow: &Flow,
    out: &mut Outbox,
    (reason, why): (CloseReason, String),
) -> Result<(), Error> {
    while out.next_bytes().is_some() {
        let output = out.pop_output();
        // A client that does not read would not read these either.
        if reason != CloseReason::TooSlow {
            socket.flush().await?;
            flow.send(output);
        }
    }
    let frame = CloseFrame {
        code: reason.code().into(),
        reason: why.into(),
    };
    socket.send(Message::Close(Some(frame))).await?;
    if matches!(
        reason,
        CloseReason::TooLarge | CloseReason::LoginTooLarge | CloseReason::Malformed
    ) {
        // Closing with unread input resets the connection, which would discard the close reason.
        tokio::time::sleep(UNREADABLE_LINGER).await;
    }
    while let Some(Ok(message)) = socket.next().await {
        if matches!(message, Message::Close(_)) {
            break;
        }
    }
    Ok(())
}
