//! Fits oversized frames to a client with a small receive buffer. Nothing is cut or dropped without a sign of it.

use super::{Relayed, frames};
use crate::commands::Refusal;
use bytes::Bytes;
use tim_wire::frame::{BigData, server_frame};
use tim_wire::{Command, Encoding, ErrorCode, ServerFrame, TimAck, TimMessage, WireStruct};

/// Ends a truncated text, for the user.
pub(super) const MARKER: &str = "… [truncated]";
/// Key in `extend` of a truncated message, for the application. Its value is the original size in bytes.
const TRUNCATED_KEY: &str = "tim.truncated";

/// The longest prefix of whole characters within `bytes_max`, followed by the marker.
fn cut(text: &str, bytes_max: usize) -> String {
    format!("{}{MARKER}", &text[..text.floor_char_boundary(bytes_max)])
}

/// Returns an encoded message of at most `bytes_max` bytes. Binary data goes first, then the end of the text. `extend` and `extra`
/// go only if they leave no room for any text.
pub(super) fn message(payload: Bytes, encoding: Encoding, bytes_max: usize) -> Bytes {
    if payload.len() <= bytes_max {
        return payload;
    }
    let Ok(mut message) = TimMessage::decode_payload(&payload, encoding) else {
        return payload;
    };
    let flag = (TRUNCATED_KEY.to_owned(), payload.len().to_string());
    let text = message.data_string.replace(MARKER.to_owned()).unwrap_or_default();
    message.data_binary = None;
    message.extend.get_or_insert_default().extend([flag.clone()]);
    if message.encode_payload(encoding).len() > bytes_max {
        (message.extend, message.extra) = (Some([flag].into()), None);
    }
    // JSON escapes and length prefixes make the encoded size larger than the text.
    let mut text_bytes = text.len().min(bytes_max);
    loop {
        message.data_string = Some(cut(&text, text_bytes));
        let encoded = message.encode_payload(encoding);
        let excess = encoded.len().saturating_sub(bytes_max);
        if excess == 0 || text_bytes == 0 {
            return encoded;
        }
        text_bytes = text_bytes.saturating_sub(excess).max(text_bytes / 2);
    }
}

/// The frame to send in place of an oversized transient one: a truncated message or text, or else a notice.
pub(super) fn relayed(relayed: &Relayed, frame: Bytes, form: frames::Form) -> Bytes {
    let (bytes, bytes_max) = (frame.len(), form.frame_bytes_max);
    match (relayed, ServerFrame::parse(frame)) {
        (Relayed::Message { .. }, Ok(parsed)) => {
            let payload = message(parsed.payload, form.encoding, bytes_max.saturating_sub(1));
            server_frame(Command::Message, None, &payload)
        }
        (Relayed::BigData(whole), _) if whole.command == Command::BigString => {
            let keep = whole.data.len().saturating_sub(bytes - bytes_max + MARKER.len());
            // atim decodes big strings as ISO 8859-1, so this marker is ASCII.
            let text =
                cut(&String::from_utf8_lossy(&whole.data[..keep]), keep).replace(MARKER, "... [truncated]");
            BigData {
                data: text.into(),
                ..whole.clone()
            }
            .server_frame()
        }
        (Relayed::BigData(whole), _) => dropped(whole.command, Some(&whole.node), bytes, form),
        _ => dropped(Command::Presence, None, bytes, form),
    }
}

/// Notifies a client that a frame from `source`, an account or a virtual room, was too large for it.
pub(super) fn dropped(command: Command, source: Option<&str>, bytes: usize, form: frames::Form) -> Bytes {
    let detail = format!(
        "frame: an incoming frame of {bytes} bytes was dropped; limits.atim_frame_bytes_max is {}",
        form.frame_bytes_max
    );
    let notice = TimAck {
        n: source.map(str::to_owned),
        ..Refusal::field(ErrorCode::BigData, detail).ack(command.tim_type())
    };
    frames::ack(&notice, form.encoding)
}
