//! A copy of the conversation list.

use std::collections::HashSet;

use tim_wire::extension::{TimConversation, TimResponse};

/// One account's conversations, with the token that covers them.
/// [`Client::sync_conversations`](crate::Client::sync_conversations) updates it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConversationList {
    token: Option<String>,
    items: Vec<TimConversation>,
    pub(super) includes_hidden: bool,
    pub(super) is_archive: bool,
    rewind_epoch: i64,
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
            is_archive: false,
            rewind_epoch: 0,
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

    /// Returns an empty list that takes only the rooms that the backend has archived, hidden or not. Other
    /// lists omit them.
    #[must_use]
    pub fn archived() -> Self {
        Self {
            is_archive: true,
            ..Self::including_hidden()
        }
    }

    /// The token of the latest page.
    #[must_use]
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// Pinned first, then by latest activity, then by key.
    #[must_use]
    pub fn items(&self) -> &[TimConversation] {
        &self.items
    }

    /// Applies a response to the operation `conversations`.
    pub fn apply(&mut self, page: TimResponse) {
        let changed = page.conversations.unwrap_or_default();
        let mut outdated: HashSet<String> = page.removed.into_iter().flatten().collect();
        outdated.extend(changed.iter().map(|item| item.key.clone()));
        self.items.retain(|item| !outdated.contains(&item.key));
        self.items.extend(changed);
        // A server without archived rooms responds with the ordinary list.
        if self.is_archive {
            self.items.retain(|item| item.archived == Some(true));
        }
        self.items.sort_by(|one, other| {
            let by_activity = (other.pinned, other.timestamp).cmp(&(one.pinned, one.timestamp));
            by_activity.then_with(|| one.key.cmp(&other.key))
        });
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
    fn archive_takes_only_archived_rooms() {
        let mut response = page(&[("a", 2, false), ("b", 1, false)], &[], "1");
        response.conversations.as_mut().unwrap()[1].archived = Some(true);
        let mut list = ConversationList::archived();
        list.apply(response);
        let keys: Vec<&str> = list.items().iter().map(|item| item.key.as_str()).collect();
        assert_eq!(keys, ["b"]);
    }

    #[test]
    fn conversations_with_the_same_time_are_in_the_order_of_their_keys() {
        let mut list = ConversationList::default();
        for key in ["a", "_", "B", "7", "-"] {
            list.apply(page(&[(key, 1, false)], &[], "1"));
        }
        let keys: Vec<&str> = list.items().iter().map(|item| item.key.as_str()).collect();
        assert_eq!(keys, ["-", "7", "B", "_", "a"]);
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
