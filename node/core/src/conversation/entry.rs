//! The numbered entries of a conversation, as they are stored and delivered.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Submission;
use crate::id::{AccountId, ContentHash, DeviceClass, MessageKey, Mid, Seq};

/// The type of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EntryKind {
    /// A direct message; shown in history.
    Message,
    /// Notice of a friend request (tim bnType 4).
    FriendRequest,
    /// Notice of a new friendship (tim bnType 5). Both accounts receive it, because one generation of clients
    /// has no other way to learn of a new friend.
    FriendAccepted,
    /// A revoked or burnt entry, without a body. It keeps its `seq`, so that a gap always means loss.
    Tombstone,
    /// Like a message, but not in history.
    Application,
    /// Notice of an ended friendship (tim bnType 6).
    FriendRemoved,
    /// Notice of a block (tim bnType 7). It is sent only if the accounts had no relation before.
    AccountBlocked,
    /// A silent change. It takes a `seq`, so that a retry is recognised.
    Unannounced,
    /// The revocation of a message (tim odType 2).
    Revoke,
    /// The burning of a message after it was read (tim odType 3).
    Burn,
    /// A message in a room; shown in history.
    RoomMessage,
    /// The revocation of a message in a room.
    RoomRevoke,
    /// Notice of a join request (tim bnType 9), sent to the room's leaders.
    RoomApplied,
    /// Notice of admission (tim bnType 10), sent to an account that asked to join.
    RoomPassed,
    /// Notice of a rejected join request (tim bnType 11).
    RoomRefused,
    /// Notice of being added to a room without having asked (tim bnType 12).
    RoomPulled,
    /// Notice of removal from a room (tim bnType 13).
    RoomKicked,
    /// A repeated friendship notice (tim bnType 5), sent only to the peer when a friend sends another friend
    /// request.
    FriendRepeated,
    /// A system message to one account; not in history.
    System,
    /// New content for a message; see [`Annotations`](super::Annotations).
    Edit,
    /// An account's reaction to a message; see [`Annotations`](super::Annotations).
    Reaction,
    /// An edit in a room.
    RoomEdit,
    /// A reaction in a room.
    RoomReaction,
    /// Like a room message, but not in history.
    RoomApplication,
}

impl EntryKind {
    /// Every kind with the number under which it is stored. A number is never reused.
    const CODES: [(Self, i16); 24] = [
        (Self::Message, 1),
        (Self::FriendRequest, 2),
        (Self::FriendAccepted, 3),
        (Self::Tombstone, 4),
        (Self::Application, 5),
        (Self::FriendRemoved, 6),
        (Self::AccountBlocked, 7),
        (Self::Unannounced, 8),
        (Self::Revoke, 9),
        (Self::Burn, 10),
        (Self::RoomMessage, 11),
        (Self::RoomRevoke, 12),
        (Self::RoomApplied, 13),
        (Self::RoomPassed, 14),
        (Self::RoomRefused, 15),
        (Self::RoomPulled, 16),
        (Self::RoomKicked, 17),
        (Self::FriendRepeated, 18),
        (Self::Edit, 19),
        (Self::Reaction, 20),
        (Self::RoomEdit, 21),
        (Self::RoomReaction, 22),
        (Self::RoomApplication, 23),
        (Self::System, 40),
    ];

    /// Returns every kind.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::CODES.into_iter().map(|(kind, _)| kind)
    }

    /// Returns whether sending it needs permission, or it refers to a message that did. Outsiders can cause
    /// the other kinds.
    #[must_use]
    pub fn is_by_participant(self) -> bool {
        self.has_content() && self.notice_type().is_none()
    }

    /// Returns tim's `bnType` if it is a notice.
    #[must_use]
    pub fn notice_type(self) -> Option<i32> {
        match self {
            Self::FriendRequest => Some(4),
            Self::FriendAccepted | Self::FriendRepeated => Some(5),
            Self::FriendRemoved => Some(6),
            Self::AccountBlocked => Some(7),
            Self::RoomApplied => Some(9),
            Self::RoomPassed => Some(10),
            Self::RoomRefused => Some(11),
            Self::RoomPulled => Some(12),
            Self::RoomKicked => Some(13),
            Self::Message
            | Self::Application
            | Self::Tombstone
            | Self::Unannounced
            | Self::Revoke
            | Self::Burn
            | Self::RoomMessage
            | Self::RoomRevoke
            | Self::System
            | Self::Edit
            | Self::Reaction
            | Self::RoomEdit
            | Self::RoomReaction
            | Self::RoomApplication => None,
        }
    }

    /// Returns whether it has anything to deliver to a client.
    #[must_use]
    pub fn has_content(self) -> bool {
        !matches!(self, Self::Tombstone | Self::Unannounced)
    }

    /// Returns whether it is shown in history and can be revoked.
    #[must_use]
    pub fn is_message(self) -> bool {
        matches!(self, Self::Message | Self::RoomMessage)
    }

    /// Returns whether history shows it or its effect, so that a gap can leave it out.
    #[must_use]
    pub fn is_reflected_in_history(self) -> bool {
        self.is_message()
            || self.is_extension()
            || matches!(self, Self::Revoke | Self::Burn | Self::RoomRevoke)
    }

    /// Returns whether it can erase, replace or hide an earlier entry.
    #[must_use]
    pub fn may_erase(self) -> bool {
        !self.is_message() && !matches!(self, Self::Application | Self::RoomApplication | Self::System)
    }

    /// Whether only sessions that have opted in to the protocol extensions receive it.
    #[must_use]
    pub fn is_extension(self) -> bool {
        matches!(
            self,
            Self::Edit | Self::Reaction | Self::RoomEdit | Self::RoomReaction
        )
    }

    /// Returns whether a room shows it at most to the account that it concerns, or to the leaders in the case
    /// of a join request; see [`QuietRuns`](super::QuietRuns).
    #[must_use]
    pub fn is_quiet_in_room(self) -> bool {
        matches!(
            self,
            Self::RoomApplied
                | Self::RoomPassed
                | Self::RoomPulled
                | Self::RoomRefused
                | Self::RoomKicked
                | Self::Unannounced
        )
    }

    /// Returns whether it belongs to a room, where the sender receives and acknowledges an entry like any
    /// other member.
    #[must_use]
    pub fn is_of_room(self) -> bool {
        match self {
            Self::RoomMessage
            | Self::RoomRevoke
            | Self::RoomApplied
            | Self::RoomPassed
            | Self::RoomRefused
            | Self::RoomPulled
            | Self::RoomKicked
            | Self::RoomEdit
            | Self::RoomReaction
            | Self::RoomApplication => true,
            Self::Message
            | Self::FriendRequest
            | Self::FriendAccepted
            | Self::FriendRepeated
            | Self::Tombstone
            | Self::Application
            | Self::FriendRemoved
            | Self::AccountBlocked
            | Self::Unannounced
            | Self::Revoke
            | Self::Burn
            | Self::System
            | Self::Edit
            | Self::Reaction => false,
        }
    }

    /// Returns the number under which the kind is stored.
    #[must_use]
    pub fn to_code(self) -> i16 {
        Self::CODES
            .into_iter()
            .find(|(kind, _)| *kind == self)
            .map_or(0, |(_, code)| code)
    }

    /// Returns the kind stored under a number, or `None` if this version does not know it.
    #[must_use]
    pub fn from_code(code: i16) -> Option<Self> {
        Self::CODES
            .into_iter()
            .find(|(_, known)| *known == code)
            .map(|(kind, _)| kind)
    }
}

/// One numbered entry of a conversation, as stored and as delivered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The position in this data centre's log.
    pub seq: Seq,
    /// Set if the entry is an event; see [`Self::mid`].
    pub mid: Option<Mid>,
    pub kind: EntryKind,
    pub key: MessageKey,
    /// The account that caused it.
    pub sender: AccountId,
    /// The class of the sending device.
    pub sender_class: DeviceClass,
    /// The ID that the client chose.
    pub client_id: Option<i64>,
    /// Unix nanoseconds. It increases with every entry of a conversation, so sorting by it keeps the order.
    pub timestamp_ns: i64,
    /// The only recipients of a room's notice or message. Empty if the kind determines the recipients.
    pub audience: Vec<AccountId>,
    /// Opaque to this crate; empty for a tombstone.
    pub body: Bytes,
}

impl Entry {
    /// The key of a gap notice. Stored entries have hashes as their keys.
    pub const GAP_KEY: MessageKey = MessageKey(*b"tim.delivery.gap");

    /// Returns whether it notifies a client that entries are left out from here on. Such a notice is never
    /// stored.
    #[must_use]
    pub fn is_gap(&self) -> bool {
        self.key == Self::GAP_KEY
    }

    /// tim's `mid`, which is the same in every data centre.
    #[must_use]
    pub fn mid(&self) -> Mid {
        self.mid.unwrap_or(self.seq.into())
    }

    /// Returns tim's `id`: the client's ID if it chose one, otherwise derived from the key.
    #[must_use]
    pub fn wire_id(&self) -> i64 {
        self.client_id.unwrap_or_else(|| self.key.wire_id())
    }

    /// Returns the entry as a tombstone.
    #[must_use]
    pub fn erased(&self) -> Self {
        Self {
            kind: EntryKind::Tombstone,
            body: Bytes::new(),
            ..self.clone()
        }
    }

    /// The `sender_class` of an imported message of the backend that is silent. Its key cannot have
    /// [the mark](MessageKey::silenced), because other records find it by its ID in the source alone.
    pub const SILENT_IMPORT: DeviceClass = DeviceClass(1);

    /// Returns whether the backend has posted it to a room.
    #[must_use]
    pub fn is_by_backend(&self) -> bool {
        self.kind == EntryKind::RoomMessage && self.sender.is_reserved()
    }

    /// Returns whether `account` may know a message's content, if it may read the conversation. This is the
    /// one rule for `visibleTo`: delivery, previews and [`Visibility`](crate::inbox::Visibility) all ask it.
    #[must_use]
    pub fn is_for(&self, account: &AccountId) -> bool {
        self.is_for_all() || self.audience.contains(account)
    }

    /// Returns whether a message is for every member, so that it may enter what they share, such as pins.
    #[must_use]
    pub fn is_for_all(&self) -> bool {
        self.audience.is_empty()
    }

    /// Returns whether a message can be unread for `account`, and wake its devices.
    #[must_use]
    pub fn notifies(&self, account: &AccountId) -> bool {
        let is_marked = self.key == self.key.silenced()
            || (self.is_imported() && self.sender_class == Self::SILENT_IMPORT);
        let is_silent = self.sender.is_reserved() && is_marked;
        self.is_for(account) && !is_silent
    }

    /// Returns whether sessions of `account` receive this entry. A hidden entry still counts as delivered and
    /// acknowledged, so that the sequence has no gaps.
    #[must_use]
    pub fn shown_to(&self, account: &AccountId) -> bool {
        match self.kind {
            EntryKind::Message
            | EntryKind::Application
            | EntryKind::Revoke
            | EntryKind::Burn
            | EntryKind::RoomRevoke
            | EntryKind::FriendAccepted
            | EntryKind::System
            | EntryKind::Edit
            | EntryKind::Reaction
            | EntryKind::RoomEdit
            | EntryKind::RoomReaction
            | EntryKind::RoomApplication => true,
            EntryKind::RoomMessage => self.is_for(account),
            EntryKind::RoomApplied
            | EntryKind::RoomPassed
            | EntryKind::RoomRefused
            | EntryKind::RoomPulled
            | EntryKind::RoomKicked => self.audience.contains(account),
            EntryKind::FriendRequest
            | EntryKind::FriendRepeated
            | EntryKind::FriendRemoved
            | EntryKind::AccountBlocked => self.sender != *account,
            EntryKind::Tombstone | EntryKind::Unannounced => false,
        }
    }
}

/// The fields of a stored entry that decisions need, read under the lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownEntry {
    pub key: MessageKey,
    pub sender: AccountId,
    pub client_id: Option<i64>,
    pub content_hash: ContentHash,
    pub seq: Seq,
    /// See [`Entry::mid`].
    pub mid: Option<Mid>,
    pub kind: EntryKind,
    /// Its timestamp in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// See [`Entry::audience`].
    pub audience: Vec<AccountId>,
    /// The stored content, which an edit may have replaced. The store leaves out one that is much larger than
    /// the retry, and a home's response one that equals the retry's.
    pub body: Option<Bytes>,
}

impl KnownEntry {
    /// Extracts the fields that identify a duplicate. The content hash is stored beside the entry.
    #[must_use]
    pub fn of(entry: &Entry, content_hash: ContentHash) -> Self {
        Self {
            key: entry.key,
            sender: entry.sender.clone(),
            client_id: entry.client_id,
            content_hash,
            seq: entry.seq,
            mid: entry.mid,
            kind: entry.kind,
            timestamp_ns: entry.timestamp_ns,
            audience: entry.audience.clone(),
            body: Some(entry.body.clone()),
        }
    }

    /// Returns whether a submission has this entry's sender, client ID and content.
    #[must_use]
    pub fn is_resent_by(&self, submission: &Submission) -> bool {
        self.client_id.is_some()
            && self.client_id == submission.client_id
            && self.sender == submission.sender
            && self.content_hash == submission.content_hash
    }
}

#[cfg(test)]
mod tests {
    use super::EntryKind;
    use std::collections::BTreeSet;

    #[test]
    fn entry_kind_codes_are_unique() {
        let codes: BTreeSet<i16> = EntryKind::CODES.iter().map(|(_, code)| *code).collect();
        assert_eq!(codes.len(), EntryKind::CODES.len());
        for (kind, code) in EntryKind::CODES {
            assert_eq!((kind.to_code(), EntryKind::from_code(code)), (code, Some(kind)));
        }
    }
}
