//! Bulk import: the changes that records make to a conversation, and the marks that keep imported history
//! from being delivered.
//!
//! An import adds only messages and friend requests. It remembers what it wrote in existing fields of member
//! rows:
//!
//! | Row | Field | Holds |
//! |---|---|---|
//! | The system account's | `windows` | The [`Runs`] of imported messages |
//! | The system account's | `applied` | The relations or the room as last imported, and the time of the newest imported message |
//! | A member's | `applied` | Its role as last imported |
//!
//! A repeated import changes a state only while it is as last imported.

mod decide;
mod log;
mod members;
mod messages;
mod reactions;
mod relations;
mod restrictions;
#[cfg(test)]
mod tests;
mod unread;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub use decide::decide;
pub use unread::{Runs, Unread};

use super::{Annotations, ConversationState, Entry, MAX_MANAGERS, MemberState, RoomCreation, RoomMember};
use crate::id::{AccountId, MessageKey, Seq};

/// What one record asks of its conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Relation {
        account: AccountId,
        peer: AccountId,
        wanted: WantedRelation,
        /// The conversation's time until it has a message, in Unix nanoseconds.
        since_ns: i64,
    },
    Room {
        room: Box<RoomCreation>,
        founder: AccountId,
        created_ns: i64,
        settings: Settings,
    },
    Member {
        account: AccountId,
        role: Role,
        restrictions: Restrictions,
    },
    Message {
        /// Its `seq` is ignored, and its key comes from [`MessageKey::imported`].
        entry: Entry,
        reply_to: Option<MessageKey>,
        /// Its file has not been uploaded.
        lacks_file: bool,
        /// The body of each account's reaction.
        reactions: BTreeMap<AccountId, Bytes>,
    },
    /// Stands for a refused message. Later ones wait, so that it can still take its place once it is
    /// corrected.
    Hold { sent_ns: i64 },
    /// Requests the position of a message.
    Locate(MessageKey),
    Read {
        account: AccountId,
        first_unread: Option<MessageKey>,
        last_cleared: Option<MessageKey>,
    },
}

/// What an account may not do in a room.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// Unix milliseconds; 0 for no mute.
    pub muted_until_ms: i64,
    pub is_mute_locked: bool,
    /// The first and the last message of each period in which it was no member. `None` is the start of the
    /// room.
    pub hidden: Vec<(Option<MessageKey>, MessageKey)>,
}

/// The settings of a room that a record turns on; see [`super::RoomSettings`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Settings {
    pub closed: bool,
    pub history_hidden: bool,
    pub announcement: bool,
}

/// The relation of one account to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WantedRelation {
    Friends,
    Requested,
    Blocked,
    /// Ends the relations of both.
    None,
}

/// The relation of an account to a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Member,
    Manager,
    Applicant,
    Banned,
    Blocked,
    None,
}

/// The decision about one [`Change`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Created,
    Updated,
    Unchanged,
    /// The state was set or changed in this cluster, and stays.
    Kept,
    /// A block or ban from an earlier import stays, because no record lifts it.
    StillBlocked,
    /// Another change of the same relation takes precedence.
    Overridden,
    /// Retention has deleted the message, or later ones.
    Expired,
    /// [`Late::Skip`] applies.
    LeftOut,
    /// The stored message has another sender or content. An edit may explain that.
    Differs(Seq),
    /// The response to [`Change::Locate`].
    At(Option<Seq>),
    /// The room has been cancelled.
    Cancelled,
    Refused(Obstacle),
}

/// Why a [`Change`] is refused. Nothing was written for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("room: the room does not exist; add or correct its record")]
    NoRoom,
    #[error("the conversation is end-to-end encrypted, so the server cannot change it; leave the record out")]
    Encrypted,
    #[error("the conversation is replicated to other data centres or clusters; leave the record out")]
    Replicated,
    #[error("the external user database defines this room's members (accounts.database); change them there")]
    Mirror,
    #[error(
        "role: a declared room has only `member` and `none`, and from feature level 8 `manager` and `banned`"
    )]
    Declared,
    #[error("the room is full; raise limits.room_members_max")]
    RoomFull,
    #[error(
        "role: a room has at most {} managers; import the others as members",
        MAX_MANAGERS
    )]
    TooManyManagers,
    #[error("role: the founder is always a member; name another founder in the room's record")]
    Founder,
    #[error(
        "id: a stored message of this conversation has this ID, but another time, sender or content; make the IDs unique or, if the source has edited it, erase it here"
    )]
    OtherMessage,
    #[error(
        "another record of the batch has the same ID and other values; remove one, or make the IDs unique"
    )]
    Duplicate,
    #[error("one record ends this relation and another states it; keep only the present state")]
    Contradiction,
    #[error(
        "sentAt: the conversation already has a newer message; import into an empty cluster, or pass --late skip or --late append"
    )]
    Late,
    #[error(
        "sentAt: the conversation already has a newer entry, and retention needs entries in the order of time; import into an empty cluster, or pass --late skip"
    )]
    LateForRetention,
    #[error(
        "sentAt: the room hides its history and already has a newer entry, so later members could read this message; import into an empty cluster, or pass --late skip"
    )]
    LateForHiddenHistory,
    #[error(
        "it waits, like the rest of its conversation, for an earlier message that was refused; correct or remove that one, or pass --late skip"
    )]
    Waiting,
    #[error("file: it has not been uploaded; use tim bulk-import, or POST /api/v1/import/files first")]
    NoFile,
    #[error(
        "firstUnread: no imported message of this conversation has this ID; import that message, or correct the ID"
    )]
    NoMessage,
    #[error(
        "hidden or lastCleared: no imported message of this conversation has this ID, or a range ends before it begins; import the messages first, or correct the ID"
    )]
    NoBound,
}

/// What to do with a message that is older than one that its conversation already has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Late {
    #[default]
    Refuse,
    Skip,
    /// Stores it at the end, unless retention or hidden history depends on the order.
    Append,
}

/// The retention policy of one kind of conversation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// Unix nanoseconds.
    pub expired_before_ns: Option<i64>,
    pub entries_max: Option<u64>,
}

/// The settings of a decision.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rules {
    /// The maximum number of members of a room.
    pub members_max: u32,
    pub late: Late,
    pub direct: Limits,
    pub room: Limits,
    /// Whether the store counts reactions, instead of listing them all in one row.
    pub counts_reactions: bool,
    /// Whether every home knows the moderators and bans of declared rooms.
    pub moderates_declared_rooms: bool,
}

impl Rules {
    /// Returns the most accounts that may react to one message.
    #[must_use]
    pub fn reactions_max(&self) -> usize {
        if self.counts_reactions {
            super::MAX_REACTIONS
        } else {
            super::MAX_LISTED_REACTIONS
        }
    }
}

/// The rows that were read under the conversation's lock.
#[derive(Debug, Clone, Default)]
pub struct Found {
    /// Without its replica and key epoch.
    pub state: ConversationState,
    /// Set if the conversation is encrypted or replicated.
    pub obstacle: Option<Obstacle>,
    /// The rows of the system account and of each [`Change::member`].
    pub members: BTreeMap<AccountId, RoomMember>,
    /// The states of the accounts of [`Change::Read`].
    pub readers: BTreeMap<AccountId, MemberState>,
    /// The position and timestamp of each stored message among the [`Change::keys`].
    pub known: BTreeMap<MessageKey, (Seq, i64)>,
    /// The last entry that retention has deleted.
    pub trimmed: Seq,
    /// The timestamp of the entry after `trimmed`, if that is not 0.
    pub oldest_ns: Option<i64>,
    /// The timestamp of the newest message outside the [`Runs`]. Needed only if [`Self::has_late`].
    pub sent_here_ns: i64,
    /// The indexes of the changes whose stored message has another sender or content, and is not erased.
    pub differing: BTreeSet<usize>,
    /// Those of each stored message that is not erased, and whose change has reactions.
    pub annotations: BTreeMap<Seq, Annotations>,
}

impl Found {
    /// Returns whether a new message among `changes` is not later than every entry.
    #[must_use]
    pub fn has_late(&self, changes: &[Change]) -> bool {
        let is_late = |entry: &Entry| {
            entry.timestamp_ns <= self.state.last_timestamp_ns && !self.known.contains_key(&entry.key)
        };
        changes
            .iter()
            .any(|change| matches!(change, Change::Message { entry, .. } if is_late(entry)))
    }
}

/// A message to insert.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbered {
    /// The index of its change.
    pub index: usize,
    pub seq: Seq,
    pub timestamp_ns: i64,
    /// The message that it replies to, if that is stored.
    pub quotes: Option<Seq>,
}

/// The verdicts, and the rows to write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// One per change.
    pub verdicts: Vec<Verdict>,
    /// The conversation's row with a raised version, unless only `readers` change.
    pub state: Option<ConversationState>,
    pub members: Vec<RoomMember>,
    pub readers: Vec<(AccountId, MemberState)>,
    pub messages: Vec<Numbered>,
    pub annotations: BTreeMap<Seq, Annotations>,
}

impl Change {
    /// Returns the account whose member row the decision needs.
    #[must_use]
    pub fn member(&self) -> Option<&AccountId> {
        match self {
            Self::Room { founder: account, .. } | Self::Member { account, .. } => Some(account),
            Self::Relation { .. }
            | Self::Message { .. }
            | Self::Read { .. }
            | Self::Hold { .. }
            | Self::Locate(_) => None,
        }
    }

    /// Returns the messages that the decision looks up.
    pub fn keys(&self) -> impl Iterator<Item = MessageKey> {
        let (pair, ranges): (_, &[(Option<MessageKey>, MessageKey)]) = match self {
            Self::Message { entry, reply_to, .. } => ([Some(entry.key), *reply_to], &[]),
            Self::Read {
                first_unread,
                last_cleared,
                ..
            } => ([*first_unread, *last_cleared], &[]),
            Self::Locate(key) => ([Some(*key), None], &[]),
            Self::Member { restrictions, .. } => ([None, None], restrictions.hidden.as_slice()),
            Self::Hold { .. } | Self::Relation { .. } | Self::Room { .. } => ([None, None], &[]),
        };
        let bounds = ranges.iter().flat_map(|&(first, last)| [first, Some(last)]);
        pair.into_iter().chain(bounds).flatten()
    }
}
