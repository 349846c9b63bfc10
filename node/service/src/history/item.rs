//! Converts stored messages, with their edits and reactions, to the items of a page.

use crate::content::edit::merge_edit;
use crate::tim::stored_message;
use tim_core::conversation::{Annotations, Entry};
use tim_core::id::AccountId;
use tim_node_runtime::session::Envelope;
use tim_store::Annotated;
use tim_wire::extension::{TimHistoryItem, TimReaction};
use tim_wire::{Encoding, WireStruct as _};

/// An upper bound for the bytes of a response around its messages.
pub(crate) const RESPONSE_OVERHEAD_BYTES: usize = 64;

/// Omits damaged messages. Each stored message is freed once it is decoded.
pub(crate) fn items(messages: Vec<(Entry, Annotated)>, viewer: &AccountId) -> Vec<TimHistoryItem> {
    let decode = |(entry, annotated): (Entry, Annotated)| item(&entry, &annotated, viewer);
    messages.into_iter().filter_map(decode).collect()
}

pub(crate) fn item(entry: &Entry, annotated: &Annotated, viewer: &AccountId) -> Option<TimHistoryItem> {
    let Some(original) = stored_message(entry, viewer, false) else {
        tracing::warn!(
            seq = entry.seq.0,
            "omitting an unreadable stored message from history"
        );
        return None;
    };
    let edit = annotated.edit.as_ref();
    let edit = edit.and_then(|edit| stored_message(edit, viewer, false));
    let reactions = reactions(&annotated.annotations);
    Some(TimHistoryItem {
        edited_at: edit.as_ref().and_then(|edit| edit.timestamp).or_else(|| {
            entry
                .is_imported()
                .then_some(&entry.body)
                .and_then(Envelope::edit_time)
        }),
        message: match edit {
            Some(edit) => merge_edit(original, edit),
            None => original,
        },
        reactions: (!reactions.is_empty()).then_some(reactions),
        peer: None,
        room: None,
    })
}

/// Oldest first. Removed reactions are included, so that a client can discard an older one that is delivered
/// later.
fn reactions(annotations: &Annotations) -> Vec<TimReaction> {
    let decoded = annotations.reactions.iter().filter_map(|(account, reaction)| {
        let message = Envelope::open(&reaction.body).ok()?.message().ok()?;
        Some(TimReaction {
            account: account.as_str().to_owned(),
            text: message.data_string.unwrap_or_default(),
            timestamp: reaction.timestamp_ns,
            data: message.data_binary,
        })
    });
    let mut reactions: Vec<_> = decoded.collect();
    reactions.sort_by_key(|reaction| reaction.timestamp);
    reactions
}

/// Measures an item of a response as JSON, which is the longer encoding.
pub(crate) fn encoded_bytes(item: &TimHistoryItem) -> usize {
    item.encode_payload(Encoding::Json).len() + 1
}
