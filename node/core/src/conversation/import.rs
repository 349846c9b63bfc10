//! Bulk import: the changes that records make to a conversation, and the marks that keep imported history from being delivered.
//!
//! An import adds no notices, only messages. It remembers what it wrote in existing fields of member rows:
//!
//! | Row | Field | Holds |
//! |---|---|---|
//! | The system account's | `windows` | The [`Runs`] of imported messages |
//! | The system account's | `applied` | The relations or the room as last imported, and the time of the newest imported message |
//! | A member's | `applied` | Its role as last imported |
//!
//! A repeated import changes a state only while it is as last imported.

mod decide;
mod marks;
mod members;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use decide::decide;
pub use marks::{Runs, Unread};

use super::{ConversationState, Entry, MAX_MANAGERS, MemberState, RoomCreation, RoomMember};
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
    },
    Member {
        account: AccountId,
        role: Role,
    },
    Message {
        /// Its `seq` is ignored, and its key comes from [`MessageKey::imported`].
        entry: Entry,
        reply_to: Option<MessageKey>,
        /// Its file has not been uploaded.
        lacks_file: bool,
    },
    Read {
        account: AccountId,
        first_unread: Option<MessageKey>,
    },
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
    /// Retention has deleted the message, or later ones.
    Expired,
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
    #[error("the room is full; raise limits.room_members_max")]
    RoomFull,
    #[error(
        "role: a room has at most {} managers; import the others as members",
        MAX_MANAGERS
    )]
    TooManyManagers,
    #[error("role: the founder is always a member; name another founder in the room's record")]
    Founder,
    #[error("id: a message of this conversation with another time has this ID; make the IDs unique")]
    OtherMessage,
    #[error("file: it has not been uploaded; use tim bulk-import, or POST /api/v1/import/files first")]
    NoFile,
    #[error(
        "firstUnread: no imported message of this conversation has this ID; put the record after the messages"
    )]
    NoMessage,
}

/// The settings of a decision.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// The maximum number of members of a room.
    pub members_max: u32,
    /// Whether a block satisfies a friendship's record. A later batch may hold the record of that block.
    pub is_comparison: bool,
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
}

impl Change {
    /// Returns the account whose member row the decision needs.
    #[must_use]
    pub fn member(&self) -> Option<&AccountId> {
        match self {
            Self::Room { founder: account, .. } | Self::Member { account, .. } => Some(account),
            Self::Relation { .. } | Self::Message { .. } | Self::Read { .. } => None,
        }
    }

    /// Returns the messages that the decision looks up.
    #[must_use]
    pub fn keys(&self) -> [Option<MessageKey>; 2] {
        match self {
            Self::Message { entry, reply_to, .. } => [Some(entry.key), *reply_to],
            Self::Read { first_unread, .. } => [*first_unread, None],
            Self::Relation { .. } | Self::Room { .. } | Self::Member { .. } => [None, None],
        }
    }
}
