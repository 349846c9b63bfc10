//! The record types. A record refers only to accounts, rooms and messages that precede it or already exist.

use std::collections::BTreeMap;

/// One record of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant's type is documented")]
pub enum Record {
    Account(Box<Account>),
    Friendship(Friendship),
    Block(Block),
    Room(Box<Room>),
    Member(Member),
    Message(Box<Message>),
    Read(ReadPosition),
}

/// Identifies an account or a room.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Id {
    /// An ID as clients see it, or upstream tim's number as a decimal string.
    Text(String),
    /// An ID as upstream tim stores it.
    Number(i64),
    /// A login name, or any unique name of a room. The cluster derives the ID.
    Name {
        /// The name.
        name: String,
        /// Empty for the default domain.
        domain: String,
    },
}

/// Unix nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub i64);

/// An account and its profile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The account.
    pub account: Id,
    /// The domain of an account that is given by ID, if it is known.
    pub domain: Option<String>,
    /// Without one, the account has no password until an administrator sets it.
    pub password_hash: Option<String>,
    /// The time of the import by default.
    pub created_at: Option<Time>,
    /// The profile.
    pub profile: Option<Profile>,
}

/// An account's profile, with the fields of the admin API.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the admin API documents the fields")]
pub struct Profile {
    pub name: Option<String>,
    pub nickname: Option<String>,
    pub birthday: Option<String>,
    pub gender: Option<i8>,
    pub cover: Option<String>,
    pub area: Option<String>,
    pub photos: Option<Vec<String>>,
    pub extend: Option<BTreeMap<String, String>>,
    pub extra: Option<BTreeMap<String, Vec<u8>>>,
}

/// The friendship of two accounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Friendship {
    /// One account, or the sender of a request.
    pub account: Id,
    /// The other account.
    pub peer: Id,
    /// Whether they are friends.
    pub state: FriendshipState,
}

/// The state of a [`Friendship`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FriendshipState {
    /// Both have agreed.
    #[default]
    Friends,
    /// The peer has not answered the account's request.
    Requested,
    /// Ends a friendship, request or block from an earlier import.
    None,
}

/// An account's block of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The account that blocks.
    pub account: Id,
    /// The blocked account.
    pub peer: Id,
}

/// A room. Its founder is a member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the admin API documents the profile's fields")]
pub struct Room {
    pub room: Id,
    pub founder: Id,
    /// Whether joining needs approval.
    pub private: bool,
    pub created_at: Option<Time>,
    pub topic: Option<String>,
    pub cover: Option<String>,
    pub label: Option<String>,
    pub kind: Option<i64>,
    pub extend: Option<BTreeMap<String, String>>,
    pub extra: Option<BTreeMap<String, Vec<u8>>>,
}

/// An account's relation to a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The room.
    pub room: Id,
    /// The account.
    pub account: Id,
    /// The relation.
    pub role: MemberRole,
}

/// The relation of a [`Member`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberRole {
    /// An ordinary member.
    #[default]
    Member,
    /// A member who may admit, remove and ban others.
    Manager,
    /// Has asked to join.
    Applicant,
    /// The room has banned the account.
    Banned,
    /// The account has blocked the room.
    Blocked,
    /// Ends a relation from an earlier import.
    None,
}

/// A message. A conversation's messages are stored in the order of their records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The source's ID, unique in the conversation. A repeated import skips the IDs that are stored.
    pub id: String,
    /// The sender, who need not be a friend or member any more.
    pub from: Id,
    /// The recipient. With `room`, the message is a private one between two members.
    pub to: Option<Id>,
    /// The room.
    pub room: Option<Id>,
    /// The time at which it was sent.
    pub sent_at: Time,
    /// `dataString`.
    pub text: Option<String>,
    /// `dataBinary`.
    pub data: Option<Vec<u8>>,
    /// The application's field of `TimMessage`.
    pub udtype: Option<i16>,
    /// The application's field of `TimMessage`.
    pub udshow: Option<i16>,
    /// The application's field of `TimMessage`.
    pub extend: Option<BTreeMap<String, String>>,
    /// The application's field of `TimMessage`.
    pub extra: Option<BTreeMap<String, Vec<u8>>>,
    /// The source's ID of an earlier message that this one quotes.
    pub reply_to: Option<String>,
    /// The attached file.
    pub file: Option<Attachment>,
}

/// The file of a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    /// The path, relative to the import file.
    pub path: String,
    /// The last part of the path by default.
    pub name: Option<String>,
    /// `application/octet-stream` by default.
    pub media_type: Option<String>,
}

/// Marks the end of a conversation as unread for one account. Without this record, it has read all imported messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadPosition {
    /// The reader.
    pub account: Id,
    /// The other account of a direct conversation.
    pub peer: Option<Id>,
    /// The room.
    pub room: Option<Id>,
    /// The source's ID of the first unread message, or `None` if all are read.
    pub first_unread: Option<String>,
}
