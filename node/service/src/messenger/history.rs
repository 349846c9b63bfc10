//! History with edits and reactions.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::{Chat, PAGE_MESSAGES_MAX};
use crate::edit::merge_edit;
use crate::error::Error;
use crate::fields::invalid;
use crate::principal::Principal;
use crate::service::Service;
use crate::tim::stored_message;
use tim_core::conversation::{Annotations, Entry};
use tim_core::id::{AccountId, ConversationId, Mid};
use tim_core::inbox::HistoryRange;
use tim_node_runtime::session::Envelope;
use tim_store::Annotated;
use tim_wire::extension::{TimHistoryItem, TimReaction, TimResponse, op};
use tim_wire::{Encoding, WireStruct as _};

/// A page ends once its edits and reactions exceed this size.
const ANNOTATION_BYTES_MAX: usize = 1 << 20;
/// An upper bound for the bytes of a response around its messages.
pub(super) const RESPONSE_OVERHEAD_BYTES: usize = 64;

pub(super) struct Request {
    chat: Chat,
    range: HistoryRange,
    limit: u32,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(op::HISTORY, |fields| {
        let (chat, limit) = (fields.chat()?, fields.limit()?);
        let range = match (fields.after, fields.optional_mid()?) {
            (None, before) => HistoryRange::up_to(before.map(|before| Mid(before.0.saturating_sub(1)))),
            (Some(after @ 0..), None) => HistoryRange::After(Mid(after.cast_unsigned())),
            (Some(_), Some(_)) => return Err(invalid("after", "cannot be combined with mid; omit one")),
            (Some(after), None) => return Err(invalid("after", &format!("{after}; must not be negative"))),
        };
        Ok(Self { chat, range, limit })
    })];

    /// Returns the first message even if it exceeds `bytes_max`.
    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let viewer = &principal.account;
        let visibility = service.readable(viewer, &self.chat).await?;
        let (conversation, limit) = (self.chat.conversation(viewer), self.limit.min(PAGE_MESSAGES_MAX));
        let (mut entries, is_cut) = service
            .history_page(&conversation, &visibility, self.range, limit + 1)
            .await?;
        let found = entries.len();
        entries.truncate(limit as usize);
        let mut messages = service.annotate(&conversation, viewer, &entries, true).await?;
        messages.truncate(fitting(&messages, bytes_max));
        Ok(TimResponse {
            more: Some(!messages.is_empty() && (is_cut || messages.len() < found)),
            messages: Some(messages),
            ..TimResponse::default()
        })
    }
}

impl Service {
    /// Decodes messages and applies their edits. The result ends early if the annotations are large, and omits damaged messages.
    pub(crate) async fn annotate(
        &self,
        conversation: &ConversationId,
        viewer: &AccountId,
        entries: &[Entry],
        with_reactions: bool,
    ) -> Result<Vec<TimHistoryItem>, Error> {
        let (items, _) = self
            .annotate_some(conversation, viewer, entries, with_reactions)
            .await?;
        Ok(items.into_iter().flatten().collect())
    }

    /// Returns an item for each of the first entries, with `None` for a damaged one, and the size of their annotations.
    pub(super) async fn annotate_some(
        &self,
        conversation: &ConversationId,
        viewer: &AccountId,
        mut entries: &[Entry],
        with_reactions: bool,
    ) -> Result<(Vec<Option<TimHistoryItem>>, usize), Error> {
        let (mut items, mut bytes) = (Vec::with_capacity(entries.len()), 0);
        while !entries.is_empty() && bytes < ANNOTATION_BYTES_MAX {
            let keys: Vec<_> = entries.iter().map(|entry| (*conversation, entry.seq)).collect();
            let databases = &self.runtime.databases;
            let found = databases.annotations(&keys, ANNOTATION_BYTES_MAX).await?;
            let (done, rest) = entries.split_at(found.len().clamp(1, entries.len()));
            for (entry, mut annotated) in done.iter().zip(found) {
                if !with_reactions {
                    annotated.annotations.reactions.clear();
                }
                let reactions = annotated.annotations.reactions.values();
                bytes += reactions.map(|reaction| reaction.body.len()).sum::<usize>();
                bytes += annotated.edit.as_ref().map_or(0, |edit| edit.body.len());
                items.push(item(entry, &annotated, viewer));
            }
            entries = rest;
        }
        Ok((items, bytes))
    }
}

fn item(entry: &Entry, annotated: &Annotated, viewer: &AccountId) -> Option<TimHistoryItem> {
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
        edited_at: edit.as_ref().and_then(|edit| edit.timestamp),
        message: match edit {
            Some(edit) => merge_edit(original, edit),
            None => original,
        },
        reactions: (!reactions.is_empty()).then_some(reactions),
        peer: None,
        room: None,
    })
}

/// Oldest first. Removed reactions are included, so that a client can discard an older one that is delivered later.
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
pub(super) fn encoded_bytes(item: &TimHistoryItem) -> usize {
    item.encode_payload(Encoding::Json).len() + 1
}

/// Returns how many items fit a response, but at least one.
pub(super) fn fitting(items: &[TimHistoryItem], bytes_max: usize) -> usize {
    let mut bytes = RESPONSE_OVERHEAD_BYTES;
    let fit = items.iter().take_while(|item| {
        bytes += encoded_bytes(item);
        bytes <= bytes_max
    });
    fit.count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::TimMessage;
    use tim_wire::extension::response_frame;

    #[test]
    fn page_fits_the_frame_limit_in_both_encodings() {
        let item = TimHistoryItem {
            message: TimMessage {
                data_string: Some("\"".repeat(50)),
                ..TimMessage::direct("bob", 1)
            },
            ..TimHistoryItem::default()
        };
        let items = vec![item; 10];
        assert_eq!((fitting(&items, 0), fitting(&items, usize::MAX)), (1, 10));
        for bytes_max in 300..700 {
            let response = TimResponse {
                id: Some(i64::MIN),
                more: Some(false),
                messages: Some(items[..fitting(&items, bytes_max)].to_vec()),
                ..TimResponse::default()
            };
            for encoding in Encoding::ALL {
                assert!(response_frame(&response, encoding).len() <= bytes_max);
            }
        }
    }
}
