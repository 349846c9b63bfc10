//! Searches the stored messages.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use memchr::memmem::Finder;
use tim_client::wire::extension::Needle;

use super::Messenger;
use crate::state::State;
use crate::timeline_state::Messages as _;
use crate::{ConversationId, Error, Item, Result, media};

const TEXT_BYTES_MAX: usize = 256;
const LIMIT_MAX: u32 = 1000;

/// A result of a search.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Found {
    /// Its conversation.
    pub conversation: ConversationId,
    /// The message. `show_around` opens a timeline at its `mid`.
    pub item: Item,
}

#[cfg_attr(feature = "uniffi", cfg_eval::cfg_eval)]
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns the stored messages that have each word of `text` in their text or file name, newest first.
    ///
    /// It ignores case, accents and width, finds encrypted messages too, and needs no connection.
    #[cfg_attr(feature = "uniffi", uniffi::method(default(conversation = None, limit = 50, offset = 0)))]
    pub async fn search(
        &self,
        text: String,
        conversation: Option<ConversationId>,
        limit: u32,
        offset: u32,
    ) -> Result<Vec<Found>> {
        if !(1..=TEXT_BYTES_MAX).contains(&text.len()) || limit > LIMIT_MAX {
            return Err(Error::invalid(
                "a search needs a text of 1 to 256 bytes, and a limit of at most 1,000",
            ));
        }
        let search = move |state: &mut State| {
            let ids = match &conversation {
                Some(id) => vec![id],
                None => state.local.all().map(|(id, _)| id).collect(),
            };
            let mut found = Vec::new();
            for Reverse((_, mid, id)) in newest(state, &ids, &text, offset.saturating_add(limit) as usize)?
                .into_iter()
                .skip(offset as usize)
            {
                let conversation = id.clone();
                let item = state.messages(id).get(mid)?.map(media::decode);
                found.extend(item.map(|item| Found { conversation, item }));
            }
            Ok(found)
        };
        self.core.shared.with(search).await
    }
}

/// A message's timestamp, `mid` and conversation.
type Match<'a> = Reverse<(i64, i64, &'a ConversationId)>;

fn newest<'a>(state: &State, ids: &[&'a ConversationId], text: &str, count: usize) -> Result<Vec<Match<'a>>> {
    let needle = Needle::new(text);
    let words: Vec<_> = needle.words().iter().map(Finder::new).collect();
    // A text without words matches literally, which the index cannot tell.
    let has_text = |item: Item| {
        item.text
            .into_iter()
            .chain(item.attachment.map(|file| file.name))
            .any(|field| field.contains(text))
    };
    let mut best = BinaryHeap::<Match<'_>>::new();
    let _snapshot = state.store.snapshot()?;
    for id in ids {
        let oldest = best.peek().filter(|_| best.len() == count);
        let messages = state.messages(id);
        let since = oldest.map_or(0, |oldest| oldest.0.0);
        for (timestamp, mid) in state.store.find(messages.scope, &words, since)?.into_iter().rev() {
            let found = Reverse((timestamp, mid, *id));
            let is_newer = best.len() < count || Some(&found) < best.peek();
            if is_newer && (!words.is_empty() || messages.get(mid)?.is_some_and(has_text)) {
                best.push(found);
            }
            if best.len() > count {
                best.pop();
            }
        }
    }
    Ok(best.into_sorted_vec())
}
