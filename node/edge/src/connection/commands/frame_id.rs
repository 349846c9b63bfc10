//! Reads the client's ID from a frame whose other fields may be malformed, so that a refusal can name the
//! frame.

use tim_wire::extension::COMMAND;
use tim_wire::thrift::{Kind, RawFields, Reader};
use tim_wire::{ClientFrame, Command, Encoding, MessageStamp, WireStruct as _};

/// The Thrift numbers of `TimMessage.id` and `TimRequest.id`.
const MESSAGE_FIELD: i16 = 3;
const REQUEST_FIELD: i16 = 1;

pub(super) fn is_message(frame: &ClientFrame) -> bool {
    matches!(
        frame.command(),
        Some(Command::Message | Command::RevokeMessage | Command::BurnMessage)
    )
}

/// Returns the ID of a message or of a request of command 98, if it has one that can be read.
pub(super) fn of(frame: &ClientFrame) -> Option<i64> {
    match frame.number {
        COMMAND => read(frame, REQUEST_FIELD),
        _ if is_message(frame) => read(frame, MESSAGE_FIELD).filter(|id| *id != 0),
        _ => None,
    }
}

fn read(frame: &ClientFrame, number: i16) -> Option<i64> {
    if frame.encoding == Encoding::Json {
        // Both structs call it `id`. A stamp skips their content without validating it.
        return MessageStamp::decode_payload(&frame.payload, Encoding::Json)
            .ok()?
            .id;
    }
    let mut fields = RawFields::new(&frame.payload);
    loop {
        let field = fields.next_field().ok()??;
        if (field.id, field.kind) == (number, Kind::I64) {
            return Reader::new(field.value).i64().ok();
        }
    }
}
