//! Builds one response of the conversation list and its token, within a size limit.

use super::tokens;
use crate::content::edit::RESERVED_PREFIX;
use crate::error::Error;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use std::collections::VecDeque;
use tim_core::id::AccountId;
use tim_core::inbox::{Item, Key, Token};
use tim_wire::extension::{TimConversation, TimResponse};
use tim_wire::{Encoding, WireStruct as _};

/// The frame header, the member names, `id`, `more` and an empty token.
const EMPTY_RESPONSE_BYTES: usize = 128;
/// One conversation in the token. Its key in `removed` is shorter, so a removal never enlarges the response.
const TOKEN_ENTRY_BYTES: usize = (Token::ENTRY_BYTES * 4).div_ceil(3);

pub(super) struct Page {
    pub(super) token: Token,
    pub(super) removed: Vec<Key>,
    pub(super) conversations: Vec<TimConversation>,
    /// An upper bound of the response's size in either encoding.
    bytes: usize,
    bytes_max: usize,
    has_progress: bool,
}

impl Page {
    pub(super) fn new(account: &AccountId, token: Option<&str>, bytes_max: usize) -> Result<Self, Error> {
        let text = token.unwrap_or_default();
        Ok(Self {
            token: tokens::decode(text, account)?,
            removed: Vec::new(),
            conversations: Vec::new(),
            bytes: EMPTY_RESPONSE_BYTES + text.len(),
            bytes_max,
            has_progress: false,
        })
    }

    /// Adds those of `loaded` that sort before `next`, the first item whose details have not been read, until
    /// the page has `limit` conversations. Returns `false` if one does not fit.
    pub(super) fn add_in_order(
        &mut self,
        loaded: &mut VecDeque<(Item, Option<TimConversation>)>,
        next: Option<&Item>,
        limit: usize,
    ) -> bool {
        loaded.make_contiguous().sort_by_key(|(item, _)| item.order());
        while let Some((item, conversation)) = loaded.front()
            && self.conversations.len() < limit
            && next.is_none_or(|next| item.order() < next.order())
        {
            if !self.add(item, conversation.clone()) {
                return false;
            }
            loaded.pop_front();
        }
        true
    }

    /// Adds a conversation, or with `None` one that is not listed in its present state. Returns `false` if it
    /// does not fit.
    fn add(&mut self, item: &Item, mut conversation: Option<TimConversation>) -> bool {
        if let Some(conversation) = &mut conversation {
            conversation.key = BASE64.encode(item.key.0);
        }
        let json = conversation
            .as_ref()
            .map(|one| one.encode_payload(Encoding::Json));
        let bytes = self.bytes + TOKEN_ENTRY_BYTES + json.map_or(0, |json| json.len() + 1);
        if bytes > self.bytes_max {
            // Mentions and the app's data must not keep a conversation out of a client's small frames.
            return self.conversations.is_empty()
                && conversation
                    .as_mut()
                    .is_some_and(|one| halve_mentions(one) || drop_app_data(one))
                && self.add(item, conversation);
        }
        self.bytes = bytes;
        self.has_progress = true;
        // The token also covers an unlisted conversation, so that it is not read again until it changes.
        if self.token.cover(item) && conversation.is_none() {
            self.removed.push(item.key);
        }
        self.conversations.extend(conversation);
        true
    }

    pub(super) fn finish(self, account: &AccountId, more: bool) -> Result<TimResponse, Error> {
        let is_stuck = more && !self.has_progress && self.removed.is_empty();
        if is_stuck || self.bytes > self.bytes_max {
            return Err(Error::Invalid(format!(
                "conversations: the list is too long for this session's frames of {} bytes; raise limits.frame_bytes_max",
                self.bytes_max
            )));
        }
        Ok(TimResponse {
            more: Some(more),
            token: Some(tokens::encode(&self.token, account)),
            conversations: Some(self.conversations),
            removed: Some(self.removed.iter().map(|key| BASE64.encode(key.0)).collect()),
            ..TimResponse::default()
        })
    }
}

/// Keeps the older half of the unseen mentions. Returns `false` if there are none.
fn halve_mentions(conversation: &mut TimConversation) -> bool {
    let Some(mut mentions) = conversation.unseen_mentions.take() else {
        return false;
    };
    mentions.truncate(mentions.len() / 2);
    conversation.unseen_mentions = Some(mentions).filter(|mentions| !mentions.is_empty());
    true
}

/// Removes the app's entries from both `extend`s. Returns `false` if there are none.
fn drop_app_data(conversation: &mut TimConversation) -> bool {
    if conversation.extend.take().is_some() {
        conversation.extend_truncated = Some(true);
        return true;
    }
    let preview = conversation.preview.as_mut();
    let Some(extend) = preview.and_then(|preview| preview.extend.as_mut()) else {
        return false;
    };
    let count = extend.len();
    extend.retain(|key, _| key.starts_with(RESERVED_PREFIX));
    extend.len() < count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversations_with_the_same_time_are_in_the_order_of_their_keys() {
        let tied = |key| {
            let item = Item {
                key: Key(key),
                fingerprint: 0,
                pinned: false,
                timestamp_ns: 7,
            };
            (item, Some(TimConversation::default()))
        };
        let keys = (1..=u8::MAX).flat_map(|byte| [[byte, 0, 0, 0, 0, 1], [0, 0, 0, 0, 0, byte]]);
        let mut loaded: VecDeque<_> = keys.map(tied).collect();
        let mut page = Page::new(&AccountId::new("me").unwrap(), None, usize::MAX).unwrap();
        assert!(page.add_in_order(&mut loaded, None, usize::MAX));
        assert_eq!(page.conversations.len(), 510);
        assert!(page.conversations.is_sorted_by(|one, next| one.key < next.key));
    }

    #[test]
    fn responses_fit_the_frame_until_the_token_fills_it() {
        let account = AccountId::new("me").unwrap();
        let item = |number| Item {
            key: Key([number; 6]),
            fingerprint: 0,
            pinned: false,
            timestamp_ns: 0,
        };
        let conversation = TimConversation {
            topic: Some("\u{1}".repeat(4)),
            extend: Some([("status".to_owned(), "x".repeat(1_000))].into()),
            preview: Some(tim_wire::TimMessage::default()),
            revision: Some("0123456789abcdef".to_owned()),
            unseen_mentions: Some(vec![tim_wire::extension::TimMention::default(); 100]),
            ..TimConversation::default()
        };
        let mut token = None::<String>;
        let mut next = 0;
        let error = loop {
            let mut page = Page::new(&account, token.as_deref(), 1_024).unwrap();
            while page.add(&item(next), Some(conversation.clone())) {
                next += 1;
            }
            let mut response = match page.finish(&account, true) {
                Ok(response) => response,
                Err(error) => break error,
            };
            response.id = Some(i64::MIN);
            for encoding in Encoding::ALL {
                assert!(tim_wire::extension::response_frame(&response, encoding).len() <= 1_024);
            }
            token = response.token;
        };
        assert!(next > 40, "{next}");
        assert!(error.to_string().contains("limits.frame_bytes_max"), "{error}");
    }
}
