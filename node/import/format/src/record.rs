//! The record types.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::values::{base64_map, base64_text, optional_source_id, source_id};

/// One record of an import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "type", rename_all = "camelCase")]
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

/// Shows it as the source has it.
impl std::fmt::Display for Id {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Text(text) => formatter.write_str(text),
            Self::Number(number) => write!(formatter, "{number}"),
            Self::Name { name, domain } if domain.is_empty() => write!(formatter, "\"{name:.100}\""),
            Self::Name { name, domain } => write!(formatter, "\"{name:.100}\" in domain \"{domain:.100}\""),
        }
    }
}

impl Record {
    /// Returns its accounts and its room.
    #[must_use]
    pub fn subjects(&self) -> ([Option<&Id>; 2], Option<&Id>) {
        match self {
            Self::Account(account) => ([Some(&account.account), None], None),
            Self::Friendship(friendship) => ([Some(&friendship.account), Some(&friendship.peer)], None),
            Self::Block(block) => ([Some(&block.account), Some(&block.peer)], None),
            Self::Room(room) => ([room.founder.as_ref(), None], Some(&room.room)),
            Self::Member(member) => ([Some(&member.account), None], Some(&member.room)),
            Self::Message(message) => (
                [message.from.as_ref(), message.to.as_ref()],
                message.room.as_ref(),
            ),
            Self::Read(read) => ([Some(&read.account), read.peer.as_ref()], read.room.as_ref()),
        }
    }
}

/// Unix nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub i64);

/// An account and its profile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Account {
    /// The account.
    pub account: Id,
    /// The domain of an account that is given by ID, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// Without one, the account has no password until an administrator sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_hash: Option<String>,
    /// The time of the import by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Time>,
    /// The profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<Profile>,
    /// Whether it is a bot, which has no password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bot: bool,
    /// Whether the people directory omits it. It applies only to a new account. Since version 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unlisted: bool,
    /// `true` blocks it indefinitely, and `false` lifts such a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deactivated: Option<bool>,
    /// The end of a temporary block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_until: Option<Time>,
    /// Only its messages and reactions are imported, and its ID is reserved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    /// In an export, the hash that binds it to its login name.
    #[serde(default, with = "base64_text", skip_serializing_if = "Option::is_none")]
    pub name_digest: Option<Vec<u8>>,
    /// In an export, a fingerprint of how the cluster derives IDs from login names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id_rule: Option<String>,
    /// The users of sign-on providers that log in to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<Identity>,
    /// The name under which a backend has declared it. Since version 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_name: Option<String>,
    /// A user has registered it, so a backend's name does not reach it. It applies only to a new account, and
    /// needs feature level 8.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub self_registered: bool,
    /// The time up to which its JWTs and its authentications at a provider are revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_revoked_at: Option<Time>,
}

/// A user of an OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// The provider's `issuer`.
    pub issuer: String,
    /// The provider's `account_claim`.
    pub claim: String,
    /// That claim's value.
    pub subject: String,
}

impl Account {
    /// Returns a record that states nothing about the account.
    #[must_use]
    pub fn new(account: Id) -> Self {
        Self {
            account,
            domain: None,
            password_hash: None,
            created_at: None,
            profile: None,
            bot: false,
            unlisted: false,
            deactivated: None,
            blocked_until: None,
            deleted: false,
            name_digest: None,
            id_rule: None,
            identities: Vec::new(),
            declared_name: None,
            self_registered: false,
            tokens_revoked_at: None,
        }
    }
}

/// An account's profile, with the fields of the admin API.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "the admin API documents the fields")]
pub struct Profile {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nickname: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub birthday: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gender: Option<i8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cover: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub area: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub photos: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extend: Option<BTreeMap<String, String>>,
    #[serde(default, with = "base64_map", skip_serializing_if = "Option::is_none")]
    pub extra: Option<BTreeMap<String, Vec<u8>>>,
}

/// The friendship of two accounts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Friendship {
    /// One account, or the sender of a request.
    pub account: Id,
    /// The other account.
    pub peer: Id,
    /// Whether they are friends.
    #[serde(default)]
    pub state: FriendshipState,
}

/// The state of a [`Friendship`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Block {
    /// The account that blocks.
    pub account: Id,
    /// The blocked account.
    pub peer: Id,
}

const fn private_by_default() -> bool {
    true
}

/// What sessions may do that attend a declared room without being members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Audience {
    /// They read.
    Readers,
    /// Those with an account also send and react.
    Writers,
}

/// A room. Its founder is a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "the admin API documents the profile's fields")]
pub struct Room {
    pub room: Id,
    /// Only a declared room has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub founder: Option<Id>,
    /// Whether it belongs to a backend, under the name in `room`. It is then private. Since version 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declared: bool,
    /// Whether joining needs approval. Default: true.
    #[serde(default = "private_by_default")]
    pub private: bool,
    /// Whether it is closed to new messages and members.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub archived: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history_hidden: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub announcement: bool,
    /// The `archived` of a declared room's declaration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_archived: Option<bool>,
    /// Only a declared room has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audience: Option<Audience>,
    /// Only a declared room has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_mode_seconds: Option<u32>,
    /// Only a declared room has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cover: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extend: Option<BTreeMap<String, String>>,
    #[serde(default, with = "base64_map", skip_serializing_if = "Option::is_none")]
    pub extra: Option<BTreeMap<String, Vec<u8>>>,
}

/// An account's relation to a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Member {
    /// The room.
    pub room: Id,
    /// The account.
    pub account: Id,
    /// The relation.
    #[serde(default)]
    pub role: MemberRole,
    /// The end of its mute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub muted_until: Option<Time>,
    /// Whether only an administrator can change the mute.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub mute_locked: bool,
    /// The messages from the times when it was no member. They must be imported before this record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hidden: Vec<MessageRange>,
}

impl Member {
    /// Returns a record without restrictions.
    #[must_use]
    pub fn new(room: Id, account: Id, role: MemberRole) -> Self {
        Self {
            room,
            account,
            role,
            muted_until: None,
            mute_locked: false,
            hidden: Vec::new(),
        }
    }
}

/// Consecutive messages of a conversation, by their IDs in the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MessageRange {
    /// The oldest message of the conversation by default.
    #[serde(
        default,
        deserialize_with = "optional_source_id",
        skip_serializing_if = "Option::is_none"
    )]
    pub first: Option<String>,
    /// Inclusive.
    #[serde(deserialize_with = "source_id")]
    pub last: String,
}

/// The relation of a [`Member`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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

/// A message. A conversation's messages are stored in the order of their times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Message {
    /// The source's ID, unique in the conversation. A repeated import skips the IDs that are stored.
    #[serde(deserialize_with = "source_id")]
    pub id: String,
    /// The sender, who need not be a friend or member any more. With `backend`, it is the account to display,
    /// and optional.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<Id>,
    /// The recipient. With `room`, the message is a private one between two members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<Id>,
    /// The room.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub room: Option<Id>,
    /// The time at which it was sent.
    pub sent_at: Time,
    /// `dataString`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// `dataBinary`.
    #[serde(default, with = "base64_text", skip_serializing_if = "Option::is_none")]
    pub data: Option<Vec<u8>>,
    /// The application's field of `TimMessage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub udtype: Option<i16>,
    /// The application's field of `TimMessage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub udshow: Option<i16>,
    /// The application's field of `TimMessage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extend: Option<BTreeMap<String, String>>,
    /// The application's field of `TimMessage`.
    #[serde(default, with = "base64_map", skip_serializing_if = "Option::is_none")]
    pub extra: Option<BTreeMap<String, Vec<u8>>>,
    /// The source's ID of an earlier message that this one quotes.
    #[serde(
        default,
        deserialize_with = "optional_source_id",
        skip_serializing_if = "Option::is_none"
    )]
    pub reply_to: Option<String>,
    /// The attached file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<Attachment>,
    /// An account has one reaction to a message, so its last one counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reactions: Vec<Reaction>,
    /// The time of the edit that gave it this content.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edited_at: Option<Time>,
    /// Whether it is the notice of a friend request, which is not part of history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub friend_request: bool,
    /// Whether the backend has posted it to a room.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backend: bool,
    /// Whether a message of the backend is never unread.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub silent: bool,
    /// The only member who can read a message of the backend.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub visible_to: Option<Id>,
}

/// A reaction to a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reaction {
    /// Its author.
    pub account: Id,
    /// Usually an emoji.
    pub text: String,
}

/// The file of a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Attachment {
    /// The path, relative to the import file.
    pub path: String,
    /// The last part of the path by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// `application/octet-stream` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub media_type: Option<String>,
}

/// Marks the end of a conversation as unread for one account. Without this record, it has read all imported
/// messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ReadPosition {
    /// The reader.
    pub account: Id,
    /// The other account of a direct conversation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<Id>,
    /// The room.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub room: Option<Id>,
    /// The source's ID of the first unread message, or `None` if all are read.
    #[serde(
        default,
        deserialize_with = "optional_source_id",
        skip_serializing_if = "Option::is_none"
    )]
    pub first_unread: Option<String>,
    /// The source's ID of the message up to which the reader has cleared its history.
    #[serde(
        default,
        deserialize_with = "optional_source_id",
        skip_serializing_if = "Option::is_none"
    )]
    pub last_cleared: Option<String>,
}
