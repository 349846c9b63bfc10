//! Frames on their way to one client: bounded, so that a client that does not read costs bounded memory.
//!
//! Frames that are stored nowhere wait apart ([`Unstored`]) and go out when nothing else waits. So a stream or a file that is too
//! fast for its receiver does not end the connection, and messages pass it.

use crate::unstored::{Lane, Unstored};
use bytes::Bytes;
use std::collections::VecDeque;
use tim_node_runtime::session::CloseReason;
use tim_wire::ServerFrame;

/// What waits to be written, and whether the connection shall end after it.
#[derive(Debug)]
pub(crate) struct Outbox {
    frames: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// Length of the largest frame since nothing waited.
    largest_bytes: usize,
    limit_bytes: usize,
    /// The first frame to be confirmed that was taken and has not all gone out.
    in_hand: Option<u32>,
    /// Bytes that were taken and have not all gone out.
    in_hand_bytes: usize,
    /// Boxed: few clients have any. Never empty.
    unstored: Option<Box<Unstored>>,
    unstored_limit_bytes: usize,
    closing: Option<CloseReason>,
}

impl Outbox {
    /// So many bytes may wait beside the largest frame, which may have any size.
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
            closing: None,
        }
    }

    /// Adds a frame. Beyond the limit the connection is closed: nothing stored is lost by that, it is delivered again.
    pub(crate) fn push(&mut self, frame: Bytes) {
        self.waiting_bytes += frame.len();
        self.largest_bytes = self.largest_bytes.max(frame.len());
        self.frames.push_back(frame);
        if self.waiting_bytes > self.limit_bytes + self.largest_bytes {
            self.close(CloseReason::TooSlow);
        }
    }

    /// Adds a frame of a live stream; how many were dropped for it.
    pub(crate) fn push_stream(&mut self, frame: Bytes) -> u64 {
        self.push_unstored(Lane::Stream, frame)
    }

    /// Adds a frame for the account that is not stored; how many were dropped for it. While the client keeps up it has its place
    /// among the messages.
    pub(crate) fn push_relayed(&mut self, frame: Bytes) -> u64 {
        if self.is_behind() || self.unstored.as_deref().is_some_and(Unstored::has_relayed) {
            return self.push_unstored(Lane::Relayed, frame);
        }
        self.push(frame);
        0
    }

    fn push_unstored(&mut self, lane: Lane, frame: Bytes) -> u64 {
        let unstored = self.unstored.get_or_insert_default();
        unstored.push(lane, frame, self.unstored_limit_bytes)
    }

    fn pop_unstored(&mut self) -> Option<Bytes> {
        let frame = self.unstored.as_mut()?.pop();
        self.unstored.take_if(|unstored| unstored.count() == 0);
        frame
    }

    /// Takes the next frame; one that waits apart when there is no other.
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
            self.frames = VecDeque::new();
            self.largest_bytes = 0;
        }
        Some(frame)
    }

    /// Everything that was taken has gone out.
    pub(crate) fn flushed(&mut self) {
        self.in_hand = None;
        self.in_hand_bytes = 0;
    }

    /// The sync id of the first frame to be confirmed that has not gone out.
    pub(crate) fn first_unwritten(&self) -> Option<u32> {
        self.in_hand.or_else(|| self.frames.iter().find_map(sync_id))
    }

    /// Drops the frames that wait apart; how many there were.
    pub(crate) fn drop_unstored(&mut self) -> u64 {
        self.unstored.take().map_or(0, |unstored| unstored.count() as u64)
    }

    /// Bytes that the client has not taken, but for those that wait apart.
    pub(crate) fn held_bytes(&self) -> usize {
        self.waiting_bytes + self.in_hand_bytes
    }

    /// Bytes that wait apart.
    pub(crate) fn unstored_bytes(&self) -> usize {
        self.unstored.as_deref().map_or(0, Unstored::bytes)
    }

    /// Whether the client is so far behind that whatever can wait has to.
    pub(crate) fn is_behind(&self) -> bool {
        self.waiting_bytes > self.limit_bytes / 2
    }

    /// The connection shall end; the first reason counts.
    pub(crate) fn close(&mut self, reason: CloseReason) {
        self.closing.get_or_insert(reason);
    }

    /// Why it shall end, if it shall.
    pub(crate) fn closing(&self) -> Option<CloseReason> {
        self.closing
    }

    /// Length of the next frame, if any waits.
    pub(crate) fn next_bytes(&self) -> Option<usize> {
        let unstored = || self.unstored.as_ref()?.front();
        self.frames.front().or_else(unstored).map(Bytes::len)
    }
}

/// What the client confirms a frame by.
fn sync_id(frame: &Bytes) -> Option<u32> {
    let parsed = ServerFrame::parse(frame.clone()).ok()?;
    parsed.sync_id.map(i32::cast_unsigned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::Command;
    use tim_wire::frame::server_frame;

    #[test]
    fn a_client_that_does_not_read_is_closed_and_one_large_frame_is_no_reason() {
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
    fn what_has_not_gone_out_is_known() {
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
    }

    #[test]
    fn a_stream_goes_behind_everything_else() {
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
    fn streams_that_wait_can_be_dropped_and_nothing_else() {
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
