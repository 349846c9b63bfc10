//! The accounts that a message mentions, and the messages that mention this account.

use tim_wire::TimMessage;
use tim_wire::extension::message::{ADDED_MENTIONS, EVERYONE, MENTIONS};
use tim_wire::extension::{TimHistoryItem, TimRequest, op};

use super::{Chat, request};
use crate::{Client, RequestError};

/// The accounts that a message mentions. The server sees them also in an encrypted conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mentions {
    /// All members.
    Everyone,
    /// The IDs of 1 to 50 accounts.
    Accounts(Vec<String>),
}

impl Mentions {
    /// Returns the mentions of a plain or decrypted message.
    #[must_use]
    pub fn of(message: &TimMessage) -> Option<Self> {
        Self::under(MENTIONS, message)
    }

    /// Returns the mentions that an edit adds. A message in history has those of its latest edit.
    #[must_use]
    pub fn added_to(message: &TimMessage) -> Option<Self> {
        Self::under(ADDED_MENTIONS, message)
    }

    fn under(key: &str, message: &TimMessage) -> Option<Self> {
        Some(match message.extend.as_ref()?.get(key)?.as_str() {
            EVERYONE => Self::Everyone,
            accounts => Self::Accounts(accounts.split(',').map(str::to_owned).collect()),
        })
    }

    /// Whether the account is mentioned, by its ID or as one of everyone.
    #[must_use]
    pub fn includes(&self, account: &str) -> bool {
        match self {
            Self::Everyone => true,
            Self::Accounts(accounts) => accounts.iter().any(|id| id == account),
        }
    }

    /// Returns the key and value for the `extend` of a plain, streamed or
    /// [encrypted](crate::encryption::Content) message.
    #[must_use]
    pub fn entry(&self) -> (String, String) {
        let value = match self {
            Self::Everyone => EVERYONE.to_owned(),
            Self::Accounts(accounts) => accounts.join(","),
        };
        (MENTIONS.to_owned(), value)
    }

    /// Like [`Self::entry`], for an edit that adds these mentions.
    #[must_use]
    pub fn added_entry(&self) -> (String, String) {
        (ADDED_MENTIONS.to_owned(), self.entry().1)
    }
}

/// Messages that mention this account.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct MentionPage {
    /// Newest first, each with its `peer` or `room`. A page can be short or empty before the last.
    pub messages: Vec<TimHistoryItem>,
    /// The token for the next page, if there is one.
    pub next: Option<String>,
}

impl Client {
    /// Returns up to `limit` messages that mention this account, from one conversation or from all.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn mentions(
        &self,
        chat: Option<&Chat>,
        token: Option<String>,
        limit: u32,
    ) -> Result<MentionPage, RequestError> {
        let request = TimRequest {
            token,
            limit: Some(limit.try_into().unwrap_or(i32::MAX)),
            ..chat.map_or_else(|| request(op::MENTIONS), |chat| chat.request(op::MENTIONS))
        };
        let page = self.call(request).await?;
        Ok(MentionPage {
            messages: page.messages.unwrap_or_default(),
            next: page.token.filter(|_| page.more == Some(true)),
        })
    }
}
