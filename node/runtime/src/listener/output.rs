//! Outgoing WebSocket messages that share a write.

use crate::spare::{self, Spares};
use bytes::{Buf as _, BufMut as _, Bytes};

/// A larger frame is not copied, and has a write of its own.
const LARGE_BYTES: usize = 4 << 10;
/// The most bytes that are copied for one write.
const BATCH_BYTES: usize = 16 << 10;
const SMALL_HEADER_BYTES_MAX: usize = 4;
/// First bytes of unfragmented messages.
const BINARY: u8 = 0x82;
const PING: u8 = 0x89;
/// Length markers: the real length follows in two or in eight bytes.
const LENGTH_OF_TWO_BYTES: u8 = 126;
const LENGTH_OF_EIGHT_BYTES: u8 = 127;

thread_local! {
    static OUTPUTS: Spares<Box<Output>> = const { Spares::new(Vec::new()) };
}

/// Either small messages, or a large one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Output {
    copied: Vec<u8>,
    /// The bytes of `copied` that have been written.
    written: usize,
    large: Bytes,
}

impl Output {
    /// Allocates for as many of the queued frames as a write takes.
    pub fn for_queue(frames: usize, bytes: usize) -> Box<Self> {
        let mut output = spare::take(&OUTPUTS);
        let bytes = BATCH_BYTES.min(bytes + frames * SMALL_HEADER_BYTES_MAX);
        output.copied.reserve_exact(bytes);
        output
    }

    /// Returns whether a frame of this length can be added.
    pub fn takes(&self, bytes: usize) -> bool {
        let fits = bytes <= LARGE_BYTES && self.copied.len() + SMALL_HEADER_BYTES_MAX + bytes <= BATCH_BYTES;
        self.copied.is_empty() || (fits && self.large.is_empty())
    }

    /// Adds a frame that it [takes](Self::takes).
    pub fn binary(&mut self, frame: Bytes) {
        self.header(BINARY, frame.len());
        if frame.len() > LARGE_BYTES {
            self.copied.shrink_to_fit();
            self.large = frame;
        } else {
            self.copied.extend_from_slice(&frame);
        }
    }

    /// Adds a ping with at most 125 bytes.
    pub fn ping(&mut self, payload: &[u8]) {
        self.header(PING, payload.len());
        self.copied.extend_from_slice(payload);
    }

    /// Browsers close the connection unless the length has its shortest encoding (RFC 6455, section 5.2).
    fn header(&mut self, first: u8, length: usize) {
        match (u8::try_from(length), u16::try_from(length)) {
            (Ok(length), _) if length < LENGTH_OF_TWO_BYTES => self.copied.extend([first, length]),
            (_, Ok(length)) => {
                let [high, low] = length.to_be_bytes();
                self.copied.extend([first, LENGTH_OF_TWO_BYTES, high, low]);
            }
            _ => {
                self.copied.extend([first, LENGTH_OF_EIGHT_BYTES]);
                self.copied.put_u64(length as u64);
            }
        }
    }

    /// Returns the bytes to write next. It is empty once all are written.
    pub(super) fn unwritten(&self) -> &[u8] {
        match &self.copied[self.written..] {
            [] => &self.large[..],
            rest => rest,
        }
    }

    /// Records that the first `bytes` of [`Self::unwritten`] have been written.
    pub(super) fn advance(&mut self, bytes: usize) {
        if self.written < self.copied.len() {
            self.written += bytes;
        } else {
            self.large.advance(bytes);
        }
    }

    pub(super) fn has_large_frame(&self) -> bool {
        !self.large.is_empty()
    }

    /// Leaves the buffer to this thread's next write.
    pub(super) fn recycle(mut self: Box<Self>) {
        self.copied.clear();
        self.written = 0;
        self.large = Bytes::new();
        let bytes = self.copied.capacity();
        spare::put(&OUTPUTS, self, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_tungstenite::tungstenite::protocol::frame::Frame;
    use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

    fn written(mut output: Box<Output>) -> Vec<u8> {
        let mut written = Vec::new();
        while let Some(byte) = output.unwritten().first() {
            written.push(*byte);
            output.advance(1);
        }
        output.recycle();
        written
    }

    #[test]
    fn messages_have_the_bytes_that_the_library_writes() {
        for length in [
            0,
            1,
            125,
            126,
            255,
            256,
            LARGE_BYTES,
            LARGE_BYTES + 1,
            65_535,
            65_536,
        ] {
            let frame = Bytes::from(vec![7; length]);
            let mut output = Output::for_queue(1, length);
            let mut expected = Vec::new();
            if length <= LARGE_BYTES {
                output.ping(b"ping");
                Frame::ping(&b"ping"[..]).format(&mut expected).unwrap();
            }
            assert!(output.takes(length));
            output.binary(frame.clone());
            assert_eq!(output.takes(1), length <= LARGE_BYTES);
            let message = Frame::message(frame, OpCode::Data(Data::Binary), true);
            message.format(&mut expected).unwrap();
            assert!(written(output) == expected, "{length}");
        }
    }

    #[test]
    fn write_is_bounded() {
        let mut output = Output::for_queue(1_000, 1_000_000);
        while output.takes(1_000) {
            output.binary(vec![0; 1_000].into());
            assert!(!output.takes(LARGE_BYTES + 1));
        }
        assert_eq!(written(output).len(), 16 * 1_004);
    }
}
