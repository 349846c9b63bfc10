//! Applies an edit to a message.

use bytes::Bytes;
use std::collections::BTreeMap;
use tim_node_runtime::session::Envelope;
use tim_wire::TimMessage;
use tim_wire::extension::message::{ADDED_MENTIONS, FORWARDED, INCOMPLETE};

/// An edit cannot change the keys of `extend` with this prefix, except [`ADDED_MENTIONS`].
pub(crate) const RESERVED_PREFIX: &str = "tim.";

/// Returns a message with the content of its edit, which completes an interrupted stream, and makes a
/// forwarded text the sender's own.
pub fn merge_edit(mut original: TimMessage, edit: TimMessage) -> TimMessage {
    if let Some(extend) = &mut original.extend {
        extend.remove(INCOMPLETE);
        extend.remove(FORWARDED);
        extend.remove(ADDED_MENTIONS);
    }
    if let Some(added) = edit.extend.as_ref().and_then(|extend| extend.get(ADDED_MENTIONS)) {
        let extend = original.extend.get_or_insert_default();
        extend.insert(ADDED_MENTIONS.to_owned(), added.clone());
    }
    with_content(original, edit)
}

/// Returns a message with the content of another. It names every field, so that a new one needs a decision.
pub(crate) fn with_content(original: TimMessage, edit: TimMessage) -> TimMessage {
    let kept = original.extend.into_iter().flatten();
    let kept = kept.filter(|(key, _)| key.starts_with(RESERVED_PREFIX));
    let replaced = edit.extend.into_iter().flatten();
    let replaced = replaced.filter(|(key, _)| !key.starts_with(RESERVED_PREFIX));
    let extend: BTreeMap<_, _> = kept.chain(replaced).collect();
    TimMessage {
        ms_type: original.ms_type,
        od_type: original.od_type,
        id: original.id,
        mid: original.mid,
        bn_type: original.bn_type,
        from_tid: original.from_tid,
        to_tid: original.to_tid,
        room_tid: original.room_tid,
        data_binary: edit.data_binary,
        data_string: edit.data_string,
        is_offline: original.is_offline,
        timestamp: original.timestamp,
        udtype: original.udtype,
        udshow: original.udshow,
        extend: (!extend.is_empty()).then_some(extend),
        extra: original.extra,
        to_list: None,
    }
}

/// [`merge_edit`] for stored bodies.
pub(crate) fn merge_stored_edit(original: &Bytes, edit: &Bytes) -> Option<Bytes> {
    let envelope = Envelope::open(original).ok()?;
    let edit = Envelope::open(edit).ok()?.message().ok()?;
    Some(envelope.with_content(merge_edit(envelope.clone().message().ok()?, edit)))
}
