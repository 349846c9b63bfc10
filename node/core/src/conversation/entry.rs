//! What a conversation consists of: numbered entries, as they are stored and delivered.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Submission;
use crate::id::{AccountId, ContentHash, DeviceClass, MessageKey, Mid, Seq};

/// What kind of thing an entry is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EntryKind {
    /// Shown in history.
    Message,
    /// "Somebody wants to be your friend" (tim bnType 4).
    FriendRequest,
    /// "You are friends now" (tim bnType 5), told to both: one generation of clients learns only so that it has a friend.
    FriendAccepted,
    /// What was here has been revoked or burnt; no body. It keeps its place, so that a gap means loss and nothing
    /// else.
    Tombstone,
    /// Like a message, but not in history.
    Application,
    /// "You are not friends any more" (tim bnType 6).
    FriendRemoved,
    /// "You are blocked" (tim bnType 7), told to those who had nothing to do with the account before.
    AccountBlocked,
    /// A change that nobody is told; it keeps its place, and a retry of it is recognised.
    Unannounced,
    /// "That message was taken back" (tim odType 2).
    Revoke,
    /// "That message was read and burnt" (tim odType 3).
    Burn,
    /// A message in a room; shown in history.
    RoomMessage,
    /// "That message was taken back" in a room.
    RoomRevoke,
    /// "Somebody wants to join" (tim bnType 9), told to those who may let in.
    RoomApplied,
    /// "You are in" (tim bnType 10), told to who asked for it.
    RoomPassed,
    /// "You are not let in" (tim bnType 11).
    RoomRefused,
    /// "You were taken in" (tim bnType 12), told to who had not asked.
    RoomPulled,
    /// "You are removed" (tim bnType 13).
    RoomKicked,
    /// "You are friends" (tim bnType 5) once more, told to the other side alone: its sender asked although they were.
    FriendRepeated,
    /// What the system tells one account; not in history.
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

    /// Whether it takes permission to send, or stands for a message that took it. Outsiders can cause the other kinds.
    #[must_use]
    pub fn is_by_participant(self) -> bool {
        self.has_content() && self.notice_type().is_none()
    }

    /// tim's `bnType` of a notice.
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

    /// Whether there is something of it to write to a client at all.
    #[must_use]
    pub fn has_content(self) -> bool {
        !matches!(self, Self::Tombstone | Self::Unannounced)
    }

    /// Whether it is shown in history and may be taken back.
    #[must_use]
    pub fn is_message(self) -> bool {
        matches!(self, Self::Message | Self::RoomMessage)
    }

    /// Whether only sessions that have opted in to the protocol extensions receive it.
    #[must_use]
    pub fn is_extension(self) -> bool {
        matches!(
            self,
            Self::Edit | Self::Reaction | Self::RoomEdit | Self::RoomReaction
        )
    }

    /// Whether nobody in a room is shown it but the account that came or went with it, or those who lead, who are told of
    /// applications; see [`QuietRuns`](super::QuietRuns).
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

    /// Whether it is shown to its sender like to everybody else, and confirmed by it: so it is in rooms.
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

    /// The number under which the kind is stored.
    #[must_use]
    pub fn to_code(self) -> i16 {
        Self::CODES
            .into_iter()
            .find(|(kind, _)| *kind == self)
            .map_or(0, |(_, code)| code)
    }

    /// The kind stored under a number; `None` for one this version does not know.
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
    /// Its place in this data centre's log.
    pub seq: Seq,
    /// Set if the entry is an event; see [`Self::mid`].
    pub mid: Option<Mid>,
    /// What it is.
    pub kind: EntryKind,
    /// Its identity.
    pub key: MessageKey,
    /// Who caused it.
    pub sender: AccountId,
    /// With which class of device.
    pub sender_class: DeviceClass,
    /// The id the client gave.
    pub client_id: Option<i64>,
    /// Unix nanoseconds; increases with every entry of a conversation, so that what is sorted by it stays in order.
    pub timestamp_ns: i64,
    /// Who alone is told, in a room; empty where the kind says it.
    pub audience: Vec<AccountId>,
    /// Opaque here; empty for a tombstone.
    pub body: Bytes,
}

impl Entry {
    /// tim's `mid`, which is the same in every data centre.
    #[must_use]
    pub fn mid(&self) -> Mid {
        self.mid.unwrap_or(self.seq.into())
    }

    /// tim's `id`: the client's own if it gave one, else derived from the key.
    #[must_use]
    pub fn wire_id(&self) -> i64 {
        self.client_id.unwrap_or_else(|| self.key.wire_id())
    }

    /// What is left of it when its content has been taken away.
    #[must_use]
    pub fn erased(&self) -> Self {
        Self {
            kind: EntryKind::Tombstone,
            body: Bytes::new(),
            ..self.clone()
        }
    }

    /// Whether a session of `account` is shown this entry. What is not shown still counts as handed on and
    /// confirmed: it only keeps the numbers without gap.
    #[must_use]
    pub fn shown_to(&self, account: &AccountId) -> bool {
        match self.kind {
            EntryKind::Message
            | EntryKind::Application
            | EntryKind::Revoke
            | EntryKind::Burn
            | EntryKind::RoomMessage
            | EntryKind::RoomRevoke
            | EntryKind::FriendAccepted
            | EntryKind::System
            | EntryKind::Edit
            | EntryKind::Reaction
            | EntryKind::RoomEdit
            | EntryKind::RoomReaction
            | EntryKind::RoomApplication => true,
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

/// What decisions need of a stored entry, found under the lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownEntry {
    /// Key of the stored entry.
    pub key: MessageKey,
    /// Its sender.
    pub sender: AccountId,
    /// Its client id.
    pub client_id: Option<i64>,
    /// Its content hash.
    pub content_hash: ContentHash,
    /// Its place.
    pub seq: Seq,
    /// See [`Entry::mid`].
    pub mid: Option<Mid>,
    /// What it is.
    pub kind: EntryKind,
    /// Its timestamp in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// Who alone is told of it.
    pub audience: Vec<AccountId>,
}

impl KnownEntry {
    /// What of a stored entry decides whether a submission is it; the hash is stored beside the entry.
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
    fn every_kind_has_a_number_of_its_own() {
        let codes: BTreeSet<i16> = EntryKind::CODES.iter().map(|(_, code)| *code).collect();
        assert_eq!(codes.len(), EntryKind::CODES.len());
        for (kind, code) in EntryKind::CODES {
            assert_eq!((kind.to_code(), EntryKind::from_code(code)), (code, Some(kind)));
        }
    }
}
