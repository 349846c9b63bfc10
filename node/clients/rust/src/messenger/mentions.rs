//! The accounts that a message mentions.

use tim_wire::TimMessage;
use tim_wire::extension::message::{EVERYONE, MENTIONS};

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
        Some(match message.extend.as_ref()?.get(MENTIONS)?.as_str() {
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
}
