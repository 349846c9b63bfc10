//! Fits oversized frames to a client with a small receive buffer. The client is notified of everything that
//! is cut or dropped.

use super::frames;
use crate::refusal::Refusal;
use bytes::Bytes;
use tim_node_runtime::session::Relayed;
use tim_wire::extension::message::TRUNCATED;
use tim_wire::frame::{BigData, server_frame};
use tim_wire::{Command, ErrorCode, TimAck, TimMessage, WireStruct};

/// Ends a truncated text, for the user.
pub(super) const MARKER: &str = "… [truncated]";
/// The same for big strings, which atim decodes as ISO 8859-1.
const ASCII_MARKER: &[u8] = b"... [truncated]";
/// Size of a truncated text with its marker. Every small-buffer client decodes a field of this size.
const TRUNCATED_TEXT_BYTES: usize = 1 << 10;
/// Most bytes that a frame adds around a single message.
const AROUND_MESSAGE_BYTES: usize = 32;

/// Returns an encoded message that the client can decode: the original, or the start of its text without
/// binary data. `extend` and `extra` are removed only if they are too large themselves.
pub(super) fn message(payload: Bytes, form: frames::Form) -> Bytes {
    let fits_frame = |payload: &Bytes| payload.len() + AROUND_MESSAGE_BYTES <= form.frame_bytes_max;
    if fits_frame(&payload) && payload.len() <= form.field_bytes_max {
        return payload;
    }
    let Ok(mut message) = TimMessage::decode_payload(&payload, form.encoding) else {
        return payload;
    };
    let extend = message
        .extend
        .iter()
        .flatten()
        .map(|(key, value)| key.len().max(value.len()));
    let extra = message
        .extra
        .iter()
        .flatten()
        .map(|(key, value)| key.len().max(value.len()));
    let maps_fit = extend.chain(extra).all(|bytes| bytes <= form.field_bytes_max);
    let text = message.data_string.take().unwrap_or_default();
    let data_bytes = text
        .len()
        .max(message.data_binary.take().map_or(0, |data| data.len()));
    if fits_frame(&payload) && maps_fit && data_bytes <= form.field_bytes_max {
        return payload;
    }
    let start = &text[..text.floor_char_boundary(TRUNCATED_TEXT_BYTES - MARKER.len())];
    message.data_string = Some(format!("{start}{MARKER}"));
    let flag = (TRUNCATED.to_owned(), payload.len().to_string());
    message.extend.get_or_insert_default().extend([flag.clone()]);
    let truncated = message.encode_payload(form.encoding);
    if maps_fit && fits_frame(&truncated) {
        return truncated;
    }
    message.extend = Some([flag].into());
    message.extra = None;
    message.encode_payload(form.encoding)
}

/// Returns a transient frame that the client can decode: the original, a truncated message or text, or a
/// notice.
pub(super) fn relayed(relayed: &Relayed, frame: Bytes, form: frames::Form) -> Bytes {
    let bytes = frame.len();
    let bytes_max = form.frame_bytes_max;
    match relayed {
        // A transient message has no sync ID, so its payload follows the command byte.
        Relayed::Message { .. } if bytes > bytes_max.min(form.field_bytes_max) => {
            server_frame(Command::Message, None, &message(frame.slice(1..), form))
        }
        _ if bytes <= bytes_max => frame,
        Relayed::BigData(whole) if whole.command == Command::BigString => {
            let keep = whole
                .data
                .len()
                .saturating_sub(bytes - bytes_max + ASCII_MARKER.len());
            let start = &whole.data[..keep];
            // Leaves out a character that the cut has split. Other encodings than UTF-8 are cut anywhere.
            let start = match std::str::from_utf8(start) {
                Err(error) if error.error_len().is_none() => &start[..error.valid_up_to()],
                _ => start,
            };
            let data = [start, ASCII_MARKER].concat().into();
            BigData {
                data,
                ..whole.clone()
            }
            .server_frame()
        }
        Relayed::BigData(whole) => dropped(whole.command, Some(&whole.node), bytes, form),
        _ => dropped(Command::Presence, None, bytes, form),
    }
}

/// Notifies a client that a frame from `source`, an account or a virtual room, was too large for it.
pub(super) fn dropped(command: Command, source: Option<&str>, bytes: usize, form: frames::Form) -> Bytes {
    let detail = format!(
        "frame: dropped an incoming frame of {bytes} bytes, which exceeds limits.atim_frame_bytes_max or atim_field_bytes_max"
    );
    let notice = TimAck {
        n: source.map(str::to_owned),
        ..Refusal::field(ErrorCode::BigData, detail).ack(command.tim_type())
    };
    frames::ack(&notice, form.encoding)
}
