//! The Thrift message envelope around arguments and results.

use bytes::Bytes;

use super::ProtocolError;
use super::call::wrap;
use crate::thrift::{Reader, Writer};
use crate::wire_struct::wire_struct;
use crate::{Encoding, WireStruct};

/// First byte of every message.
const PROTOCOL: u8 = 0x82;
/// The version, in the lower bits of the second byte.
const VERSION: u8 = 1;
const VERSION_MASK: u8 = 0x1f;
const KIND_SHIFT: u32 = 5;
/// Longest name of a method.
pub const NAME_BYTES_MAX: usize = 64;

/// The type of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// A call that expects a reply.
    Call = 1,
    /// The reply to a call.
    Reply = 2,
    /// The reply to a call that failed.
    Exception = 3,
    /// A call without a reply.
    OneWay = 4,
}

impl MessageKind {
    fn from_code(code: u8) -> Option<Self> {
        [Self::Call, Self::Reply, Self::Exception, Self::OneWay]
            .into_iter()
            .find(|kind| *kind as u8 == code)
    }
}

/// One message: its header, and the still encoded struct that follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The message type.
    pub kind: MessageKind,
    /// The sequence number. A reply has that of its call.
    pub sequence: u32,
    /// The method.
    pub name: String,
    /// Arguments, result or error.
    pub body: Bytes,
}

/// A message's header.
pub(super) struct Head {
    pub(super) kind: MessageKind,
    pub(super) sequence: u32,
    pub(super) name: (usize, usize),
}

/// Reads a header. The name is returned as a position in the input.
pub(super) fn head(reader: &mut Reader<'_>) -> Result<Head, ProtocolError> {
    let first = reader.byte()?;
    let second = reader.byte()?;
    let kind = MessageKind::from_code(second >> KIND_SHIFT);
    let kind = kind.filter(|_| first == PROTOCOL && second & VERSION_MASK == VERSION);
    let kind = kind.ok_or(ProtocolError::Form { first, second })?;
    // Signed in Thrift, but written as its 32 raw bits.
    let sequence = (reader.varint()? & u64::from(u32::MAX)) as u32;
    let length = reader.varint()?;
    if length > NAME_BYTES_MAX as u64 {
        return Err(ProtocolError::Name { length });
    }
    let begin = reader.position();
    for _ in 0..length {
        reader.byte()?;
    }
    Ok(Head {
        kind,
        sequence,
        name: (begin, reader.position()),
    })
}

impl Message {
    /// Parses a complete message.
    ///
    /// # Errors
    /// The header is invalid. The struct is not checked.
    pub fn read(bytes: &Bytes) -> Result<Self, ProtocolError> {
        let mut reader = Reader::of_shared(bytes);
        let Head {
            kind,
            sequence,
            name: (begin, end),
        } = head(&mut reader)?;
        Ok(Self {
            kind,
            sequence,
            name: String::from_utf8_lossy(&bytes[begin..end]).into_owned(),
            body: bytes.slice(end..),
        })
    }

    /// Encodes the message.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut writer = Writer::with_capacity(self.body.len() + self.name.len() + 8);
        writer.byte(PROTOCOL);
        writer.byte((self.kind as u8) << KIND_SHIFT | VERSION);
        writer.varint(u64::from(self.sequence));
        writer.binary(self.name.as_bytes());
        writer.raw(&self.body);
        writer.into_bytes().into()
    }

    /// Returns the reply to this call.
    #[must_use]
    pub fn reply(&self, result: &impl WireStruct) -> Self {
        self.answer(MessageKind::Reply, wrap(0, result))
    }

    /// Returns the exception reply to this call.
    #[must_use]
    pub fn exception(&self, kind: ApplicationErrorKind, message: impl Into<String>) -> Self {
        let error = ApplicationError {
            message: Some(message.into()),
            kind: Some(kind as i32),
        };
        self.answer(MessageKind::Exception, error.encode_payload(Encoding::Thrift))
    }

    fn answer(&self, kind: MessageKind, body: Bytes) -> Self {
        Self {
            kind,
            sequence: self.sequence,
            name: self.name.clone(),
            body,
        }
    }
}

/// Why a call failed (`TApplicationException`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplicationErrorKind {
    /// There is no such method.
    UnknownMethod = 1,
    /// The message is not a call.
    InvalidMessageType = 2,
    /// The server could not carry out the call.
    InternalError = 6,
    /// The arguments cannot be read.
    ProtocolError = 7,
}

wire_struct! {
    /// A Thrift-level error.
    #[derive(Debug)]
    pub struct ApplicationError {
        /// A human-readable description.
        optional 1 "message" message: String,
        /// One of [`ApplicationErrorKind`].
        optional 2 "type" kind: i32,
    }
}
