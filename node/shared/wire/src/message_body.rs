//! The stored form of a message: the sender's fields, separate from those that the server fills in.
//!
//! A message is decoded once and split. Its body is then transferred and stored in one form, whatever the
//! clients' encodings. For a delivery, the stamp is spliced into the body by copying. That needs no decoding
//! for Thrift clients, and one per message for JSON clients.
//!
//! ```text
//! client frame -> TimMessage -> (MessageBody, MessageStamp) -> home, database, other nodes
//!                                       \____ payload(stamp, encoding) -> frames of N sessions, lists
//! ```

use bytes::Bytes;

use crate::json::{JsonValue, ObjectWriter};
use crate::structs::{Tid, TimMessage, TimMessageList};
use crate::thrift::{FieldHeader, Kind, RawField, RawFields, Reader, ThriftValue, Writer};
use crate::wire_struct::wire_struct;
use crate::{DecodeError, Encoding, WireStruct};

wire_struct! {
    /// The fields of a message that the server fills in, or that follow from where it is stored.
    #[derive(Debug)]
    pub struct MessageStamp {
        /// The same in every copy.
        optional 3 "id" id: i64,
        /// Number in the conversation.
        optional 4 "mid" mid: i64,
        /// Sender.
        optional 6 "fromTid" from_tid: Tid,
        /// Receiver.
        optional 7 "toTid" to_tid: Tid,
        /// Room.
        optional 8 "roomTid" room_tid: Tid,
        /// Whether it is delivered in a batch of offline messages (command 17).
        optional 11 "isOffline" is_offline: bool,
        /// Unix nanoseconds.
        optional 12 "timestamp" timestamp: i64,
    }
}

impl MessageStamp {
    fn apply(self, message: &mut TimMessage) {
        message.id = self.id;
        message.mid = self.mid;
        message.from_tid = self.from_tid;
        message.to_tid = self.to_tid;
        message.room_tid = self.room_tid;
        message.is_offline = self.is_offline;
        message.timestamp = self.timestamp;
    }
}

/// The sender's fields: the Thrift struct of a message without the fields of [`MessageStamp`].
#[derive(Clone, PartialEq, Eq)]
pub struct MessageBody(Bytes);

impl MessageBody {
    /// Splits a message. A client's list of targets is dropped, because it would bypass the permission
    /// checks.
    #[must_use]
    pub fn split(mut message: TimMessage) -> (Self, MessageStamp) {
        let stamp = MessageStamp {
            id: message.id.take(),
            mid: message.mid.take(),
            from_tid: message.from_tid.take(),
            to_tid: message.to_tid.take(),
            room_tid: message.room_tid.take(),
            is_offline: message.is_offline.take(),
            timestamp: message.timestamp.take(),
        };
        message.to_list = None;
        (Self(message.encode_payload(Encoding::Thrift)), stamp)
    }

    /// Restores a body from the result of [`Self::as_bytes`].
    ///
    /// # Errors
    /// The bytes are not a struct.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut fields = RawFields::new(&bytes);
        while fields.next_field()?.is_some() {}
        Ok(Self(bytes))
    }

    /// Returns the stored form.
    #[must_use]
    pub const fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Returns `msType` and `odType` without decoding the rest.
    ///
    /// # Errors
    /// The stored bytes do not begin like a message.
    pub fn kind(&self) -> Result<(i8, i8), DecodeError> {
        let mut reader = Reader::new(&self.0);
        let mut kinds = [0_i8; 2];
        for (previous, kind) in (0_i16..).zip(kinds.iter_mut()) {
            match reader.field(previous)? {
                Some(FieldHeader { id, kind: Kind::I8 }) if id == previous + 1 => {
                    *kind = reader.byte()?.cast_signed();
                }
                _ => {
                    return Err(DecodeError::Truncated {
                        position: reader.position(),
                    });
                }
            }
        }
        Ok((kinds[0], kinds[1]))
    }

    /// Reassembles the whole message.
    ///
    /// # Errors
    /// The stored bytes are not a message.
    pub fn message(&self, stamp: MessageStamp) -> Result<TimMessage, DecodeError> {
        let mut reader = Reader::of_measured(&self.0);
        let read = <TimMessage as ThriftValue>::read(&mut reader, Kind::Struct)?;
        let mut message = read.unwrap_or_default();
        stamp.apply(&mut message);
        Ok(message)
    }

    /// Returns the payload of a delivery.
    ///
    /// # Errors
    /// The stored bytes are not a message.
    pub fn payload(&self, stamp: &MessageStamp, encoding: Encoding) -> Result<Bytes, DecodeError> {
        match encoding {
            Encoding::Thrift => {
                let mut writer = Writer::with_capacity(self.0.len() + STAMP_CAPACITY);
                self.splice(stamp, &mut writer)?;
                Ok(writer.into_bytes().into())
            }
            Encoding::Json => Ok(self.message(stamp.clone())?.encode_payload(encoding)),
        }
    }

    /// Writes the body and the stamp as one struct, with fields in ascending order as in upstream tim.
    fn splice(&self, stamp: &MessageStamp, writer: &mut Writer) -> Result<(), DecodeError> {
        let mut encoded = Writer::with_capacity(STAMP_CAPACITY);
        stamp.write(&mut encoded);
        let encoded = encoded.into_bytes();
        let mut stamp_fields = RawFields::new(&encoded);
        let mut body_fields = RawFields::new(&self.0);
        let mut from_stamp = stamp_fields.next_field()?;
        let mut from_body = body_fields.next_field()?;
        let mut previous = 0;
        loop {
            let stamp_is_next = match (&from_stamp, &from_body) {
                (None, None) => break,
                (Some(stamp), Some(body)) => stamp.id < body.id,
                (stamp, _) => stamp.is_some(),
            };
            let source = if stamp_is_next {
                &mut stamp_fields
            } else {
                &mut body_fields
            };
            let field = if stamp_is_next {
                &mut from_stamp
            } else {
                &mut from_body
            };
            if let Some(RawField { id, kind, value }) = std::mem::replace(field, source.next_field()?) {
                writer.field(previous, id, kind);
                writer.raw(value);
                previous = id;
            }
        }
        writer.stop();
        Ok(())
    }
}

/// Initial capacity for an encoded stamp.
const STAMP_CAPACITY: usize = 192;

/// Shows only the length, because the content must not reach a log.
impl std::fmt::Debug for MessageBody {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "MessageBody({} bytes)", self.0.len())
    }
}

/// Returns the payload of a message list: an offline batch, which has an `id`, or a page of history, which
/// has one if more frames follow. Each message comes from [`MessageBody::payload`] in the same encoding, so
/// that a damaged one is detected before it is added.
#[must_use]
pub fn message_list_payload(id: Option<i64>, messages: &[Bytes], encoding: Encoding) -> Bytes {
    let length = LIST_CAPACITY + messages.iter().map(|message| message.len() + 1).sum::<usize>();
    let list = TimMessageList {
        id,
        message_list: None,
    };
    match encoding {
        Encoding::Thrift => {
            let mut writer = Writer::with_capacity(length);
            list.write_thrift_fields(&mut writer);
            writer.field(i16::from(id.is_some()), 2, Kind::List);
            writer.list(Kind::Struct, messages.len());
            for message in messages {
                writer.raw(message);
            }
            writer.stop();
            writer.into_bytes().into()
        }
        Encoding::Json => {
            let mut out = Vec::with_capacity(length);
            let mut object = ObjectWriter::new(&mut out);
            list.write_json_members(&mut object);
            object.member("messageList", &WrittenMessages(messages));
            object.end();
            out.into()
        }
    }
}

/// Capacity for a list's overhead around its messages.
const LIST_CAPACITY: usize = 64;

/// Messages that are already encoded as JSON.
struct WrittenMessages<'a>(&'a [Bytes]);

impl JsonValue for WrittenMessages<'_> {
    fn write_json(&self, out: &mut Vec<u8>) {
        out.push(b'[');
        for (place, message) in self.0.iter().enumerate() {
            if place > 0 {
                out.push(b',');
            }
            out.extend_from_slice(message);
        }
        out.push(b']');
    }
}

#[cfg(test)]
mod tests;
