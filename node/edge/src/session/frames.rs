//! Encodes frames within a client's encoding and size limits.

use super::truncate;
pub(crate) use crate::payloads::Form;
use crate::payloads::Payloads;
use crate::refusal::Refusal;
use bytes::Bytes;
use std::sync::Arc;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId};
use tim_node_runtime::random;
use tim_node_service::messenger::edit_for_others;
use tim_peer::envelope::{Envelope, EnvelopeError};
use tim_wire::extension::{TimEvent, TimResponse, event, response_frame};
use tim_wire::frame::server_frame;
use tim_wire::{
    Command, Encoding, ErrorCode, TimAck, TimMessage, TimNodes, WireStruct, message_list_payload,
};

const PING: &[u8] = &[Command::Ping.number()];
const OFFLINE_END: &[u8] = &[Command::OfflineEnd.number()];

/// Encodes the response to an operation.
pub(crate) fn ack(ack: &TimAck, encoding: Encoding) -> Bytes {
    server_frame(Command::Ack, None, &ack.encode_payload(encoding))
}

/// Returns the response to a ping, which is itself a ping.
pub(crate) fn ping() -> Bytes {
    Bytes::from_static(PING)
}

/// Returns the frame that marks the end of offline messages.
pub(crate) fn offline_end() -> Bytes {
    Bytes::from_static(OFFLINE_END)
}

/// Encodes an entry, or returns `None` if it has nothing to deliver. Calls `encoded` unless an earlier
/// recipient's payload serves.
pub(crate) fn entry(
    payloads: &Payloads,
    (conversation, entry): (ConversationId, &Arc<Entry>),
    (to, form): (&AccountId, Form),
    sync_id: Option<u32>,
    encoded: impl FnOnce(),
) -> Result<Option<Bytes>, EnvelopeError> {
    if !entry.kind.has_content() {
        return Ok(None);
    }
    let encode = || {
        encoded();
        let payload = Envelope::open(&entry.body)?.payload(entry, to, form.encoding)?;
        for_recipient(payload, entry, to, form)
    };
    let frame = |payload: &[u8]| {
        Some(server_frame(
            Command::Message,
            sync_id.map(u32::cast_signed),
            payload,
        ))
    };
    if is_personal(entry, to) {
        return Ok(frame(&encode()?));
    }
    payloads.with((conversation, entry), form, encode, frame)
}

/// Returns whether a recipient's payload differs from that of the others. A join request names its recipient,
/// and only its author gets the whole of an edit in a room.
fn is_personal(entry: &Entry, to: &AccountId) -> bool {
    entry.kind == EntryKind::RoomApplied || (entry.kind == EntryKind::RoomEdit && entry.sender == *to)
}

/// Encodes a message for a batch of offline messages.
fn listed(entry: &Entry, to: &AccountId, form: Form) -> Result<Bytes, EnvelopeError> {
    let (body, stamp) = Envelope::open(&entry.body)?.listed(entry, to, true)?;
    for_recipient(body.payload(&stamp, form.encoding)?, entry, to, form)
}

/// Removes from an entry's payload what the recipient may not read or cannot decode.
fn for_recipient(payload: Bytes, entry: &Entry, to: &AccountId, form: Form) -> Result<Bytes, EnvelopeError> {
    if entry.kind != EntryKind::RoomEdit || entry.sender == *to {
        return Ok(truncate::message(payload, form));
    }
    let edit = TimMessage::decode_payload(&payload, form.encoding)?;
    Ok(fitted(&edit_for_others(edit), form))
}

/// Encodes a message, truncated if it exceeds the client's limits.
pub(crate) fn fitted(message: &TimMessage, form: Form) -> Bytes {
    truncate::message(message.encode_payload(form.encoding), form)
}

/// Encodes a response of command 98. A message that alone exceeds the frame limit is truncated, so that
/// paging can pass it.
pub(crate) fn response(mut response: TimResponse, form: Form) -> Result<Bytes, Refusal> {
    let mut frame = response_frame(&response, form.encoding);
    if frame.len() > form.frame_bytes_max
        && let Some([item]) = response.messages.as_deref_mut()
    {
        let around = frame.len() - item.message.encode_payload(form.encoding).len();
        let remaining = Form {
            frame_bytes_max: form.frame_bytes_max.saturating_sub(around),
            ..form
        };
        if let Ok(message) = TimMessage::decode_payload(&fitted(&item.message, remaining), form.encoding) {
            item.message = message;
        }
        frame = response_frame(&response, form.encoding);
    }
    if frame.len() > form.frame_bytes_max {
        let detail = format!(
            "request.limit: the response has {} bytes and this session takes {}; request fewer items",
            frame.len(),
            form.frame_bytes_max
        );
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    }
    Ok(frame)
}

/// Encodes a batch of offline messages. Unreadable entries are omitted, so that they do not block the rest.
pub(crate) fn offline_batch(
    entries: &[(ConversationId, Arc<Entry>)],
    to: &AccountId,
    sync_id: u32,
    form: Form,
) -> Bytes {
    let messages: Vec<_> = entries
        .iter()
        .filter(|(_, entry)| entry.kind.has_content())
        .filter_map(|(conversation, entry)| {
            listed(entry, to, form)
                .inspect_err(|error| {
                    tracing::warn!(%conversation, seq = entry.seq.0, %error, "skipping an unreadable stored message");
                })
                .ok()
        })
        .collect();
    let id = i64::try_from(random::number() >> 1).unwrap_or(1);
    let payload = message_list_payload(Some(id), &messages, form.encoding);
    server_frame(Command::OfflineMessages, Some(sync_id.cast_signed()), &payload)
}

/// Encodes the response to a query for lists, profiles or rooms.
pub(crate) fn nodes(nodes: &TimNodes, encoding: Encoding) -> Bytes {
    server_frame(Command::Nodes, None, &nodes.encode_payload(encoding))
}

/// Returns the event that announces a rewind epoch.
pub(crate) fn rewind(epoch: u64, encoding: Encoding) -> Bytes {
    let event = TimEvent {
        kind: event::REWIND.to_owned(),
        rewind_epoch: Some(epoch.cast_signed()),
        ..TimEvent::default()
    };
    let response = TimResponse {
        event: Some(event),
        ..TimResponse::default()
    };
    response_frame(&response, encoding)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::{DeviceClass, MessageKey, Seq};
    use tim_core::session::offline_frame_bytes;
    use tim_wire::extension::TimHistoryItem;
    use tim_wire::frame::SMALL_FRAME_BYTES;
    use tim_wire::{ServerFrame, Tid, TimMessageList};

    fn form(encoding: Encoding) -> Form {
        Form {
            encoding,
            frame_bytes_max: usize::MAX,
            field_bytes_max: usize::MAX,
        }
    }

    /// Encodes an entry with an empty cache.
    fn alone(written: &Arc<Entry>, to: &AccountId, sync_id: Option<u32>, form: Form) -> Option<Bytes> {
        let written = (ConversationId([1; 16]), written);
        entry(&Payloads::default(), written, (to, form), sync_id, || {}).unwrap()
    }

    /// Returns an entry whose numbers all have their longest encoding.
    fn longest(kind: EntryKind, message: TimMessage, to: Option<Tid>) -> Arc<Entry> {
        let (body, _) = Envelope::seal(message, &Tid::of("a"), to, None);
        Arc::new(Entry {
            seq: Seq(1 << 62),
            mid: None,
            kind,
            key: MessageKey([0xff; 16]),
            sender: AccountId::new("a").unwrap(),
            sender_class: DeviceClass(1),
            client_id: Some(i64::MIN),
            timestamp_ns: i64::MIN,
            audience: Vec::new(),
            body,
        })
    }

    #[test]
    fn recipients_share_one_payload_per_form_unless_theirs_is_personal() {
        let accounts = ["b", "a", "c"].map(|name| AccountId::new(name).unwrap());
        let small = Form {
            field_bytes_max: 100,
            ..form(Encoding::Thrift)
        };
        let forms = [form(Encoding::Thrift), form(Encoding::Json), small];
        let payloads = Payloads::default();
        let kinds = (0..=255).filter_map(EntryKind::from_code);
        for kind in kinds.filter(|kind| kind.has_content()) {
            let message = TimMessage {
                data_string: Some("x".repeat(200)),
                extend: Some([("kind".to_owned(), format!("{kind:?}"))].into()),
                ..TimMessage::direct("b", 1)
            };
            // All of them have the same slot.
            let written = longest(kind, message, None);
            let mut encodings = 0;
            for (sync_id, to) in (1..).zip(&accounts) {
                for form in forms {
                    let shared = (ConversationId([1; 16]), &written);
                    let frame = entry(&payloads, shared, (to, form), Some(sync_id), || encodings += 1);
                    assert_eq!(
                        frame.unwrap(),
                        alone(&written, to, Some(sync_id), form),
                        "{kind:?}"
                    );
                }
            }
            let per_form = match kind {
                EntryKind::RoomApplied => accounts.len(),
                EntryKind::RoomEdit => 2,
                _ => 1,
            };
            assert_eq!(encodings, per_form * forms.len(), "{kind:?}");
        }
    }

    #[test]
    fn offline_batch_fits_the_sessions_size_estimate() {
        let to = AccountId::new("b".repeat(64)).unwrap();
        let entries = [
            longest(EntryKind::Message, TimMessage::direct("b", 1), Some(Tid::of("b"))),
            longest(EntryKind::FriendRequest, TimMessage::direct("b", 4), None),
            longest(EntryKind::RoomApplied, TimMessage::direct("b", 4), None),
        ];
        for entry in entries {
            for count in [1, 10, 100] {
                let entries = vec![(ConversationId([1; 16]), Arc::clone(&entry)); count];
                let frame = offline_batch(&entries, &to, u32::MAX, form(Encoding::Thrift));
                let reckoned = offline_frame_bytes(entries.iter().map(|(_, entry)| &**entry));
                assert!(frame.len() <= reckoned, "{} of {reckoned}", frame.len());
            }
        }
    }

    #[test]
    fn oversized_response_is_truncated_or_refused() {
        let small = Form {
            frame_bytes_max: SMALL_FRAME_BYTES,
            ..form(Encoding::Thrift)
        };
        let mut item = TimHistoryItem::default();
        item.message.data_string = Some("x".repeat(SMALL_FRAME_BYTES));
        let page = |count| TimResponse {
            messages: Some(vec![item.clone(); count]),
            ..TimResponse::default()
        };
        let frame = response(page(1), small).unwrap();
        let mut sent = TimResponse::decode_payload(&frame.slice(1..), small.encoding).unwrap();
        let text = sent.messages.take().unwrap().remove(0).message.data_string;
        assert!(text.unwrap().ends_with(truncate::MARKER));
        assert_eq!(response(page(2), small).unwrap_err().code, ErrorCode::Parameters);
    }

    #[test]
    fn batch_omits_only_the_damaged_message() {
        let saying = |text: &str| {
            let message = TimMessage {
                data_string: Some(text.to_owned()),
                ..TimMessage::direct("b", 1)
            };
            longest(EntryKind::Message, message, None)
        };
        let whole = saying("damaged");
        let begin = whole
            .body
            .windows(7)
            .position(|bytes| bytes == b"damaged")
            .unwrap();
        let mut body = whole.body.to_vec();
        body[begin..begin + 7].fill(0xff);
        let damaged = Arc::new(Entry {
            body: body.into(),
            ..Entry::clone(&whole)
        });
        let entries = [damaged, saying("good")].map(|entry| (ConversationId([1; 16]), entry));
        let frame = offline_batch(&entries, &AccountId::new("b").unwrap(), 1, form(Encoding::Json));
        let payload = ServerFrame::parse(frame).unwrap().payload;
        let list = TimMessageList::decode_payload(&payload, Encoding::Json).unwrap();
        let [message] = &list.message_list.unwrap()[..] else {
            panic!("one message is left");
        };
        assert_eq!(message.data_string.as_deref(), Some("good"));
    }

    #[test]
    fn large_message_is_truncated_for_small_frame_clients() {
        let to = AccountId::new("b".repeat(64)).unwrap();
        let large = |bytes: usize| TimMessage {
            data_string: Some("x".repeat(bytes)),
            extend: Some([("k".to_owned(), "v".repeat(100))].into()),
            ..TimMessage::direct("b", 1)
        };
        let small = Form {
            encoding: Encoding::Thrift,
            frame_bytes_max: SMALL_FRAME_BYTES,
            field_bytes_max: usize::MAX,
        };
        let mut shortened = Vec::new();
        for bytes in 7_900..8_300 {
            let written = longest(EntryKind::Message, large(bytes), Some(Tid::of("b")));
            let live = alone(&written, &to, Some(u32::MAX), small).unwrap();
            let entries = [(ConversationId([1; 16]), Arc::clone(&written))];
            let batch = offline_batch(&entries, &to, u32::MAX, small);
            assert!(live.len() <= SMALL_FRAME_BYTES && batch.len() <= SMALL_FRAME_BYTES);
            let payload = ServerFrame::parse(live).unwrap().payload;
            let message = TimMessage::decode_payload(&payload, Encoding::Thrift).unwrap();
            assert!(message.mid.is_some() && message.from_tid.is_some() && message.extend.is_some());
            shortened.push(message.data_string.unwrap().ends_with(truncate::MARKER));
        }
        assert!(shortened.is_sorted() && !shortened[0] && shortened[399]);
        let wide = TimMessage {
            extend: Some([("k".to_owned(), "v".repeat(9_000))].into()),
            ..large(1)
        };
        let written = longest(EntryKind::Message, wide, None);
        let live = alone(&written, &to, None, small).unwrap();
        assert!(live.len() <= SMALL_FRAME_BYTES);
        let whole = alone(&written, &to, None, form(Encoding::Thrift)).unwrap();
        assert!(whole.len() > SMALL_FRAME_BYTES, "others get all of it");
    }
}
