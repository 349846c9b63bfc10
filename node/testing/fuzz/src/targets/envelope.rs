//! Stored messages as databases and peers provide them, decoded and converted into client frames. The first
//! byte chooses the entry kind.

use bytes::Bytes;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, DeviceClass, MessageKey, Seq};
use tim_peer::envelope::Envelope;
use tim_wire::{Encoding, TimMessage, WireStruct, message_list_payload};

/// One of each class of entry: a message, an erasure, and notices with and without their own addresses.
const KINDS: [EntryKind; 6] = [
    EntryKind::Message,
    EntryKind::Revoke,
    EntryKind::FriendRequest,
    EntryKind::RoomPassed,
    EntryKind::RoomApplied,
    EntryKind::System,
];

pub(super) fn check(input: &[u8]) {
    let Some((kind, sealed)) = input.split_first() else {
        return;
    };
    let account = |name| AccountId::new(name).expect("a name");
    let entry = Entry {
        seq: Seq(7),
        mid: None,
        kind: KINDS[usize::from(*kind) % KINDS.len()],
        key: MessageKey([1; 16]),
        sender: account("alice"),
        sender_class: DeviceClass(1),
        client_id: None,
        timestamp_ns: 1,
        audience: vec![account("alice")],
        body: Bytes::copy_from_slice(sealed),
    };
    let _ = Envelope::erased_by(&entry);
    let Ok(envelope) = Envelope::open(&entry.body) else {
        return;
    };
    let _ = envelope.clone().message();
    for encoding in Encoding::ALL {
        if let Ok(payload) = envelope.clone().payload(&entry, &account("bob"), encoding)
            && encoding == Encoding::Json
        {
            assert!(
                TimMessage::decode_payload(&payload, encoding).is_ok(),
                "no client can read it"
            );
        }
        for is_offline in [false, true] {
            if let Ok((body, stamp)) = envelope.clone().listed(&entry, &account("bob"), is_offline)
                && let Ok(payload) = body.payload(&stamp, encoding)
            {
                let _ = message_list_payload(None, &[payload], encoding);
            }
        }
    }
}
