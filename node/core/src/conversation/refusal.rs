//! Why something is not allowed, and how clients are told.

use serde::{Deserialize, Serialize};

/// Why an operation is not allowed. Nothing of it is stored, except [`Refusal::AlreadyFriends`], which repeats the
/// notice to the other side.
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
    /// They are friends already.
    #[error("they are friends already")]
    AlreadyFriends,
    /// There is nothing between the two that could end.
    #[error("there is no relation to the account")]
    NotRelated,
    /// There is no message in that place of the conversation, or not any more.
    #[error("there is no such message")]
    NoSuchMessage,
    /// Only its sender may edit a message, only its sender or a room manager may revoke it, and only its receiver may burn it.
    #[error("the account is not allowed to erase or edit this message")]
    NotTheirs,
    /// The account does not take part in the room.
    #[error("the account is not a member of the room")]
    NotAMember,
    /// Others may do that in the room: its managers, its founder, or whoever is of higher rank.
    #[error("the account may not do that in the room")]
    NotAllowed,
    /// The account takes part in the room already.
    #[error("the account is a member of the room already")]
    AlreadyMember,
    /// The room has ended.
    #[error("the room has been cancelled")]
    Cancelled,
    /// There is no such room.
    #[error("there is no such room")]
    NoSuchRoom,
    /// The account has not applied to the room, or is not in it.
    #[error("the account has no membership or join request in the room")]
    NothingPending,
    /// The account is something else to the room than an applicant.
    #[error("the account has not requested to join the room")]
    OtherwiseRelated,
    /// The room has as many members as it may.
    #[error("the room is full")]
    RoomFull,
    /// A private room has banned the account. Apart from [`Refusal::Blocked`] as clients get another number of answers.
    #[error("the private room has banned the account")]
    BannedFromPrivate,
    /// The account has applied to the private room in the same words a moment ago, and nobody has answered yet.
    #[error("the account has just requested to join the room")]
    AlreadyApplied,
    /// What is to be changed cannot be read or cannot be.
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
    /// The room takes no messages and no new members until it is reopened.
    #[error("the room is closed")]
    RoomClosed,
    /// The message has [`MAX_EDITS`](super::MAX_EDITS) edits, or reactions from [`MAX_REACTIONS`](super::MAX_REACTIONS) accounts.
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
    /// Only a room's founder encrypts it, and then alone admits members and signs their list. It cannot be handed over.
    #[error("an encrypted room is controlled by its founder")]
    FounderOnly,
    /// Key material is missing, too large, or addressed to an account outside the conversation.
    #[error("invalid grants or member list")]
    InvalidKeys,
    /// A conversation between addresses takes only the operations that cross clusters, and only from addresses.
    #[error("the operation is not supported between addresses")]
    NotFederated,
    /// A cluster hosts no participant, or the origin does not host the sender.
    #[error("the cluster does not host a participant of the conversation")]
    NotHost,
    /// An event from another cluster is too far ahead of the clock, or the log has too many heads or unsolicited events.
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
    /// The database has no space left. Unlike the others, it says nothing about the operation, which may succeed later.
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
}

impl Refusal {
    /// The code clients know (specification of the wire, section 7).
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
