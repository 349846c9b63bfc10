//! Reasons for refusing an operation, and their wire codes.

use serde::{Deserialize, Serialize};

/// Why an operation is not allowed. Nothing is stored, except for [`Refusal::AlreadyFriends`], which repeats
/// the notice to the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// Sender and receiver are not mutual friends.
    #[error("sender and receiver are not friends")]
    NotFriends,
    /// The other account has blocked the caller.
    #[error("the other account has blocked the caller")]
    Blocked,
    /// An account cannot befriend itself.
    #[error("an account cannot be its own friend")]
    OwnAccount,
    /// The accounts are already friends.
    #[error("they are friends already")]
    AlreadyFriends,
    /// The accounts have no relation to end.
    #[error("there is no relation to the account")]
    NotRelated,
    /// The target message does not exist or has been erased.
    #[error("there is no such message")]
    NoSuchMessage,
    /// Only its sender may edit a message, only its sender or a room manager may revoke it, and only its
    /// receiver may burn it.
    #[error("the account is not allowed to erase or edit this message")]
    NotTheirs,
    /// The account is not a member of the room.
    #[error("the account is not a member of the room")]
    NotAMember,
    /// The account's rank in the room is too low.
    #[error("the account may not do that in the room")]
    NotAllowed,
    /// The account is already a member of the room.
    #[error("the account is a member of the room already")]
    AlreadyMember,
    /// The room has been cancelled.
    #[error("the room has been cancelled")]
    Cancelled,
    /// There is no such room.
    #[error("there is no such room")]
    NoSuchRoom,
    /// The account has no join request or membership in the room.
    #[error("the account has no membership or join request in the room")]
    NothingPending,
    /// The account has a relation to the room, but no pending join request.
    #[error("the account has not requested to join the room")]
    OtherwiseRelated,
    /// The room has reached its member limit.
    #[error("the room is full")]
    RoomFull,
    /// A private room has banned the account. It is separate from [`Refusal::Blocked`] because clients get a
    /// different number of responses.
    #[error("the private room has banned the account")]
    BannedFromPrivate,
    /// The account sent an identical join request within the last minute, and it is still pending.
    #[error("the account has just requested to join the room")]
    AlreadyApplied,
    /// The request cannot be decoded or is invalid.
    #[error("invalid room settings")]
    Malformed,
    /// An event from another data centre depends on one that is not stored here.
    #[error("the event depends on a missing event")]
    MissingDependency,
    /// An event from another data centre is already stored.
    #[error("the event is already stored")]
    AlreadyReplicated,
    /// A manager or an administrator has muted the member.
    #[error("the account is muted in the room")]
    Muted,
    /// The room accepts no messages and no new members until it is reopened.
    #[error("the room is closed")]
    RoomClosed,
    /// The message has [`MAX_EDITS`](super::MAX_EDITS) edits, or reactions from
    /// [`MAX_REACTIONS`](super::MAX_REACTIONS) accounts.
    #[error("the message has reached its limit of edits or reactions")]
    TooManyAnnotations,
    /// An encrypted conversation accepts no content without a key epoch.
    #[error("the conversation accepts only encrypted messages")]
    EncryptionRequired,
    /// The key epoch has changed since the client read it.
    #[error("the key epoch has changed")]
    StaleKeyEpoch,
    /// Encryption is already enabled.
    #[error("the conversation is already encrypted")]
    AlreadyEncrypted,
    /// A plain conversation has no keys.
    #[error("the conversation is not encrypted")]
    NotEncrypted,
    /// The room is open, has other members or has messages.
    #[error("only a new private room can be encrypted")]
    NotEncryptable,
    /// Only a room's founder encrypts it, and then alone admits members and signs their list. It cannot be
    /// handed over.
    #[error("an encrypted room is controlled by its founder")]
    FounderOnly,
    /// Key material is missing, too large, or addressed to an account outside the conversation.
    #[error("invalid grants or member list")]
    InvalidKeys,
    /// A conversation between addresses takes only the operations that cross clusters, and only from
    /// addresses.
    #[error("the operation is not supported between addresses")]
    NotFederated,
    /// A cluster hosts no participant, or the origin does not host the sender.
    #[error("the cluster does not host a participant of the conversation")]
    NotHost,
    /// An event from another cluster is too far ahead of the clock, or the log has too many heads or
    /// unsolicited events.
    #[error("the event cannot be stored yet")]
    Deferred,
    /// An address has too many unanswered friend requests.
    #[error("the recipient has too many open friend requests")]
    TooManyRequests,
    /// The signed event would exceed the limit between clusters.
    #[error("the event is too large for other clusters")]
    EventTooLarge,
    /// The request is allowed, but its result already holds. Clients see a success.
    #[error("the request changes nothing")]
    Unchanged,
    /// The database has no space left. Unlike the other refusals it is transient: the operation may succeed
    /// later.
    #[error("the database's disk is full")]
    DiskFull,
    /// The account has no open invitation, or the link's creator no longer leads the room.
    #[error("the invitation is not valid")]
    InvitationInvalid,
    /// Only the leaders of an announcement room may send.
    #[error("only the founder and the managers can send")]
    AnnouncementOnly,
    /// The conversation has [`MAX_PINS`](super::MAX_PINS) pinned messages.
    #[error("the conversation has reached its limit of pinned messages")]
    TooManyPins,
    /// A declaration with a higher revision, or a later one with other accounts, has reached the room.
    #[error("another declaration has superseded this one")]
    Superseded,
    /// The member's last message in a room with slow mode is too recent.
    #[error("the room is in slow mode; try again in {wait_ms} ms")]
    SlowMode {
        /// The rest of the pause.
        wait_ms: u32,
    },
}

impl Refusal {
    /// Returns the error code that clients receive (`docs/protocols/wire.md#errors`).
    #[must_use]
    pub fn wire_code(self) -> i32 {
        match self {
            Self::AlreadyMember
            | Self::AlreadyApplied
            | Self::AlreadyReplicated
            | Self::AlreadyEncrypted
            | Self::Unchanged => 4101,
            Self::OtherwiseRelated => 4103,
            Self::NotRelated
            | Self::NoSuchMessage
            | Self::Malformed
            | Self::MissingDependency
            | Self::NotEncrypted
            | Self::InvalidKeys
            | Self::Deferred
            | Self::EventTooLarge => 4104,
            Self::NotFriends
            | Self::OwnAccount
            | Self::NotTheirs
            | Self::NotAMember
            | Self::NotAllowed
            | Self::Muted
            | Self::RoomClosed
            | Self::EncryptionRequired
            | Self::StaleKeyEpoch
            | Self::NotEncryptable
            | Self::FounderOnly
            | Self::NotFederated
            | Self::InvitationInvalid
            | Self::AnnouncementOnly
            | Self::Superseded
            | Self::SlowMode { .. }
            | Self::NotHost => 4105,
            Self::Cancelled => 4108,
            Self::NoSuchRoom | Self::NothingPending => 4109,
            Self::Blocked | Self::BannedFromPrivate => 4110,
            Self::RoomFull | Self::TooManyAnnotations | Self::TooManyRequests | Self::TooManyPins => 4111,
            Self::AlreadyFriends => 4117,
            Self::DiskFull => 5103,
        }
    }
}
