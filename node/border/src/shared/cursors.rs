//! Converts delivery cursors to and from their form on the link.

use super::shipments::{decode_conversation, decode_heads, encode_conversation, encode_heads};
use tim_core::conversation::CursorPosition;
use tim_core::id::{AccountId, DeviceClass, Seq};
use tim_proto::border::v1::ShippedCursor;
use tim_store::ids::CursorId;
use tim_store::replication::ForeignCursor;

pub(crate) fn encode(id: &CursorId, position: &CursorPosition) -> ShippedCursor {
    let (heads, seq) = match position {
        CursorPosition::Seq(seq) => (Vec::new(), seq.0),
        CursorPosition::Heads(heads) => (encode_heads(heads), 0),
    };
    ShippedCursor {
        conversation: encode_conversation(&id.conversation),
        account: id.account.as_str().to_owned(),
        device_class: id.class.0.into(),
        heads,
        seq,
    }
}

pub(crate) fn decode(cursor: &ShippedCursor) -> Option<ForeignCursor> {
    let id = CursorId {
        conversation: decode_conversation(&cursor.conversation)?,
        account: AccountId::new(&cursor.account).ok()?,
        class: DeviceClass(cursor.device_class.try_into().ok()?),
    };
    let position = match cursor.heads.as_slice() {
        [] => CursorPosition::Seq(Seq(cursor.seq)),
        heads => CursorPosition::Heads(decode_heads(heads)?),
    };
    Some(ForeignCursor { id, position })
}
