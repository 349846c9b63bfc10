//! The edits of a message and the reactions to it.
//!
//! Both are entries in the log. This is their index by message, so that history need not scan for them. The
//! result does not depend on the order in which entries are recorded.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{CountedAs, Entry, EventRef, ReactionCounts, SentMessages};
use crate::id::{AccountId, Mid, Seq};

/// The most edits of one message that a data centre accepts.
pub const MAX_EDITS: usize = 100;
/// The most accounts whose reactions to one message a data centre accepts.
pub const MAX_REACTIONS: usize = 10_000;
/// The same where reactions cannot be counted: in an encrypted conversation, and while the store must list
/// them all in one row.
pub const MAX_LISTED_REACTIONS: usize = 1_000;
/// How many reactions stay listed when the others are counted.
pub const FIRST_REACTIONS: usize = 8;
/// Up to this number, history lists all reactions even for a client that accepts counts. A client can follow
/// a complete list by deliveries alone, whereas it has to fetch counts again.
const FEW_REACTIONS_MAX: usize = 32;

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

/// A reaction that [`Annotations::unlisted`] counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnlistedReaction {
    /// Its author.
    pub account: AccountId,
    /// The reaction itself.
    pub reaction: Reaction,
    /// The count that includes it.
    pub counted_as: CountedAs,
}

/// The annotations of one message. They are stored with postcard, so fields are only added at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotations {
    /// The edit entries in the order of history. The last holds the current content, and the others are
    /// erased.
    pub edits: BTreeMap<EventRef, Seq>,
    /// The listed reactions by account. A change needs every reaction that it replaces or erases here.
    pub reactions: BTreeMap<AccountId, Reaction>,
    /// The other reactions. Older rows lack it, so the store appends it to the encoded annotations.
    #[serde(skip)]
    pub unlisted: ReactionCounts,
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

    /// Returns how many accounts have a reaction, including a removed one.
    #[must_use]
    pub fn reaction_count(&self) -> usize {
        self.reactions.len() + self.unlisted.total()
    }

    /// Returns whether the counts may include a reaction of `account`.
    #[must_use]
    pub fn may_count(&self, account: &AccountId) -> bool {
        !self.unlisted.is_empty() && !self.reactions.contains_key(account)
    }

    /// Moves a reaction from the counts to the list.
    pub fn list(&mut self, unlisted: UnlistedReaction) {
        self.unlisted.remove(&unlisted.counted_as);
        self.reactions.insert(unlisted.account, unlisted.reaction);
    }

    /// Returns whether a client that accepts counts gets them for this message.
    #[must_use]
    pub fn is_shown_as_counts(&self) -> bool {
        self.reaction_count() > FEW_REACTIONS_MAX && !self.unlisted.has_encrypted()
    }

    /// Moves the reactions to the counts, except the first few, the viewer's, and the encrypted ones, for
    /// which `text_of` returns `None`.
    pub fn count_for(&mut self, viewer: &AccountId, text_of: impl Fn(&Bytes) -> Option<String>) {
        let mut listed = Vec::from_iter(std::mem::take(&mut self.reactions));
        listed.sort_by_key(|(_, reaction)| reaction.timestamp_ns);
        for (index, (account, reaction)) in listed.into_iter().enumerate() {
            let stays = index < FIRST_REACTIONS || account == *viewer;
            let text = if stays { None } else { text_of(&reaction.body) };
            if text.is_some() {
                self.unlisted.add(text);
            } else {
                self.reactions.insert(account, reaction);
            }
        }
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

    /// Returns the `seq`s of all edits and listed reactions, in order. One that was sent to two data centres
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
        self.edits.is_empty() && self.reactions.is_empty() && self.unlisted.is_empty()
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
