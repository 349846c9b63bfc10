//! History, reactions and pinned messages.

use tim_wire::extension::{TimHistoryItem, TimReaction, TimRequest, TimResponse, op};

use super::Chat;
use crate::{Client, RequestError};

/// Messages with their edits and reactions.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct HistoryPage {
    /// Newest first, or from [`Client::history_after`], oldest first.
    pub messages: Vec<TimHistoryItem>,
    /// Whether another page follows.
    pub more: bool,
}

impl HistoryPage {
    pub(super) fn of(response: TimResponse) -> Self {
        Self {
            messages: response.messages.unwrap_or_default(),
            more: response.more == Some(true),
        }
    }
}

/// Selects a page of history. Set at most one of `before` and `after`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryOptions {
    /// Only messages that are older than this `mid` are returned, newest first.
    pub before: Option<i64>,
    /// Only messages that are newer than this `mid` are returned, oldest first.
    pub after: Option<i64>,
    /// Whether a message with many reactions may list only a few, and count the others in `more_reactions`.
    pub count_reactions: bool,
}

impl HistoryOptions {
    pub(crate) fn request(self, chat: &Chat, limit: u32) -> TimRequest {
        TimRequest {
            mid: self.before,
            after: self.after,
            count_reactions: self.count_reactions.then_some(true),
            ..chat.history_request(limit)
        }
    }
}

/// Some of the reactions to a message, in no particular order.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ReactionPage {
    /// It can be empty although another page follows.
    pub reactions: Vec<TimReaction>,
    /// The token for the next page, if there is one.
    pub token: Option<String>,
}

impl Chat {
    pub(crate) fn history_request(&self, limit: u32) -> TimRequest {
        TimRequest {
            limit: Some(limit.try_into().unwrap_or(i32::MAX)),
            ..self.request(op::HISTORY)
        }
    }
}

impl Client {
    /// Returns up to `limit` messages that are older than the `mid` in `before`, or the newest.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn history_page(
        &self,
        chat: &Chat,
        before: Option<i64>,
        limit: u32,
    ) -> Result<HistoryPage, RequestError> {
        let options = HistoryOptions {
            before,
            ..HistoryOptions::default()
        };
        self.history_with(chat, limit, options).await
    }

    /// Returns up to `limit` messages that are newer than `mid`, oldest first. 0 starts at the beginning.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn history_after(
        &self,
        chat: &Chat,
        mid: i64,
        limit: u32,
    ) -> Result<HistoryPage, RequestError> {
        let options = HistoryOptions {
            after: Some(mid),
            ..HistoryOptions::default()
        };
        self.history_with(chat, limit, options).await
    }

    /// Returns up to `limit` messages that `options` select.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn history_with(
        &self,
        chat: &Chat,
        limit: u32,
        options: HistoryOptions,
    ) -> Result<HistoryPage, RequestError> {
        self.call(options.request(chat, limit)).await.map(HistoryPage::of)
    }

    /// Returns who has reacted to the message `mid`. `token` is that of the previous page. It decrypts
    /// nothing, because history lists all encrypted reactions.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn reaction_page(
        &self,
        chat: &Chat,
        mid: i64,
        token: Option<String>,
    ) -> Result<ReactionPage, RequestError> {
        let request = TimRequest {
            mid: Some(mid),
            token,
            ..chat.request(op::REACTIONS)
        };
        let response = self.call(request).await?;
        Ok(ReactionPage {
            reactions: response.reactions.unwrap_or_default(),
            token: response.token,
        })
    }

    /// Returns the message `mid`, unless it is erased or hidden from this account.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn fetch_message(&self, chat: &Chat, mid: i64) -> Result<Option<TimHistoryItem>, RequestError> {
        let page = self.history_page(chat, Some(mid.saturating_add(1)), 1).await?;
        Ok(page
            .messages
            .into_iter()
            .find(|item| item.message.mid == Some(mid)))
    }

    /// Hides the messages up to `mid` from this account, on all of its devices. This is final.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn clear_history(&self, chat: &Chat, mid: i64) -> Result<(), RequestError> {
        self.change(TimRequest {
            mid: Some(mid),
            ..chat.request(op::CLEAR_HISTORY)
        })
        .await
    }

    /// Pins or unpins a message for all members of the conversation.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn pin_message(&self, chat: &Chat, mid: i64, pinned: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            mid: Some(mid),
            pinned: Some(pinned),
            ..chat.request(op::PIN_MESSAGE)
        })
        .await
    }

    /// Returns the pinned messages, newest first.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn pins(&self, chat: &Chat) -> Result<Vec<TimHistoryItem>, RequestError> {
        let mut pinned: Vec<TimHistoryItem> = Vec::new();
        loop {
            let request = TimRequest {
                mid: pinned.last().and_then(|item| item.message.mid),
                ..chat.request(op::PINS)
            };
            let page = HistoryPage::of(self.call(request).await?);
            let is_last = !page.more || page.messages.is_empty();
            pinned.extend(page.messages);
            if is_last {
                return Ok(pinned);
            }
        }
    }
}
