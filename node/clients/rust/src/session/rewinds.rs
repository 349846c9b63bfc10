//! The server's rewind epoch, and the push request that is repeated when it changes.

use std::time::Duration;

use bytes::Bytes;
use tim_wire::extension::{self, TimEvent, TimResponse, event};
use tim_wire::{Encoding, ServerFrame, WireStruct as _};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::backoff::{self, NO_JITTER};
use crate::{Advice, Rejection};

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Rewinds {
    epoch: watch::Sender<i64>,
    /// The ID and frame of the application's last change of its push registration.
    push: Option<(i64, Bytes)>,
    /// Whether the server may have lost that change.
    is_owed: bool,
    /// When to send it next. Unset while there is no connection.
    due: Option<Instant>,
    attempts: u32,
}

impl Rewinds {
    pub(crate) fn new() -> Self {
        Self {
            epoch: watch::channel(0).0,
            push: None,
            is_owed: false,
            due: None,
            attempts: 0,
        }
    }

    /// Sets the epoch of the first login, and returns a receiver of its changes.
    pub(crate) fn start(&self, epoch: i64) -> watch::Receiver<i64> {
        self.epoch.send_replace(epoch);
        self.epoch.subscribe()
    }

    /// Takes the epoch of a later login or of an event, and returns whether it has changed.
    pub(super) fn observe(&mut self, epoch: i64, now: Instant) -> bool {
        let has_changed = *self.epoch.borrow() != epoch;
        if has_changed {
            self.epoch.send_replace(epoch);
            self.is_owed = self.push.is_some();
        }
        self.due = self.is_owed.then_some(now);
        self.attempts = 0;
        has_changed
    }

    pub(crate) fn keep_push(&mut self, id: i64, frame: Bytes) {
        self.push = Some((id, frame));
    }

    /// Returns whether the response is that of the push request.
    pub(super) fn responded(&mut self, response: &TimResponse) -> bool {
        if self.push.as_ref().is_none_or(|(id, _)| Some(*id) != response.id) {
            return false;
        }
        let rejection = response.error.clone().map(Rejection::of_error);
        if rejection.is_none_or(|rejection| rejection.advice() != Advice::RetryLater) {
            self.is_owed = false;
            self.due = None;
        }
        true
    }

    pub(super) const fn disconnected(&mut self) {
        self.due = None;
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Returns the push request if it is due.
    pub(super) fn tick(&mut self, now: Instant) -> Option<Bytes> {
        self.due.filter(|due| *due <= now)?;
        self.due = Some(now + backoff::delay(BACKOFF_MIN, BACKOFF_MAX, self.attempts, NO_JITTER));
        self.attempts = self.attempts.saturating_add(1);
        self.push.as_ref().map(|(_, frame)| frame.clone())
    }
}

/// Returns the event that the server would have sent to a client that had stayed connected.
pub(super) fn event_frame(epoch: i64, encoding: Encoding) -> ServerFrame {
    let response = TimResponse {
        event: Some(TimEvent {
            kind: event::REWIND.to_owned(),
            rewind_epoch: Some(epoch),
            ..TimEvent::default()
        }),
        ..TimResponse::default()
    };
    ServerFrame {
        number: extension::COMMAND,
        sync_id: None,
        payload: response.encode_payload(encoding),
    }
}
