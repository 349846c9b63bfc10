//! A copy of the conversation list.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use tim_wire::complete;
use tim_wire::extension::{TimConversation, TimResponse};

use super::UnseenMention;

/// One account's conversations, with the token that covers them.
/// [`Client::sync_conversations`](crate::Client::sync_conversations) updates it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConversationList {
    token: Option<String>,
    items: Vec<TimConversation>,
    pub(super) includes_hidden: bool,
    rewind_epoch: i64,
    /// The unseen mentions and the unread mark by key, which the released items cannot hold.
    reminders: BTreeMap<String, (Vec<UnseenMention>, bool)>,
}

impl ConversationList {
    /// Restores a list from its [`Self::token`] and [`Self::items`], which must have been saved together.
    ///
    /// Also restore its [epoch](Self::with_rewind_epoch), or the first sync with a server that has ever been
    /// rewound starts over.
    #[must_use]
    pub const fn restore(token: Option<String>, items: Vec<TimConversation>) -> Self {
        Self {
            token,
            items,
            includes_hidden: false,
            rewind_epoch: 0,
            reminders: BTreeMap::new(),
        }
    }

    /// Sets the [`Self::rewind_epoch`] that was saved with the list.
    #[must_use]
    pub fn with_rewind_epoch(self, rewind_epoch: i64) -> Self {
        Self { rewind_epoch, ..self }
    }

    /// The [rewind epoch](crate::Client::rewind_epoch) that the token and the items belong to.
    #[must_use]
    pub const fn rewind_epoch(&self) -> i64 {
        self.rewind_epoch
    }

    /// Empties the list if it belongs to another epoch, in which the same token can stand for other content.
    pub(super) fn follow(&mut self, rewind_epoch: i64) {
        if std::mem::replace(&mut self.rewind_epoch, rewind_epoch) != rewind_epoch {
            self.token = None;
            self.items.clear();
            self.reminders.clear();
        }
    }

    /// Returns an empty list that also takes [hidden](crate::Client::hide) conversations. Use it to look up
    /// relationships.
    #[must_use]
    pub fn including_hidden() -> Self {
        Self {
            includes_hidden: true,
            ..Self::default()
        }
    }

    /// The token of the latest page.
    #[must_use]
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// Pinned first, then by latest activity.
    #[must_use]
    pub fn items(&self) -> &[TimConversation] {
        &self.items
    }

    /// Returns an item's unseen mentions, oldest first. A [restored](Self::restore) list has them, and the
    /// unread mark, only for the items that have changed since.
    #[must_use]
    pub fn unseen_mentions(&self, item: &TimConversation) -> &[UnseenMention] {
        self.reminders
            .get(&item.key)
            .map_or(&[], |(unseen, _)| unseen.as_slice())
    }

    /// Returns whether this account has [marked](crate::Client::set_marked_unread) an item as unread.
    #[must_use]
    pub fn is_marked_unread(&self, item: &TimConversation) -> bool {
        self.reminders
            .get(&item.key)
            .is_some_and(|(_, is_marked)| *is_marked)
    }

    pub(super) fn apply_complete(&mut self, page: complete::TimResponse) {
        let mut reminders = BTreeMap::new();
        for item in page.conversations.iter().flatten() {
            let unseen = item
                .unseen_mentions
                .iter()
                .flatten()
                .map(|mention| UnseenMention {
                    mid: mention.mid,
                    read_mid: mention.read_mid,
                });
            let is_marked = item.marked_unread == Some(true);
            if is_marked || item.unseen_mentions.is_some() {
                reminders.insert(item.key.clone(), (unseen.collect(), is_marked));
            }
        }
        self.apply(page.into());
        self.reminders.append(&mut reminders);
    }

    /// Applies a response to the operation `conversations`.
    pub fn apply(&mut self, page: TimResponse) {
        let changed = page.conversations.unwrap_or_default();
        let mut outdated: HashSet<String> = page.removed.into_iter().flatten().collect();
        outdated.extend(changed.iter().map(|item| item.key.clone()));
        self.items.retain(|item| !outdated.contains(&item.key));
        self.reminders.retain(|key, _| !outdated.contains(key));
        self.items.extend(changed);
        self.items
            .sort_by_key(|item| Reverse((item.pinned, item.timestamp)));
        self.token = page.token.or(self.token.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(items: &[(&str, i64, bool)], removed: &[&str], token: &str) -> TimResponse {
        let item = |&(key, timestamp, pinned): &(&str, i64, bool)| TimConversation {
            key: key.to_owned(),
            timestamp,
            pinned,
            ..TimConversation::default()
        };
        TimResponse {
            conversations: Some(items.iter().map(item).collect()),
            removed: Some(removed.iter().map(|&key| key.to_owned()).collect()),
            token: Some(token.to_owned()),
            ..TimResponse::default()
        }
    }

    #[test]
    fn reminders_last_until_their_item_is_replaced() {
        let mut marked = complete::TimResponse::from(page(&[("a", 1, false)], &[], "1"));
        let item = &mut marked.conversations.as_mut().unwrap()[0];
        item.marked_unread = Some(true);
        item.unseen_mentions = Some(vec![complete::TimMention { mid: 3, read_mid: 4 }]);
        let mut list = ConversationList::default();
        let shown = |list: &ConversationList| {
            let item = &list.items()[0];
            (list.unseen_mentions(item).to_vec(), list.is_marked_unread(item))
        };
        list.apply_complete(marked);
        list.apply_complete(page(&[("b", 0, false)], &[], "2").into());
        assert_eq!(shown(&list), (vec![UnseenMention { mid: 3, read_mid: 4 }], true));
        list.apply_complete(page(&[("a", 1, false)], &[], "3").into());
        assert_eq!(shown(&list), (vec![], false));
    }

    #[test]
    fn pages_replace_remove_and_reorder_items() {
        let mut list = ConversationList::default();
        list.apply(page(
            &[("a", 4, false), ("b", 3, false), ("c", 2, false)],
            &[],
            "1",
        ));
        list.apply(page(&[("d", 1, true), ("c", 5, false)], &["b"], "2"));
        let keys: Vec<&str> = list.items().iter().map(|item| item.key.as_str()).collect();
        assert_eq!((keys, list.token()), (vec!["d", "c", "a"], Some("2")));
    }
}
