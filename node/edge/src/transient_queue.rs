//! Transient frames that are queued for a slow connection. At the limit, the oldest are dropped.
//!
//! A live stream can be too fast for its whole duration. Frames for the account itself, such as a file or the
//! end of a call, therefore have their own lane. They are sent before any stream, and dropped only when no
//! stream frame is left.

use bytes::Bytes;
use std::collections::VecDeque;

/// Minimum accounted size of a frame: roughly its allocation and its queue slot.
const FRAME_BYTES_MIN: usize = 128;

/// A frame's queue. Each lane keeps its order.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lane {
    /// Big data, presence, and messages of odType 5.
    Relayed,
    /// Frames of virtual rooms.
    Stream,
}

/// The transient frames of one client.
#[derive(Debug, Default)]
pub(super) struct TransientQueue {
    relayed: VecDeque<Bytes>,
    streams: VecDeque<Bytes>,
    bytes: usize,
}

fn counted_bytes(frame: &Bytes) -> usize {
    frame.len().max(FRAME_BYTES_MIN)
}

impl TransientQueue {
    /// Queues a frame, and returns the number dropped to stay within the limit. A single frame may have any
    /// size.
    pub(super) fn push(&mut self, lane: Lane, frame: Bytes, limit_bytes: usize) -> u64 {
        self.bytes += counted_bytes(&frame);
        match lane {
            Lane::Relayed => self.relayed.push_back(frame),
            Lane::Stream => self.streams.push_back(frame),
        }
        let mut dropped = 0;
        while self.bytes > limit_bytes
            && self.count() > 1
            && let Some(oldest) = self.streams.pop_front().or_else(|| self.relayed.pop_front())
        {
            self.bytes -= counted_bytes(&oldest);
            dropped += 1;
        }
        dropped
    }

    /// Returns the next frame to send.
    pub(super) fn front(&self) -> Option<&Bytes> {
        self.relayed.front().or_else(|| self.streams.front())
    }

    pub(super) fn pop(&mut self) -> Option<Bytes> {
        let frame = self.relayed.pop_front().or_else(|| self.streams.pop_front())?;
        self.bytes -= counted_bytes(&frame);
        Some(frame)
    }

    pub(super) fn has_relayed(&self) -> bool {
        !self.relayed.is_empty()
    }

    pub(super) fn count(&self) -> usize {
        self.relayed.len() + self.streams.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pushes one-byte frames into a queue for three, and returns the remaining ones in sending order.
    fn left_of(pushed: &[(Lane, u8)]) -> Vec<u8> {
        let mut unstored = TransientQueue::default();
        let mut dropped = 0;
        for (lane, byte) in pushed {
            dropped += unstored.push(*lane, Bytes::from(vec![*byte]), 3 * FRAME_BYTES_MIN);
        }
        let mut left = Vec::new();
        while let Some(front) = unstored.front().cloned() {
            left.push(front[0]);
            assert_eq!(unstored.pop(), Some(front));
        }
        assert_eq!(
            (dropped, unstored.bytes()),
            ((pushed.len() - left.len()) as u64, 0)
        );
        left
    }

    #[test]
    fn oldest_frames_are_dropped_even_if_tiny() {
        for lane in [Lane::Relayed, Lane::Stream] {
            assert_eq!(left_of(&[1, 2, 3, 4, 5].map(|byte| (lane, byte))), [3, 4, 5]);
        }
    }

    #[test]
    fn stream_neither_delays_nor_displaces_account_frames() {
        use Lane::{Relayed, Stream};
        let pushed = [(Relayed, 1), (Stream, 2), (Stream, 3), (Stream, 4), (Relayed, 5)];
        assert_eq!(left_of(&pushed), [1, 5, 4]);
    }

    #[test]
    fn one_frame_may_be_larger_than_the_limit() {
        let mut unstored = TransientQueue::default();
        assert_eq!(unstored.push(Lane::Stream, Bytes::from(vec![0; 2_000]), 1_000), 0);
        assert_eq!(unstored.push(Lane::Stream, Bytes::from(vec![0; 200]), 1_000), 1);
        assert_eq!(unstored.bytes(), 200);
    }
}
