//! The edits of a message and the reactions to it.
//!
//! Both are entries in the log. This is their index by message, so that history need not scan for them. The
//! result does not depend on the order in which entries are recorded.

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
    /// The entry's sequence number. Older rows lack it, so the store appends it to the encoded annotations.
    #[serde(skip)]
    pub seq: Option<Seq>,
}

impl Reaction {
    /// Returns the `seq` of its entry.
    #[must_use]
    pub fn place(&self) -> Option<Seq> {
        // An imported reaction has no entry.
        self.seq.or(self.mid.as_seq()).filter(|seq| *seq != Seq(0))
    }
}

/// The annotations of one message. They are stored with postcard, so fields are only added at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotations {
    /// The edit entries in the order of history. The last holds the current content, and the others are
    /// erased.
    pub edits: BTreeMap<EventRef, Seq>,
    /// The reactions by account.
    pub reactions: BTreeMap<AccountId, Reaction>,
}

impl Annotations {
    /// Records an edit entry. Returns the `seq` of the superseded edit, which may be this one.
    pub fn edit(&mut self, entry: &Entry) -> Option<Seq> {
        let mid = entry.mid();
        let id = entry.key;
        let before = self.latest_edit();
        self.edits.insert(EventRef { mid, id }, entry.seq);
        before
            .into_iter()
            .chain([entry.seq])
            .find(|seq| Some(*seq) != self.latest_edit())
    }

    /// Records a reaction entry, unless its sender has a later one. Returns the `seq` of the earlier of the
    /// two.
    pub fn react(&mut self, entry: &Entry) -> Option<Seq> {
        let known = self.reactions.get(&entry.sender);
        let other = known.and_then(Reaction::place);
        // A data centre that was restored from a backup may use a `mid` twice.
        if known.is_some_and(|known| (known.mid, &known.body) >= (entry.mid(), &entry.body)) {
            return (other != Some(entry.seq)).then_some(entry.seq);
        }
        let reaction = Reaction {
            mid: entry.mid(),
            timestamp_ns: entry.timestamp_ns,
            body: entry.body.clone(),
            seq: Some(entry.seq),
        };
        self.reactions.insert(entry.sender.clone(), reaction);
        other.filter(|other| *other != entry.seq)
    }

    /// Returns the accounts whose reaction `after` has removed or replaced.
    #[must_use]
    pub fn erased_reactions(&self, after: &Self) -> Vec<AccountId> {
        let mut accounts = Vec::new();
        for (account, reaction) in &self.reactions {
            if !reaction.body.is_empty() && after.reactions.get(account) != Some(reaction) {
                accounts.push(account.clone());
            }
        }
        accounts
    }

    /// Returns the `seq` of the entry that holds the current content, if the message was edited.
    #[must_use]
    pub fn latest_edit(&self) -> Option<Seq> {
        self.edits.values().next_back().copied()
    }

    /// Returns the `seq`s of all edits and current reactions, in order. One that was sent to two data centres
    /// has two `mid`s but one `seq`.
    #[must_use]
    pub fn places(&self) -> Vec<Seq> {
        let reactions = self.reactions.values().filter_map(Reaction::place);
        let places: BTreeSet<Seq> = self.edits.values().copied().chain(reactions).collect();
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
