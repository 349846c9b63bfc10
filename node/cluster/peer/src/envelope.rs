//! The stored form of a message: the addresses of both sides as the sender's session knew them, and the body.
//!
//! `[version 1] [length of the addresses, 2 bytes BE] [addresses: MessageStamp as thrift]
//! [MessageBody]`. The `mid`, timestamp and ID come from the entry. A delivery splices the two without
//! decoding the body.
//!
//! The addresses of an imported message may end with `[time of its edit, 8 bytes BE]`, which their length
//! includes.

use bytes::{BufMut, Bytes, BytesMut};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ContentHash, Mid};
use tim_wire::thrift::{Kind, Reader};
use tim_wire::{DecodeError, Encoding, MessageBody, MessageStamp, Tid, TimMessage, WireStruct};

/// The format version that this build writes. Other versions are rejected when read.
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 3;

/// Why a stored body cannot be delivered: it was damaged or written by a newer version. It is skipped, not
/// retried.
#[derive(Debug, thiserror::Error)]
pub enum EnvelopeError {
    /// The version is unknown or the header is truncated.
    #[error("a stored body has an unknown form")]
    Form,
    /// The addresses or the body cannot be decoded.
    #[error("a stored body cannot be read")]
    Content(#[from] DecodeError),
}

/// Addresses and body of a message.
#[derive(Debug, Clone)]
pub struct Envelope {
    stamp: MessageStamp,
    body: MessageBody,
}

impl Envelope {
    /// Encodes a client's message. The sender is `from`, whatever the message claims. The returned hash
    /// covers only the client's content and the target, so that a retry is recognised whatever the state of
    /// its device. `target` is the message that is erased, edited or reacted to; clients receive its `mid`
    /// instead of the entry's own.
    pub fn seal(
        message: TimMessage,
        from: &Tid,
        to: Option<Tid>,
        target: Option<Mid>,
    ) -> (Bytes, ContentHash) {
        let room_tid = message.room_tid.as_ref().map(|room| Tid::of(room.node.as_str()));
        let stamp = MessageStamp {
            mid: target.map(mid),
            from_tid: Some(from.clone()),
            to_tid: to,
            room_tid,
            ..MessageStamp::default()
        };
        Self::sealed(message, &stamp, target.map_or(0, |target| target.0))
    }

    /// Encodes a system message. It has no sender, and names a room if it is about one.
    #[must_use]
    pub fn seal_system(message: TimMessage, to: Tid) -> (Bytes, ContentHash) {
        let stamp = MessageStamp {
            to_tid: Some(to),
            room_tid: message.room_tid.clone(),
            ..MessageStamp::default()
        };
        Self::sealed(message, &stamp, 0)
    }

    fn sealed(message: TimMessage, stamp: &MessageStamp, seed: u64) -> (Bytes, ContentHash) {
        let (body, _) = MessageBody::split(message);
        let hash = xxhash_rust::xxh3::xxh3_128_with_seed(body.as_bytes(), seed);
        let hash = ContentHash(hash.to_be_bytes());
        let addresses = stamp.encode_payload(Encoding::Thrift);
        (join(&addresses, body.as_bytes()), hash)
    }

    /// Encodes these addresses with other content.
    #[must_use]
    pub fn with_content(&self, message: TimMessage) -> Bytes {
        Self::sealed(message, &self.stamp, 0).0
    }

    /// Adds the time at which an imported message was edited in its source. Such an edit has no entry.
    ///
    /// # Errors
    /// If the body is damaged.
    pub fn with_edit_time(bytes: &Bytes, edited_ns: i64) -> Result<Bytes, EnvelopeError> {
        let envelope = Self::open(bytes)?;
        let mut addresses = envelope.stamp.encode_payload(Encoding::Thrift).to_vec();
        addresses.put_i64(edited_ns);
        Ok(join(&addresses, envelope.body.as_bytes()))
    }

    /// Returns the time from [`Self::with_edit_time`]. Trust it only in imported entries, as another cluster
    /// can encode others.
    #[must_use]
    pub fn edit_time(bytes: &Bytes) -> Option<i64> {
        let (addresses, _) = split(bytes).ok()?;
        let mut reader = Reader::new(&addresses);
        reader.skip(Kind::Struct).ok()?;
        let time = addresses.get(reader.position()..)?.first_chunk::<8>()?;
        Some(i64::from_be_bytes(*time))
    }

    /// Decodes a stored body.
    ///
    /// # Errors
    /// If it has another format version or is damaged.
    pub fn open(bytes: &Bytes) -> Result<Self, EnvelopeError> {
        let (addresses, body) = split(bytes)?;
        Ok(Self {
            stamp: MessageStamp::decode_payload(&addresses, Encoding::Thrift)?,
            body: MessageBody::from_bytes(body)?,
        })
    }

    /// Returns the `mid` of the message that an entry revokes or burns, or `None` for other entries.
    #[must_use]
    pub fn erased_by(entry: &Entry) -> Option<Mid> {
        if !matches!(
            entry.kind,
            EntryKind::Revoke | EntryKind::Burn | EntryKind::RoomRevoke
        ) {
            return None;
        }
        let mid = Self::open(&entry.body).ok()?.stamp.mid?;
        u64::try_from(mid).ok().map(Mid)
    }

    /// Returns the account to which it is addressed.
    #[must_use]
    pub fn addressee(&self) -> Option<&str> {
        self.stamp.to_tid.as_ref().map(|tid| tid.node.as_str())
    }

    /// Decodes the message as its sender wrote it, with the stored addresses.
    ///
    /// # Errors
    /// When the body is damaged.
    pub fn message(self) -> Result<TimMessage, EnvelopeError> {
        Ok(self.body.message(self.stamp)?)
    }

    /// Returns whether an entry is a private message within a room, which needs no friendship.
    #[must_use]
    pub fn is_within_room(entry: &Entry) -> bool {
        let names_room = |envelope: Self| envelope.stamp.room_tid.is_some();
        entry.kind == EntryKind::Message && Self::open(&entry.body).is_ok_and(names_room)
    }

    /// Returns the payload of a live delivery or an echo.
    ///
    /// # Errors
    /// If the body is damaged.
    pub fn payload(self, entry: &Entry, to: &AccountId, encoding: Encoding) -> Result<Bytes, EnvelopeError> {
        let notice = entry.kind.notice_type();
        let (from_tid, to_tid) = addresses(entry, to, self.stamp.from_tid, self.stamp.to_tid);
        let stamp = MessageStamp {
            id: Some(entry.wire_id()),
            mid: self.stamp.mid.or(Some(mid(entry.mid()))),
            timestamp: Some(entry.timestamp_ns),
            from_tid,
            to_tid,
            ..self.stamp
        };
        Ok(match notice {
            None => self.body.payload(&stamp, encoding)?,
            Some(_) => {
                let mut message = self.body.message(stamp)?;
                message.bn_type = notice;
                message.encode_payload(encoding)
            }
        })
    }

    /// Returns the message as it appears in an offline batch or in history, with only the account as its
    /// sender.
    ///
    /// In an offline batch, an entry without a sender names its recipient instead. One client shows nothing
    /// until it has the profile of every entry's sender, and it already has its own.
    ///
    /// # Errors
    /// If the body is damaged.
    pub fn listed(
        self,
        entry: &Entry,
        to: &AccountId,
        offline: bool,
    ) -> Result<(MessageBody, MessageStamp), EnvelopeError> {
        let (from_tid, to_tid) = addresses(entry, to, self.stamp.from_tid, self.stamp.to_tid);
        let only_account = |tid: Option<Tid>| tid.map(|tid| Tid::of(tid.node));
        let stamp = MessageStamp {
            id: Some(entry.wire_id()),
            mid: self.stamp.mid.or(Some(mid(entry.mid()))),
            timestamp: Some(entry.timestamp_ns),
            from_tid: only_account(from_tid).or_else(|| offline.then(|| Tid::of(to.as_str()))),
            to_tid,
            room_tid: self.stamp.room_tid,
            is_offline: offline.then_some(true),
        };
        let Some(notice) = entry.kind.notice_type() else {
            return Ok((self.body, stamp));
        };
        let mut message = self.body.message(MessageStamp::default())?;
        message.bn_type = Some(notice);
        Ok((MessageBody::split(message).0, stamp))
    }

    /// Returns the payload of a message that is relayed without being stored.
    ///
    /// # Errors
    /// If the body is damaged.
    pub fn relayed(
        self,
        wire_id: i64,
        timestamp_ns: i64,
        encoding: Encoding,
    ) -> Result<Bytes, EnvelopeError> {
        let stamp = MessageStamp {
            id: Some(wire_id),
            timestamp: Some(timestamp_ns),
            ..self.stamp
        };
        Ok(self.body.payload(&stamp, encoding)?)
    }
}

fn join(addresses: &[u8], body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + addresses.len() + body.len());
    bytes.put_u8(VERSION);
    // The addresses fit: they consist of validated IDs of at most 64 bytes, and a login's bounded
    // description.
    bytes.put_u16(u16::try_from(addresses.len()).unwrap_or(u16::MAX));
    bytes.put_slice(addresses);
    bytes.put_slice(body);
    bytes.freeze()
}

/// Returns the addresses and the body.
fn split(bytes: &Bytes) -> Result<(Bytes, Bytes), EnvelopeError> {
    let header = bytes.first_chunk::<HEADER_BYTES>().ok_or(EnvelopeError::Form)?;
    let end = HEADER_BYTES + usize::from(u16::from_be_bytes([header[1], header[2]]));
    if header[0] != VERSION || bytes.len() < end {
        return Err(EnvelopeError::Form);
    }
    Ok((bytes.slice(HEADER_BYTES..end), bytes.slice(end..)))
}

/// Returns the sender and recipient that `to` sees. The notice of joining an open room has neither, and a
/// join request names each leader as its recipient.
fn addresses(
    entry: &Entry,
    to: &AccountId,
    from_tid: Option<Tid>,
    to_tid: Option<Tid>,
) -> (Option<Tid>, Option<Tid>) {
    match entry.kind {
        EntryKind::RoomPassed if entry.audience.contains(&entry.sender) => (None, None),
        EntryKind::RoomApplied => (from_tid, Some(Tid::of(to.as_str()))),
        _ => (from_tid, to_tid),
    }
}

/// Converts a `mid` to its wire type.
fn mid(mid: Mid) -> i64 {
    i64::try_from(mid.0).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::{DeviceClass, MessageKey, Seq};
    use tim_wire::structs::message_kind;

    fn entry(kind: EntryKind, body: Bytes) -> Entry {
        Entry {
            seq: Seq(7),
            mid: None,
            kind,
            key: MessageKey([1; 16]),
            sender: AccountId::new("alice").unwrap(),
            sender_class: DeviceClass(1),
            client_id: Some(42),
            timestamp_ns: 1_000,
            audience: Vec::new(),
            body,
        }
    }

    fn bob() -> AccountId {
        AccountId::new("bob").unwrap()
    }

    fn message() -> TimMessage {
        let mut message = TimMessage::direct("bob", 1);
        message.data_string = Some("hello".to_owned());
        message.to_list = Some(vec!["mallory".to_owned()]);
        message.timestamp = Some(5);
        message
    }

    #[test]
    fn a_delivery_has_the_servers_fields_and_the_senders_body() {
        let from = Tid {
            resource: Some("android".to_owned()),
            ..Tid::of("alice")
        };
        let (sealed, _) = Envelope::seal(message(), &from, Some(Tid::of("bob")), None);
        for encoding in Encoding::ALL {
            let payload = Envelope::open(&sealed)
                .unwrap()
                .payload(&entry(EntryKind::Message, sealed.clone()), &bob(), encoding)
                .unwrap();
            let delivered = TimMessage::decode_payload(&payload, encoding).unwrap();
            assert_eq!(delivered.data_string.as_deref(), Some("hello"));
            assert_eq!(
                (delivered.id, delivered.mid, delivered.timestamp),
                (Some(42), Some(7), Some(1_000))
            );
            assert_eq!(delivered.from_tid, Some(from.clone()));
            assert_eq!(delivered.to_node(), Some("bob"));
            assert_eq!(delivered.to_list, None);
            assert_eq!(delivered.ms_type, message_kind::DIRECT);
        }
    }

    #[test]
    fn notice_has_its_type_and_a_listed_sender_is_only_an_account() {
        let from = Tid {
            domain: Some("d".to_owned()),
            ..Tid::of("alice")
        };
        let (sealed, _) = Envelope::seal(message(), &from, Some(Tid::of("bob")), None);
        let request = entry(EntryKind::FriendRequest, sealed.clone());
        let (body, stamp) = Envelope::open(&sealed)
            .unwrap()
            .listed(&request, &bob(), true)
            .unwrap();
        let listed = body.message(stamp).unwrap();
        assert_eq!(listed.bn_type, Some(4));
        assert_eq!(listed.from_tid, Some(Tid::of("alice")));
        assert_eq!(listed.is_offline, Some(true));
    }

    #[test]
    fn everything_in_an_offline_batch_has_a_sender() {
        let (sealed, _) = Envelope::seal(message(), &Tid::of("bob"), Some(Tid::of("bob")), None);
        let joined = Entry {
            sender: bob(),
            audience: vec![bob()],
            ..entry(EntryKind::RoomPassed, sealed.clone())
        };
        let (from_system, _) = Envelope::seal_system(message(), Tid::of("bob"));
        let told = entry(EntryKind::System, from_system);
        for entry in [joined, told] {
            let listed = |offline| {
                let envelope = Envelope::open(&entry.body).unwrap();
                let (body, stamp) = envelope.listed(&entry, &bob(), offline).unwrap();
                body.message(stamp).unwrap().from_tid
            };
            assert_eq!(listed(true), Some(Tid::of("bob")));
            assert_eq!(listed(false), None);
        }
    }

    #[test]
    fn revoke_carries_the_mid_of_its_target() {
        let revoke = |target| {
            let message = TimMessage::direct("bob", 2);
            Envelope::seal(
                message,
                &Tid::of("alice"),
                Some(Tid::of("bob")),
                Some(Mid(target)),
            )
        };
        let (sealed, hash) = revoke(3);
        let envelope = Envelope::open(&sealed).unwrap();
        let payload = envelope
            .clone()
            .payload(
                &entry(EntryKind::Revoke, sealed.clone()),
                &bob(),
                Encoding::Thrift,
            )
            .unwrap();
        let live = TimMessage::decode_payload(&payload, Encoding::Thrift).unwrap();
        assert_eq!((live.od_type, live.mid), (2, Some(3)));
        let (body, stamp) = envelope
            .listed(&entry(EntryKind::Revoke, sealed), &bob(), true)
            .unwrap();
        assert_eq!(body.message(stamp).unwrap().mid, Some(3));
        assert_ne!(hash, revoke(4).1, "another message is another revoke");
    }

    #[test]
    fn private_message_within_a_room_is_recognised() {
        let sealed = |room: Option<&str>| {
            let mut message = message();
            message.room_tid = room.map(Tid::of);
            Envelope::seal(message, &Tid::of("alice"), Some(Tid::of("bob")), None).0
        };
        let is_within = |kind, body| Envelope::is_within_room(&entry(kind, body));
        assert!(is_within(EntryKind::Message, sealed(Some("room"))));
        assert!(!is_within(EntryKind::Message, sealed(None)));
        assert!(!is_within(EntryKind::Application, sealed(Some("room"))));
        assert!(!is_within(EntryKind::Message, Bytes::new()), "it cannot be read");
    }

    #[test]
    fn edit_time_follows_the_addresses_and_leaves_the_message_alone() {
        let (plain, _) = Envelope::seal(message(), &Tid::of("alice"), Some(Tid::of("bob")), None);
        let edited = Envelope::with_edit_time(&plain, 258).unwrap();
        assert!(split(&edited).unwrap().0.ends_with(&[0, 0, 0, 0, 0, 0, 1, 2]));
        assert_eq!([&plain, &edited].map(Envelope::edit_time), [None, Some(258)]);
        let read = |bytes: &Bytes| Envelope::open(bytes).unwrap().message().unwrap();
        assert_eq!(read(&edited), read(&plain));
    }

    #[test]
    fn unknown_or_damaged_envelope_is_refused() {
        for bytes in [&b""[..], b"\x01", b"\x01\xff\xff", b"\x02\x00\x00"] {
            assert!(Envelope::open(&Bytes::copy_from_slice(bytes)).is_err());
        }
    }
}
