//! The accounts that an entry mentions, and one account's mentions.

use crate::conversation::Entry;
use crate::id::{AccountId, Mid};

/// The names in a message, or those that an edit adds to its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mentioned {
    /// Account IDs separated by commas, or [`Self::EVERYONE`].
    pub list: String,
    /// The message, if the entry is an edit.
    pub edited: Option<Mid>,
}

impl Mentioned {
    /// The name that stands for all members.
    pub const EVERYONE: &str = "*";

    /// Returns the account IDs, or only [`Self::EVERYONE`].
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.list.split(',')
    }

    /// Returns whether an account is mentioned, by its ID or as one of everyone.
    #[must_use]
    pub fn includes(&self, account: &AccountId) -> bool {
        self.list == Self::EVERYONE || self.names().any(|id| id == account.as_str())
    }
}

/// A message that mentions an account. They sort from oldest to newest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mention {
    /// The entry that has mentioned the account: the message, or its latest edit.
    pub position: Mid,
    /// That entry's timestamp, in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// The message.
    pub mid: Mid,
    /// Its sender.
    pub sender: AccountId,
}

impl Mention {
    /// Returns the mention that `entry` makes in the message `mid`.
    #[must_use]
    pub fn new(entry: &Entry, mid: Mid) -> Self {
        Self {
            position: entry.mid(),
            timestamp_ns: entry.timestamp_ns,
            mid,
            sender: entry.sender.clone(),
        }
    }
}
