//! The outgoing frames of one client. The queue is bounded, so that a client that does not read costs limited
//! memory.
//!
//! Transient frames have a separate queue ([`TransientQueue`]) and are sent when nothing else is pending. A
//! stream or file that is too fast for its receiver therefore does not close the connection, and messages
//! overtake it.

use crate::receipt;
use crate::transient_queue::{Lane, TransientQueue};
use bytes::Bytes;
use std::collections::VecDeque;
use tim_core::time::Moment;
use tim_node_runtime::listener::Output;
use tim_node_runtime::session::CloseReason;
use tim_node_runtime::spare::{self, Spares};
use tim_wire::frame::FLAG;

/// More bytes of responses are written at once.
const DEFERRED_BYTES_MAX: usize = 1 << 10;
/// A deferral begins at most this often, so that it costs a client that awaits each response little time.
const DEFERRAL_INTERVAL_MS: u64 = 400;

thread_local! {
    static QUEUES: Spares<VecDeque<Bytes>> = const { Spares::new(Vec::new()) };
}

/// The frames to write, and whether the connection closes afterwards.
#[derive(Debug)]
pub(crate) struct Outbox {
    frames: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// Length of the largest frame since the queue was last empty.
    largest_bytes: usize,
    limit_bytes: usize,
    /// The sync ID of the first frame that needs confirmation and was dequeued but not yet flushed.
    in_hand: Option<u32>,
    /// Bytes that were dequeued but not yet flushed.
    in_hand_bytes: usize,
    /// Boxed, because few clients have any. Never empty.
    unstored: Option<Box<TransientQueue>>,
    unstored_limit_bytes: usize,
    /// All queued frames are responses that wait for another frame.
    is_deferred: bool,
    next_deferral: Moment,
    closing: Option<CloseReason>,
}

impl Outbox {
    /// The limit excludes the largest frame, which may have any size.
    pub(crate) fn new(limit_bytes: usize, unstored_limit_bytes: usize) -> Self {
        Self {
            frames: VecDeque::new(),
            waiting_bytes: 0,
            largest_bytes: 0,
            limit_bytes,
            in_hand: None,
            in_hand_bytes: 0,
            unstored: None,
            unstored_limit_bytes,
            is_deferred: false,
            next_deferral: Moment(0),
            closing: None,
        }
    }

    /// Queues a frame. Exceeding the limit closes the connection, which loses no stored message because it is
    /// redelivered.
    pub(crate) fn push(&mut self, frame: Bytes) {
        self.end_deferral();
        self.waiting_bytes += frame.len();
        self.largest_bytes = self.largest_bytes.max(frame.len());
        self.reserve(1);
        self.frames.push_back(frame);
        if self.waiting_bytes > self.limit_bytes + self.largest_bytes {
            self.close(CloseReason::TooSlow);
        }
    }

    /// Queues a response that may wait to share a write with the next frame. A deferral begins only if
    /// `schedule_end` returns true, having arranged a call of [`Self::end_deferral`].
    pub(crate) fn push_deferred(&mut self, frame: Bytes, now: Moment, schedule_end: impl FnOnce() -> bool) {
        let begins = self.next_bytes().is_none() && now >= self.next_deferral && schedule_end();
        if begins {
            self.next_deferral = now.plus_ms(DEFERRAL_INTERVAL_MS);
        }
        let may_wait = begins || self.is_deferred;
        self.push(frame);
        self.is_deferred = may_wait && self.waiting_bytes <= DEFERRED_BYTES_MAX;
    }

    pub(crate) fn end_deferral(&mut self) {
        self.is_deferred = false;
    }

    /// Returns whether all queued frames wait for another one.
    pub(crate) fn is_deferred(&self) -> bool {
        self.is_deferred
    }

    /// Requests a receipt for all earlier frames, under `sync_id`.
    pub(crate) fn ask_receipt(&mut self, sync_id: u32) {
        self.push(receipt::request(sync_id));
    }

    /// Makes room for the frames of a batch.
    pub(crate) fn reserve(&mut self, frames: usize) {
        if self.frames.capacity() == 0 {
            self.frames = spare::take(&QUEUES);
        }
        self.frames.reserve(frames);
    }

    /// Queues a frame of a live stream. Returns the number of frames dropped to make room.
    pub(crate) fn push_stream(&mut self, frame: Bytes) -> u64 {
        self.push_unstored(Lane::Stream, frame)
    }

    /// Queues a transient frame for the account, in order with messages while the client keeps up. Returns
    /// the number of frames dropped to make room.
    pub(crate) fn push_relayed(&mut self, frame: Bytes) -> u64 {
        if self.is_behind() || self.unstored.as_deref().is_some_and(TransientQueue::has_relayed) {
            return self.push_unstored(Lane::Relayed, frame);
        }
        self.push(frame);
        0
    }

    fn push_unstored(&mut self, lane: Lane, frame: Bytes) -> u64 {
        self.end_deferral();
        let unstored = self.unstored.get_or_insert_default();
        unstored.push(lane, frame, self.unstored_limit_bytes)
    }

    fn pop_unstored(&mut self) -> Option<Bytes> {
        let frame = self.unstored.as_mut()?.pop();
        self.unstored.take_if(|unstored| unstored.count() == 0);
        frame
    }

    /// Dequeues the next frame. Transient frames come last.
    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        let Some(frame) = self.frames.pop_front() else {
            let frame = self.pop_unstored()?;
            self.in_hand_bytes += frame.len();
            return Some(frame);
        };
        self.waiting_bytes -= frame.len();
        self.in_hand = self.in_hand.or_else(|| sync_id(&frame));
        self.in_hand_bytes += frame.len();
        if self.frames.is_empty() {
            // An idle connection keeps no buffer.
            let bytes = self.frames.capacity() * size_of::<Bytes>();
            spare::put(&QUEUES, std::mem::take(&mut self.frames), bytes);
            self.largest_bytes = 0;
        }
        Some(frame)
    }

    /// Dequeues the frames of one write.
    pub(crate) fn pop_output(&mut self) -> Box<Output> {
        let unstored = self.unstored.as_deref().map_or(0, TransientQueue::count);
        let bytes = self.waiting_bytes + self.unstored_bytes();
        let mut output = Output::for_queue(self.frames.len() + unstored, bytes);
        while self.next_bytes().is_some_and(|bytes| output.takes(bytes))
            && let Some(frame) = self.pop()
        {
            receipt::write(frame, &mut output);
        }
        output
    }

    /// Records that all dequeued frames have been flushed.
    pub(crate) fn flushed(&mut self) {
        self.in_hand = None;
        self.in_hand_bytes = 0;
    }

    /// Returns the sync ID of the first unflushed frame that needs confirmation.
    pub(crate) fn first_unwritten(&self) -> Option<u32> {
        self.in_hand.or_else(|| self.frames.iter().find_map(sync_id))
    }

    /// Drops the queue of transient frames, and returns their number.
    pub(crate) fn drop_unstored(&mut self) -> u64 {
        self.unstored.take().map_or(0, |unstored| unstored.count() as u64)
    }

    /// Returns the unflushed bytes, excluding the queue of transient frames.
    pub(crate) fn held_bytes(&self) -> usize {
        self.waiting_bytes + self.in_hand_bytes
    }

    /// Returns the bytes in the queue of transient frames.
    pub(crate) fn unstored_bytes(&self) -> usize {
        self.unstored.as_deref().map_or(0, TransientQueue::bytes)
    }

    /// Returns whether the client is so far behind that deferrable output must wait.
    pub(crate) fn is_behind(&self) -> bool {
        self.waiting_bytes > self.limit_bytes / 2
    }

    /// Marks the connection for closing. The first reason wins.
    pub(crate) fn close(&mut self, reason: CloseReason) {
        self.closing.get_or_insert(reason);
    }

    /// Returns the close reason, if the connection is closing.
    pub(crate) fn closing(&self) -> Option<CloseReason> {
        self.closing
    }

    /// Returns the length of the next frame, if any.
    pub(crate) fn next_bytes(&self) -> Option<usize> {
        let unstored = || self.unstored.as_ref()?.front();
        self.frames.front().or_else(unstored).map(Bytes::len)
    }
}

/// Returns the ID with which the client confirms a frame.
fn sync_id(frame: &Bytes) -> Option<u32> {
    let [first, sync_id @ ..] = *frame.first_chunk::<5>()?;
    (first & FLAG != 0).then(|| u32::from_be_bytes(sync_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::Command;
    use tim_wire::frame::server_frame;

    #[test]
    fn slow_client_is_closed_but_not_for_one_large_frame() {
        let mut outbox = Outbox::new(10, 10);
        outbox.push(Bytes::from_static(b"a frame larger than the limit"));
        assert_eq!(outbox.closing(), None);
        assert!(outbox.is_behind());
        outbox.push(Bytes::from_static(b"ten bytes."));
        assert_eq!(outbox.closing(), None);
        outbox.push(Bytes::from_static(b"x"));
        assert_eq!(outbox.closing(), Some(CloseReason::TooSlow));
        assert_eq!(std::iter::from_fn(|| outbox.pop()).count(), 3);
        assert!(!outbox.is_behind() && outbox.next_bytes().is_none());
    }

    #[test]
    fn response_waits_for_the_next_frame_but_not_twice_in_a_row() {
        let mut outbox = Outbox::new(10_000, 1_000);
        let defers = |outbox: &mut Outbox, at_ms: u64, is_busy: bool| {
            outbox.push_deferred("response".into(), Moment(at_ms), || is_busy);
            outbox.is_deferred()
        };
        let written = |outbox: &mut Outbox| {
            assert!(!outbox.is_deferred());
            Vec::from_iter(std::iter::from_fn(|| outbox.pop()))
        };
        assert!(!defers(&mut outbox, 0, false));
        assert!(!defers(&mut outbox, 0, true), "an earlier frame is due");
        assert_eq!(written(&mut outbox).len(), 2);
        assert!(defers(&mut outbox, 0, true) && defers(&mut outbox, 1, true));
        outbox.push("message".into());
        assert_eq!(written(&mut outbox), ["response", "response", "message"]);
        assert!(!defers(&mut outbox, DEFERRAL_INTERVAL_MS - 1, true));
        assert_eq!(written(&mut outbox).len(), 1);
        assert!(defers(&mut outbox, DEFERRAL_INTERVAL_MS, true));
        outbox.push_stream("piece".into());
        assert_eq!(written(&mut outbox), ["response", "piece"]);
        while defers(&mut outbox, 2 * DEFERRAL_INTERVAL_MS, true) {}
        assert_eq!(written(&mut outbox).len(), DEFERRED_BYTES_MAX / 8 + 1);
    }

    #[test]
    fn first_unflushed_frame_is_tracked() {
        let confirmable = |sync_id| server_frame(Command::Message, Some(sync_id), b"text");
        let mut outbox = Outbox::new(1_000, 10);
        outbox.push(server_frame(Command::Ack, None, b"answer"));
        assert_eq!(outbox.first_unwritten(), None);
        outbox.push(confirmable(7));
        outbox.push(confirmable(8));
        assert_eq!(outbox.first_unwritten(), Some(7));
        assert_eq!(std::iter::from_fn(|| outbox.pop()).count(), 3);
        assert_eq!(outbox.first_unwritten(), Some(7), "the socket has not taken it");
        outbox.flushed();
        assert_eq!(outbox.first_unwritten(), None);
        outbox.ask_receipt(9);
        assert_eq!(outbox.first_unwritten(), Some(9));
    }

    #[test]
    fn stream_frames_are_sent_last() {
        let mut outbox = Outbox::new(10, 1_000);
        let piece = Bytes::from(vec![0; 400]);
        assert_eq!([(); 3].map(|()| outbox.push_stream(piece.clone())), [0, 0, 1]);
        outbox.push(Bytes::from_static(b"message"));
        assert!(outbox.closing().is_none());
        assert_eq!((outbox.held_bytes(), outbox.unstored_bytes()), (7, 800));
        let order: Vec<Bytes> = std::iter::from_fn(|| outbox.pop()).collect();
        assert_eq!(order, [&b"message"[..], &piece, &piece]);
        assert!(outbox.next_bytes().is_none());
        assert_eq!((outbox.held_bytes(), outbox.unstored_bytes()), (807, 0));
        outbox.flushed();
        assert_eq!(outbox.held_bytes(), 0);
    }

    #[test]
    fn pieces_of_a_file_keep_their_order_while_the_client_catches_up() {
        let mut outbox = Outbox::new(10, 1_000);
        for piece in ["piece 1", "piece 2", "piece 3"] {
            assert_eq!(outbox.push_relayed(piece.into()), 0);
        }
        assert_eq!(outbox.pop().unwrap(), "piece 1");
        outbox.push_relayed("piece 4".into());
        outbox.push("message".into());
        assert!(outbox.closing().is_none());
        let order: Vec<Bytes> = std::iter::from_fn(|| outbox.pop()).collect();
        assert_eq!(order, ["message", "piece 2", "piece 3", "piece 4"]);
    }

    #[test]
    fn only_queued_transient_frames_are_dropped() {
        let mut outbox = Outbox::new(10, 1_000);
        for frame in [&b"one"[..], b"two", b"three"] {
            outbox.push_stream(Bytes::from_static(frame));
        }
        outbox.push(Bytes::from_static(b"message"));
        assert_eq!(outbox.drop_unstored(), 3);
        assert_eq!(outbox.unstored_bytes(), 0);
        outbox.push_stream(Bytes::from_static(b"four"));
        let order: Vec<Bytes> = std::iter::from_fn(|| outbox.pop()).collect();
        assert_eq!(order, [&b"message"[..], b"four"]);
    }
}
