//! Messages that were sent and have no outcome yet, in the order sent.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tim_wire::{TimAck, TimMessage};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::Span;

use crate::{Rejection, SendError, Sent};

/// A message in flight.
#[derive(Debug)]
pub(crate) struct Outgoing {
    /// Its ID, which matches it with its echo.
    pub(crate) id: i64,
    /// Its command, which a rejection names.
    pub(crate) tim_type: i8,
    /// The frame. It is resent byte for byte, so that the server recognises the duplicate.
    pub(crate) frame: Bytes,
    /// Receives the outcome.
    pub(crate) receipt: oneshot::Sender<Result<Sent, SendError>>,
    /// Receives the echo itself, if the sender needs the stored content.
    pub(crate) echo: Option<oneshot::Sender<TimMessage>>,
    /// The span from sending to the outcome.
    pub(crate) span: Span,
}

impl Outgoing {
    fn end(self, outcome: Result<Sent, SendError>) {
        if let Err(error) = &outcome {
            self.span.record("error.type", error_type(error));
        }
        // The receipt may have been dropped.
        let _ = self.receipt.send(outcome);
    }
}

fn error_type(error: &SendError) -> &'static str {
    match error {
        SendError::Rejected(_) => "rejected",
        SendError::Disconnected => "disconnected",
        SendError::Timeout => "timeout",
        SendError::Closed => "closed",
        SendError::TooLarge { .. } => "too_large",
    }
}

#[derive(Debug)]
pub(crate) struct Outbox {
    timeout: Duration,
    /// All have the same timeout, so the first expires first.
    waiting: VecDeque<(Instant, Outgoing)>,
}

impl Outbox {
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            waiting: VecDeque::new(),
        }
    }

    pub(crate) fn push(&mut self, outgoing: Outgoing, now: Instant) {
        self.waiting.push_back((now + self.timeout, outgoing));
    }

    /// Returns all frames, in order.
    pub(crate) fn frames(&self) -> impl Iterator<Item = Bytes> + '_ {
        self.waiting.iter().map(|(_, outgoing)| outgoing.frame.clone())
    }

    /// Completes the message that this is the echo of. Returns whether there was one.
    pub(crate) fn echoed(&mut self, message: &TimMessage) -> bool {
        let Some(id) = message.id else {
            return false;
        };
        let sent = Sent {
            id,
            mid: message.mid,
            timestamp: message.timestamp,
        };
        let Some(mut outgoing) = self.take(|outgoing| outgoing.id == id) else {
            return false;
        };
        if let Some(echo) = outgoing.echo.take() {
            let _ = echo.send(message.clone());
        }
        outgoing.end(Ok(sent));
        true
    }

    /// Fails the message that this ack rejects. Returns whether there was one.
    ///
    /// TimCluster puts the message's ID in `t2`. Upstream tim sends no ID but reports errors in order, so the
    /// ack then concerns the oldest message of that command.
    pub(crate) fn rejected(&mut self, ack: &TimAck) -> bool {
        let outcome = Err(SendError::Rejected(Rejection::of(ack)));
        match ack.t2 {
            Some(id) => self.end(|outgoing| outgoing.id == id, outcome),
            None => self.end(|outgoing| outgoing.tim_type == ack.tim_type, outcome),
        }
    }

    /// Fails the largest message, unless a frame outside the outbox was larger.
    pub(crate) fn refuse_largest(&mut self, largest_elsewhere: usize, mut reason: Rejection) {
        let largest = self
            .waiting
            .iter()
            .max_by_key(|(_, outgoing)| outgoing.frame.len());
        let Some((id, length)) = largest.map(|(_, outgoing)| (outgoing.id, outgoing.frame.len())) else {
            return;
        };
        if length >= largest_elsewhere {
            reason.info = format!("{}; this message's frame is {length} bytes", reason.info);
            self.end(|outgoing| outgoing.id == id, Err(SendError::Rejected(reason)));
        }
    }

    fn take(&mut self, which: impl Fn(&Outgoing) -> bool) -> Option<Outgoing> {
        let place = self.waiting.iter().position(|(_, outgoing)| which(outgoing))?;
        self.waiting.remove(place).map(|(_, outgoing)| outgoing)
    }

    fn end(&mut self, which: impl Fn(&Outgoing) -> bool, outcome: Result<Sent, SendError>) -> bool {
        let Some(outgoing) = self.take(which) else {
            return false;
        };
        outgoing.end(outcome);
        true
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.waiting.front().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        while let Some((_, outgoing)) = self.waiting.pop_front_if(|(deadline, _)| *deadline <= now) {
            outgoing.end(Err(SendError::Timeout));
        }
    }
}

/// Fails all remaining messages, so that no receipt waits forever.
impl Drop for Outbox {
    fn drop(&mut self) {
        for (_, outgoing) in self.waiting.drain(..) {
            outgoing.end(Err(SendError::Closed));
        }
    }
}
