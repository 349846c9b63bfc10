//! Frames from clients.

use bytes::{Buf as _, Bytes, BytesMut};

use super::{FLAG, SYNC_ID_LENGTH};
use crate::thrift::{Kind, Reader};
use crate::{Command, DecodeError, Encoding};

/// A frame from a client, with its payload still encoded, so that the command alone decides whether it is
/// allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFrame {
    /// The command's number, even if it is not a [`Command`].
    pub number: u8,
    /// Encoding of this payload.
    pub encoding: Encoding,
    /// The bytes after the first.
    pub payload: Bytes,
}

impl ClientFrame {
    /// Splits a frame into its header and payload.
    ///
    /// # Errors
    /// The frame is empty.
    pub fn parse(mut frame: Bytes) -> Result<Self, DecodeError> {
        let first = *frame.first().ok_or(DecodeError::FrameTooShort { length: 0 })?;
        let encoding = if first & FLAG == 0 {
            Encoding::Thrift
        } else {
            Encoding::Json
        };
        frame.advance(1);
        Ok(Self {
            number: first & !FLAG,
            encoding,
            payload: frame,
        })
    }

    /// Returns the command, if it is a known one.
    #[must_use]
    pub fn command(&self) -> Option<Command> {
        Command::from_number(self.number)
    }

    /// Returns the command's number as an ack carries it.
    #[must_use]
    pub const fn tim_type(&self) -> i8 {
        // Without the flag bit it is below 128.
        self.number as i8
    }

    /// Returns whether a Thrift payload has bytes after its struct. Java clients such as atim send their
    /// buffer's trailing zeros, and those clients accept no large frames.
    #[must_use]
    pub fn has_rest(&self) -> bool {
        if self.encoding != Encoding::Thrift {
            return false;
        }
        let mut reader = Reader::new(&self.payload);
        reader.skip(Kind::Struct).is_ok() && reader.position() < self.payload.len()
    }

    /// Returns the sync ID that a frame of command 12 confirms. Trailing bytes are ignored.
    ///
    /// # Errors
    /// The payload is too short.
    pub fn confirmed_sync_id(&self) -> Result<i32, DecodeError> {
        self.payload
            .first_chunk::<SYNC_ID_LENGTH>()
            .map(|bytes| i32::from_be_bytes(*bytes))
            .ok_or(DecodeError::FrameTooShort {
                length: self.payload.len() + 1,
            })
    }
}

/// Builds a client frame.
#[must_use]
pub fn client_frame(command: Command, encoding: Encoding, payload: &[u8]) -> Bytes {
    let flag = if encoding == Encoding::Json { FLAG } else { 0 };
    let mut frame = BytesMut::with_capacity(1 + payload.len());
    frame.extend_from_slice(&[command.number() | flag]);
    frame.extend_from_slice(payload);
    frame.freeze()
}

/// Builds a client frame without a payload, such as a ping or a request for offline messages.
#[must_use]
pub fn empty_client_frame(command: Command, encoding: Encoding) -> Bytes {
    client_frame(command, encoding, &[])
}

/// Builds the confirmation of a sync id.
#[must_use]
pub fn confirmation_frame(sync_id: i32, encoding: Encoding) -> Bytes {
    client_frame(Command::Ack, encoding, &sync_id.to_be_bytes())
}

/// Returns the sync ID if the frame is a valid confirmation. It is cheaper than [`ClientFrame::parse`].
#[must_use]
pub fn confirmed_by(frame: &[u8]) -> Option<i32> {
    let [first, sync_id @ ..] = *frame.first_chunk::<{ 1 + SYNC_ID_LENGTH }>()?;
    (first & !FLAG == Command::Ack.number()).then(|| i32::from_be_bytes(sync_id))
}
