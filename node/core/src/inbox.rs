//! An account's conversation list: its order, its paging, its unread counts and its search.
//!
//! The server keeps no state about a client's copy of the list. The client's [`Token`] holds a fingerprint of
//! each conversation that it has, and a page is the top of those that the token does not cover. Paging and
//! syncing are therefore the same request, and a conversation that moves between two requests cannot be
//! skipped.

mod mention;
mod scan;
pub mod search;
mod token;
mod visibility;

pub use mention::{Mention, Mentioned};
pub use scan::{LoggedEvent, MAX_UNREAD, Mentions, Scan};
pub use token::{BadToken, Changes, MAX_CONVERSATIONS, Token};
pub use visibility::{HistoryRange, Visibility};

use std::cmp::{Ordering, Reverse};

use crate::conversation::{Relation, Relations, Side, Standing};
use crate::id::{AccountId, Seq, Version};

/// Identifies a conversation within one list. It is keyed, so that no account can provoke a collision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub [u8; 6]);

/// An account's relationship to a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relationship {
    /// The relations of the two accounts.
    Direct(Relations),
    /// The account's standing in the room.
    Room(Standing),
}

/// The state of a conversation that can be read without decrypting anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags of one row")]
pub struct Summary {
    /// Its key in the list.
    pub key: Key,
    /// The newest entry.
    pub head: Seq,
    /// The last entry that retention has removed.
    pub trimmed: Seq,
    /// The conversation's version.
    pub version: Version,
    /// The newest timestamp, in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// Whether its history is ordered by `mid` rather than by `seq`.
    pub is_replicated: bool,
    /// Whether it is end-to-end encrypted.
    pub is_encrypted: bool,
    /// Whether it is a room that its backend has archived.
    pub is_archived: bool,
    pub relationship: Relationship,
    /// Whether the account has pinned it.
    pub pinned: bool,
    /// The versions of the account's member state and of the peer's; 0 for none.
    pub member_versions: [u64; 2],
}

/// The fields of a conversation that paging needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Item {
    /// Its key in the list.
    pub key: Key,
    /// Changes whenever anything that the list shows of it changes.
    pub fingerprint: u32,
    /// Pinned items come first.
    pub pinned: bool,
    /// Later items come first. A summary has only an upper bound: the time of the newest entry, which may be
    /// invisible.
    pub timestamp_ns: i64,
}

impl Item {
    /// Returns the value by which the list is sorted. Clients sort by the same rule.
    #[must_use]
    pub fn order(&self) -> impl Ord + Copy + use<> {
        (Reverse((self.pinned, self.timestamp_ns)), AsText(self.key))
    }
}

/// Orders keys as their text in Base64url, which is all that clients know of them.
#[derive(Clone, Copy, PartialEq, Eq)]
struct AsText(Key);

impl Ord for AsText {
    fn cmp(&self, other: &Self) -> Ordering {
        const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let number = |Key([k0, k1, k2, k3, k4, k5])| u64::from_be_bytes([0, 0, k0, k1, k2, k3, k4, k5]);
        let mine = number(self.0);
        let theirs = number(other.0);
        // The first character that differs decides. Each stands for 6 bits.
        let shift = (mine ^ theirs).checked_ilog2().unwrap_or(0) / 6 * 6;
        let character = |bits: u64| ALPHABET[((bits >> shift) % 64) as usize];
        character(mine).cmp(&character(theirs))
    }
}

impl PartialOrd for AsText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Summary {
    /// Returns whether the list shows the peer's read position.
    #[must_use]
    pub fn shows_peer_position(&self) -> bool {
        matches!(self.relationship, Relationship::Direct(relations) if shares_receipts(relations))
    }

    /// Returns the list item. `contact` is an input because an external user database may define it.
    #[must_use]
    pub fn item(&self, contact: Option<Contact>) -> Item {
        let [own, peer] = self.member_versions;
        let state = [
            self.head.0,
            self.trimmed.0,
            self.version.0,
            self.timestamp_ns.cast_unsigned(),
            own,
            if self.shows_peer_position() { peer } else { 0 },
            u64::from(contact == Some(Contact::Friend)),
        ];
        Item {
            key: self.key,
            fingerprint: xxhash_rust::xxh3::xxh3_64(state.map(u64::to_be_bytes).as_flattened()) as u32,
            pinned: self.pinned,
            timestamp_ns: self.timestamp_ns,
        }
    }
}

/// Returns whether two accounts see each other's read position: not while either blocks the other.
#[must_use]
pub fn shares_receipts(relations: Relations) -> bool {
    ![Side::Smaller, Side::Larger]
        .map(|side| relations.get(side))
        .contains(&Relation::Blocked)
}

/// The peer of a direct conversation, from one account's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// Both have added each other.
    Friend,
    /// The peer has sent a friend request.
    Incoming,
    /// The account has sent a friend request.
    Outgoing,
    /// The account has blocked the peer.
    Blocked,
    /// The account itself.
    Own,
    /// None of these. A block by the peer is not revealed.
    Unrelated,
}

impl Contact {
    /// Returns the relation of `peer` to `account`.
    #[must_use]
    pub fn of(relations: Relations, account: &AccountId, peer: &AccountId) -> Self {
        let side = Side::of(account, peer);
        match (relations.get(side), relations.get(side.other())) {
            _ if account == peer => Self::Own,
            (Relation::Blocked, _) => Self::Blocked,
            (Relation::Added, Relation::Added) => Self::Friend,
            (Relation::Added, Relation::None) => Self::Outgoing,
            (Relation::None, Relation::Added) => Self::Incoming,
            (Relation::None, Relation::None) | (_, Relation::Blocked) => Self::Unrelated,
        }
    }

    /// Returns whether a friend request is open.
    #[must_use]
    pub fn is_request(self) -> bool {
        matches!(self, Self::Incoming | Self::Outgoing)
    }

    /// Returns whether the conversation is listed only while it has a message.
    #[must_use]
    pub fn needs_message(self) -> bool {
        matches!(self, Self::Own | Self::Unrelated)
    }
}
