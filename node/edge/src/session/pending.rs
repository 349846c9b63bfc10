//! A session's messages that await their outcome, with the data for their responses and latency metrics.

use super::moderation::ModerationQueue;
use std::collections::VecDeque;
use std::sync::Arc;
use tim_core::conversation::Operation;
use tim_core::id::{AccountId, MessageKey, RoomId};
use tim_node_runtime::backlog::Backlog;
use tim_telemetry::slow::{self, Ended};
use tim_telemetry::waits::{self, Cause, Wait};
use tim_telemetry::{Span, names};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A message between its frame and its outcome.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) key: MessageKey,
    /// The command for an error response.
    pub(crate) tim_type: i8,
    /// The client's ID, for an error response.
    pub(crate) client_id: Option<i64>,
    pub(crate) operation: Operation,
    /// The recipient, or the account that the operation concerns.
    pub(crate) peer: AccountId,
    pub(crate) room: Option<RoomId>,
    /// Size of the body.
    pub(crate) bytes: usize,
    /// When its authorisation began.
    pub(crate) began: Instant,
    /// When it was authorised.
    pub(crate) since: Instant,
    /// When it entered its lane, which is later if it waited for the send hook.
    pub(crate) submitted: Instant,
    /// The root span, which ends with the response.
    pub(crate) span: Span,
    /// The `error.type` if the server has failed.
    pub(crate) server_error: Option<&'static str>,
    pub(crate) is_observed: bool,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.observe();
    }
}

impl Pending {
    /// Records the message once if it was slow or has failed, which gives it a span.
    pub(crate) fn observe(&mut self) {
        self.observe_with(slow::observe);
    }

    fn observe_with(&mut self, observe: fn(&Ended, &mut Span)) {
        if std::mem::replace(&mut self.is_observed, true) {
            return;
        }
        if self.submitted > self.since && slow::is_worth_explaining(self.submitted - self.since) {
            waits::attach(self.key.0, || {
                vec![Wait::new(Cause::SendHook, "", self.since, self.submitted)]
            });
        }
        let id = self.client_id.unwrap_or_else(|| self.key.wire_id());
        if self.span.is_recording() {
            self.span.set(slow::message_id(id));
        }
        let ended = Ended {
            server_error: self.server_error,
            message: Some((self.key.0, id)),
            ..Ended::new(&names::FRAME_MESSAGE, "message", self.began)
        };
        observe(&ended, &mut self.span);
    }
}

/// Reading from a client pauses once its pending message bodies total this many bytes.
const BYTES_MAX: usize = 1 << 20;

/// Frames up to this size are not counted, because they cost no more than their connection.
const SMALL_BYTES: usize = 4 << 10;

/// In the order of their frames; bounded by `limits.submissions_per_session_max` and in bytes.
#[derive(Debug)]
pub(crate) struct PendingQueue {
    waiting: VecDeque<Pending>,
    /// The newest of them, which are not in a lane yet.
    pub(crate) moderation: ModerationQueue,
    bytes: usize,
    /// Size of the current frame while it waits for a lookup before its submission.
    asked_about_bytes: usize,
    /// The pending bytes of all sessions on this node.
    of_node: Arc<Backlog>,
    /// Dropped once all messages have their outcome, to wake the waiters.
    settled: Vec<oneshot::Sender<()>>,
}

impl PendingQueue {
    pub(crate) fn new(of_node: Arc<Backlog>) -> Self {
        Self {
            waiting: VecDeque::new(),
            moderation: ModerationQueue::default(),
            bytes: 0,
            asked_about_bytes: 0,
            of_node,
            settled: Vec::new(),
        }
    }

    /// Returns a receiver that completes once the queue is empty, or `None` if it is empty already.
    pub(crate) fn until_settled(&mut self) -> Option<oneshot::Receiver<()>> {
        if self.waiting.is_empty() {
            return None;
        }
        let (settled, is_settled) = oneshot::channel();
        self.settled.retain(|waiter| !waiter.is_closed());
        self.settled.push(settled);
        Some(is_settled)
    }

    /// Adds a message, or returns it if the node has no room for its body.
    pub(crate) fn push(&mut self, pending: Pending) -> Option<Pending> {
        if !self.of_node.take(pending.bytes) {
            return Some(pending);
        }
        self.bytes += pending.bytes;
        self.waiting.push_back(pending);
        None
    }

    /// Returns whether the message with this key has no outcome yet.
    pub(crate) fn contains(&self, key: MessageKey) -> bool {
        self.waiting.iter().any(|pending| pending.key == key)
    }

    /// Removes the message with this key, which is nearly always the oldest.
    pub(crate) fn take(&mut self, key: MessageKey) -> Option<Pending> {
        let place = self.waiting.iter().position(|pending| pending.key == key)?;
        let pending = self.waiting.remove(place)?;
        self.give_back(pending.bytes);
        if self.waiting.is_empty() {
            // An idle session keeps no buffer. Dropping the senders wakes the waiters.
            self.waiting = VecDeque::new();
            self.settled = Vec::new();
        }
        Some(pending)
    }

    /// Records that the message with this key enters its lane now.
    pub(crate) fn note_submitted(&mut self, key: MessageKey) {
        if let Some(pending) = self.waiting.iter_mut().find(|pending| pending.key == key) {
            pending.submitted = Instant::now();
        }
    }

    fn give_back(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.of_node.give_back(bytes);
    }

    /// Returns whether the node has room to hold a frame of this size while it waits.
    pub(crate) fn has_room(&self, frame_bytes: usize) -> bool {
        frame_bytes <= SMALL_BYTES || self.of_node.has_room(frame_bytes)
    }

    /// Counts the current frame while it waits for a lookup.
    pub(crate) fn begin_asking(&mut self, frame_bytes: usize) {
        if frame_bytes > SMALL_BYTES && self.asked_about_bytes == 0 {
            self.asked_about_bytes = frame_bytes;
            self.of_node.note(frame_bytes);
        }
    }

    /// Stops counting that frame, and returns its size.
    pub(crate) fn end_asking(&mut self) -> usize {
        let frame_bytes = std::mem::take(&mut self.asked_about_bytes);
        self.of_node.give_back(frame_bytes);
        frame_bytes
    }

    pub(crate) fn length(&self) -> usize {
        self.waiting.len()
    }

    /// Returns how many of them do not wait for the send hook.
    pub(crate) fn in_lanes(&self) -> usize {
        self.length().saturating_sub(self.moderation.length())
    }

    /// Returns whether reading must pause until outcomes arrive.
    pub(crate) fn is_full(&self, length_max: usize) -> bool {
        self.length() >= length_max || self.bytes >= BYTES_MAX
    }
}

/// The engine counts the messages that are still in lanes once it learns that the session has closed.
impl Drop for PendingQueue {
    fn drop(&mut self) {
        self.end_asking();
        self.give_back(self.bytes);
        let in_lanes = self.in_lanes();
        for (place, pending) in self.waiting.iter_mut().enumerate() {
            if place < in_lanes {
                pending.observe_with(slow::observe_abandoned);
            } else {
                // It has waited for the send hook until now.
                pending.submitted = Instant::now();
                pending.observe();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(number: u8, bytes: usize) -> Pending {
        Pending {
            key: MessageKey([number; 16]),
            tim_type: 90,
            client_id: None,
            operation: Operation::Message,
            peer: AccountId::new("peer").unwrap(),
            room: None,
            bytes,
            began: Instant::now(),
            since: Instant::now(),
            submitted: Instant::now(),
            span: Span::none(),
            server_error: None,
            is_observed: false,
        }
    }

    #[test]
    fn waiter_wakes_after_the_last_outcome() {
        let mut queue = PendingQueue::new(Arc::new(Backlog::new(BYTES_MAX)));
        assert!(queue.until_settled().is_none());
        for number in [1, 2] {
            assert!(queue.push(pending(number, 1)).is_none());
        }
        let mut settled = queue.until_settled().unwrap();
        assert!(queue.take(MessageKey([2; 16])).is_some());
        assert_eq!(settled.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        assert!(queue.take(MessageKey([1; 16])).is_some());
        assert_eq!(settled.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }

    #[test]
    fn pending_bytes_are_limited_per_session_and_per_node() {
        let of_node = Arc::new(Backlog::new(3 * BYTES_MAX));
        let [mut one, mut other] = [(); 2].map(|()| PendingQueue::new(Arc::clone(&of_node)));
        assert!(one.push(pending(1, BYTES_MAX - 1)).is_none());
        assert!(!one.is_full(10) && one.is_full(1));
        assert!(one.push(pending(2, BYTES_MAX)).is_none());
        assert!(one.is_full(10));
        assert!(
            other.push(pending(3, 2 * BYTES_MAX)).is_some(),
            "no room in the node"
        );
        assert!(one.take(MessageKey([2; 16])).is_some());
        assert!(!one.is_full(10));
        drop(one);
        assert!(other.push(pending(3, 3 * BYTES_MAX)).is_none());
    }
}
