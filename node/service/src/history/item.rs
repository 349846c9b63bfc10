//! Converts stored messages, with their edits and reactions, to the items of a page.

use crate::content::edit::merge_edit;
use crate::tim::stored_message;
use std::collections::BTreeSet;
use tim_core::conversation::{Annotations, Entry, Reaction};
use tim_core::id::AccountId;
use tim_node_runtime::session::Envelope;
use tim_store::Annotated;
use tim_wire::extension::message::{KEY_EPOCH, TWIN_MIDS};
use tim_wire::extension::{TimHistoryItem, TimReaction, TimReactionCount};
use tim_wire::{Encoding, TimMessage, WireStruct as _};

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
    let (reactions, mut targets): (Vec<_>, Vec<_>) = reactions(&annotated.annotations).into_iter().unzip();
    targets.push(edit.as_ref().and_then(|edit| edit.mid));
    let counts = annotated.annotations.unlisted.by_text().into_iter();
    let counts = Vec::from_iter(counts.map(|(text, count)| TimReactionCount {
        text: text.to_owned(),
        count: count.cast_signed(),
    }));
    Some(TimHistoryItem {
        edited_at: edit.as_ref().and_then(|edit| edit.timestamp).or_else(|| {
            entry
                .is_imported()
                .then_some(&entry.body)
                .and_then(Envelope::edit_time)
        }),
        message: match edit {
            Some(edit) => with_twin_mids(merge_edit(original, edit), targets),
            None => with_twin_mids(original, targets),
        },
        reactions: (!reactions.is_empty()).then_some(reactions),
        more_reactions: (!counts.is_empty()).then_some(counts),
        peer: None,
        room: None,
    })
}

/// The ciphertext of an edit or reaction names its target's `mid`. That can be the `mid` of a twin, whereas
/// history lists the lowest.
fn with_twin_mids(mut message: TimMessage, targets: Vec<Option<i64>>) -> TimMessage {
    let twins = BTreeSet::from_iter(targets.into_iter().filter(|mid| *mid > message.mid).flatten());
    if let Some(extend) = &mut message.extend
        && extend.contains_key(KEY_EPOCH)
        && !twins.is_empty()
    {
        let twins = Vec::from_iter(twins.iter().map(i64::to_string));
        extend.insert(TWIN_MIDS.to_owned(), twins.join(","));
    }
    message
}

/// Oldest first, each with the `mid` that it names. Removed reactions are included, so that a client can
/// discard an older one that is delivered later.
fn reactions(annotations: &Annotations) -> Vec<(TimReaction, Option<i64>)> {
    let stored = annotations.reactions.iter();
    let decoded = stored.filter_map(|(account, reaction)| decode_reaction(account, reaction));
    let mut reactions: Vec<_> = decoded.collect();
    reactions.sort_by_key(|(reaction, _)| reaction.timestamp);
    reactions
}

/// Returns a stored reaction with the `mid` that it names, or `None` if it is damaged.
pub(crate) fn decode_reaction(account: &AccountId, stored: &Reaction) -> Option<(TimReaction, Option<i64>)> {
    let message = Envelope::open(&stored.body).ok()?.message().ok()?;
    let reaction = TimReaction {
        account: account.as_str().to_owned(),
        text: message.data_string.unwrap_or_default(),
        timestamp: stored.timestamp_ns,
        data: message.data_binary,
    };
    Some((reaction, message.mid))
}

/// Measures an item of a response as JSON, which is the longer encoding.
pub(crate) fn encoded_bytes(item: &TimHistoryItem) -> usize {
    item.encode_payload(Encoding::Json).len() + 1
}
