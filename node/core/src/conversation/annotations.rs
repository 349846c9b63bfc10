//! The edits of a message and the reactions to it.
//!
//! Both are entries in the log. This is their index by message, so that history need not scan for them. The result does not
//! depend on the order in which entries are recorded.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Entry, EventRef, SentMessages};
use crate::id::{AccountId, Mid, Seq};

/// The most edits of one message that a data centre accepts.
pub const MAX_EDITS: usize = 100;
/// The most accounts whose reactions to one message a data centre accepts.
pub const MAX_REACTIONS: usize = 1_000;

/// An account's latest reaction entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reaction {
    /// The entry's `mid`. The highest wins.
    pub mid: Mid,
    /// The entry's timestamp.
    pub timestamp_ns: i64,
    /// The entry's body.
    pub body: Bytes,
}

/// The annotations of one message. They are stored with postcard, so fields are only added at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotations {
    /// The edit entries in the order of history. The last holds the current content; all are erased with the message.
    pub edits: BTreeMap<EventRef, Seq>,
    /// The reactions by account.
    pub reactions: BTreeMap<AccountId, Reaction>,
}

impl Annotations {
    /// Records an edit entry.
    pub fn edit(&mut self, entry: &Entry) {
        let (mid, id) = (entry.mid(), entry.key);
        self.edits.insert(EventRef { mid, id }, entry.seq);
    }

    /// Records a reaction entry, unless its sender has a later one.
    pub fn react(&mut self, entry: &Entry) {
        // A data centre that was restored from a backup may use a `mid` twice.
        let is_later = |known: &Reaction| (known.mid, &known.body) >= (entry.mid(), &entry.body);
        if !self.reactions.get(&entry.sender).is_some_and(is_later) {
            let reaction = Reaction {
                mid: entry.mid(),
                timestamp_ns: entry.timestamp_ns,
                body: entry.body.clone(),
            };
            self.reactions.insert(entry.sender.clone(), reaction);
        }
    }

    /// Returns the place of the entry that holds the current content, if the message was edited.
    #[must_use]
    pub fn latest_edit(&self) -> Option<Seq> {
        self.edits.values().next_back().copied()
    }

    /// Returns the places of all edit entries in order. An edit that reached two data centres has two `mid`s but one place.
    #[must_use]
    pub fn edit_places(&self) -> Vec<Seq> {
        let places: BTreeSet<Seq> = self.edits.values().copied().collect();
        places.into_iter().collect()
    }

    /// Returns whether there is neither an edit nor a reaction.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.edits.is_empty() && self.reactions.is_empty()
    }

    /// Returns the annotations without the reaction of a deleted account, or `None` if nothing changes.
    #[must_use]
    pub fn without_account(&self, account: &AccountId, sent: SentMessages) -> Option<Self> {
        (sent == SentMessages::Erased && self.reactions.contains_key(account)).then(|| {
            let mut left = self.clone();
            left.reactions.remove(account);
            left
        })
    }
}
