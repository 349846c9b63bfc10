//! The plain data of the interface. Times are Unix nanoseconds.
//!
//! The store keeps the serialisable records as JSON, so a new field needs a default and a renamed one an alias.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::CallRecord;

/// The settings of a [`Messenger`](crate::Messenger).
#[derive(Clone)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Config {
    /// The `ws` or `wss` URLs of one cluster, separated by commas. They are tried in turn.
    pub server: String,
    /// The path of the account's SQLite file. Its directory must exist.
    pub store_path: String,
    /// The 32 bytes that encrypt the store. Keep them in the platform's key store.
    pub store_key: Vec<u8>,
    /// The name under which the account's other devices list this one.
    #[cfg_attr(feature = "uniffi", uniffi(default = "tim-app"))]
    pub device_name: String,
    /// The namespace of login names. Usually empty.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub domain: String,
    /// Certificate authorities in PEM, which replace those of the platform.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub certificate_authorities: Option<String>,
}

impl Config {
    /// Returns the default settings for a server and a store.
    #[must_use]
    pub fn new(server: &str, store_path: &str, store_key: Vec<u8>) -> Self {
        Self {
            server: server.to_owned(),
            store_path: store_path.to_owned(),
            store_key,
            device_name: "tim-app".to_owned(),
            domain: String::new(),
            certificate_authorities: None,
        }
    }
}

/// Omits the key.
impl fmt::Debug for Config {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("Config");
        fields.field("server", &self.server).finish_non_exhaustive()
    }
}

/// The state of the connection. The list, timelines and sending work in all of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Status {
    /// There is no valid credential. Call `login`.
    LoginRequired,
    /// Logging in, or fetching the missed messages.
    Connecting,
    /// Connected, with the list and all missed messages stored.
    Online,
    /// The last attempt failed, and another follows.
    Offline {
        /// The cause.
        reason: String,
    },
    /// Deliveries cannot be stored, so they stay on the server. Another attempt follows.
    StoreFailed {
        /// The cause and remedy.
        reason: String,
    },
    /// Disconnected until `resume`.
    Suspended,
}

/// A notification for the whole app. Events are not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "generated bindings cannot hold a Box")]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Event {
    /// The connection's state has changed.
    Status {
        /// The new state.
        status: Status,
    },
    /// Another account's message was delivered and stored.
    Message {
        /// Its conversation.
        conversation: ConversationId,
        /// The message.
        item: Item,
    },
    /// An account has sent a friend request.
    FriendRequest {
        /// The account.
        account: String,
    },
    /// A queued message, edit, reaction or revocation has failed. A message or edit stays in its timeline.
    SendFailed {
        /// Its conversation.
        conversation: ConversationId,
        /// Its ID.
        id: i64,
        /// The cause.
        reason: String,
    },
    /// The server may have lost recent messages. The list and the timelines are loaded again.
    Rewind,
    /// Events were dropped, because more than 1,024 were waiting.
    Overflow,
}

/// The name of a conversation.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum ConversationId {
    /// The direct conversation with an account, which may be the own one.
    Direct {
        /// The account's ID.
        account: String,
    },
    /// A room.
    Room {
        /// The room's ID.
        room: String,
    },
    /// Messages from administrators, and requests to join a room. They exist only on this device.
    #[default]
    System,
}

/// The relationship with the other account of a direct conversation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Contact {
    /// None of the others, or not a direct conversation.
    #[default]
    Unrelated,
    /// The accounts are friends.
    Friend,
    /// The other account has sent a friend request.
    Incoming,
    /// This account has sent a friend request.
    Outgoing,
    /// This account has blocked the other.
    Blocked,
    /// The account's conversation with itself.
    Own,
}

/// An entry of the conversation list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Conversation {
    /// Its name.
    pub id: ConversationId,
    /// The room's topic or the account's display name. Empty if there is none.
    pub title: String,
    /// The time of the latest activity.
    pub timestamp: i64,
    /// The newest message, with the start of its text.
    pub preview: Option<Item>,
    /// The number of unread messages, at most 100.
    pub unread: u32,
    /// How many of them mention this account.
    pub mentions: u32,
    /// The newest message that this account has read, or 0.
    pub read_mid: i64,
    /// The relationship with the other account.
    pub contact: Contact,
    /// The room's number of members.
    pub members: u32,
    /// Whether this account is the room's founder or a manager.
    pub is_moderator: bool,
    /// Whether this account is invited to the room, and has not answered.
    pub is_invited: bool,
    /// Whether it stays at the top of the list.
    pub is_pinned: bool,
    /// Whether its notifications are off.
    pub is_muted: bool,
    /// Whether it is end-to-end encrypted.
    pub is_encrypted: bool,
    /// The saved draft, or an empty text.
    #[serde(skip)]
    pub draft: String,
    /// The number of queued and failed messages and changes.
    #[serde(skip)]
    pub unsent: u32,
}

/// A change to the conversation list. Apply changes in order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum ListChange {
    /// Insert an entry.
    Insert {
        /// Its position.
        index: u32,
        /// The entry.
        conversation: Conversation,
    },
    /// Replace an entry.
    Update {
        /// Its position.
        index: u32,
        /// The entry.
        conversation: Conversation,
    },
    /// Remove an entry.
    Remove {
        /// Its position.
        index: u32,
    },
}

/// The state of a timeline's item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum ItemState {
    /// The server has stored it.
    #[default]
    Sent,
    /// It was revoked or burnt, and has no content.
    Erased,
    /// A streamed message that is still being written.
    Growing,
    /// It is in the outbox.
    Sending,
    /// It stays in the outbox until `retry` or `cancel`.
    Failed {
        /// The cause.
        reason: String,
    },
}

/// How a message was protected on its way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Protection {
    /// The server could read it.
    #[default]
    Plain,
    /// Encrypted, from an identity that the user has not verified.
    Unverified,
    /// Encrypted, from a verified identity or this account.
    Verified,
    /// Encrypted, from a removed device, an earlier identity or a former member.
    Retired,
    /// It cannot be decrypted, and has no content.
    Unreadable {
        /// The cause.
        reason: String,
    },
}

/// A message in a timeline. `sender` and `id` identify it in all its states.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Item {
    /// The sender's account ID.
    pub sender: String,
    /// Whether the server has marked the sender as a bot. A growing item lacks the mark.
    pub is_bot: bool,
    /// The ID that the sender has chosen.
    pub id: i64,
    /// Its number in the conversation, once the server has stored it.
    pub mid: Option<i64>,
    /// Its state.
    pub state: ItemState,
    /// When it was stored or queued.
    pub timestamp: i64,
    /// Its latest text.
    pub text: Option<String>,
    /// The `mid` of the quoted message.
    pub reply_to: Option<i64>,
    /// The mentioned account IDs, or `*` for everyone.
    pub mentions: Vec<String>,
    /// Its file.
    pub attachment: Option<Attachment>,
    /// Set if it stands for a call. Its text is then an English summary.
    pub call: Option<CallRecord>,
    /// The time of the latest edit.
    pub edited_at: Option<i64>,
    /// At most one per account.
    pub reactions: Vec<Reaction>,
    /// How it was protected.
    pub protection: Protection,
    /// Whether it was copied from another conversation.
    pub is_forwarded: bool,
    /// Whether the writer of a streamed message stopped early.
    pub is_incomplete: bool,
    /// In a failed edit: the `mid` of its message.
    pub edit_of: Option<i64>,
    /// In the system conversation: the room that the sender wants to join.
    pub join_request: Option<String>,
}

/// A message's file. Its name and type come from the sender, so do not trust them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Attachment {
    /// The file name.
    pub name: String,
    /// The media type.
    pub media_type: String,
    /// The size in bytes.
    pub size: u64,
}

/// One account's reaction to a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Reaction {
    /// The account.
    pub account: String,
    /// Usually an emoji.
    pub text: String,
    /// When it was set.
    pub timestamp: i64,
}

/// Another account's read position.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Receipt {
    /// The account.
    pub account: String,
    /// The newest message that it has read.
    pub mid: i64,
}

/// The state of a timeline apart from its items.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct TimelineDetails {
    /// The accounts that are typing.
    pub typing: Vec<String>,
    /// The other accounts' read positions.
    pub receipts: Vec<Receipt>,
    /// Whether `load_older` may find more messages.
    pub has_older: bool,
    /// Whether the items have been compared with the server's history since the last login.
    pub is_synced: bool,
}

/// The content of a timeline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct TimelineSnapshot {
    /// Oldest first.
    pub items: Vec<Item>,
    /// The rest.
    pub details: TimelineDetails,
}

/// A change to a timeline. Apply changes in order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum TimelineChange {
    /// Insert an item.
    Insert {
        /// Its position.
        index: u32,
        /// The item.
        item: Item,
    },
    /// Replace an item.
    Update {
        /// Its position.
        index: u32,
        /// The item.
        item: Item,
    },
    /// Remove an item.
    Remove {
        /// Its position.
        index: u32,
    },
    /// Replace the details.
    Details {
        /// The new details.
        details: TimelineDetails,
    },
}

/// A message to send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Outgoing {
    /// The text, which may be empty beside a file.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub text: String,
    /// The `mid` of the quoted message.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub reply_to: Option<i64>,
    /// Up to 50 account IDs, or `*` for everyone.
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub mentions: Vec<String>,
    /// A file to upload.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub file: Option<OutgoingFile>,
}

impl Outgoing {
    /// Returns a message that has only a text.
    #[must_use]
    pub fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }
}

/// A file to send. It is not copied, so keep it until the message is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct OutgoingFile {
    /// Its path. The last component becomes the attachment's name.
    pub path: String,
    /// Its media type, such as `image/png`.
    pub media_type: String,
}

/// An account's public details.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Profile {
    /// The account's ID.
    pub account: String,
    /// Its display name, which may be empty.
    pub name: String,
    /// Whether it is a bot.
    pub is_bot: bool,
}

/// Whether this device can use end-to-end encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum EncryptionStatus {
    /// The account has no identity. Generate a recovery key, and call `set_up_encryption`.
    NotSetUp,
    /// The account has an identity without this device. Call `set_up_encryption` with its recovery key.
    NeedsRecoveryKey,
    /// The device can send and receive.
    Ready,
}

/// The trust in an account's identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Trust {
    /// It was pinned on first use, or accepted.
    Unverified,
    /// The user has compared its fingerprint.
    Verified,
    /// It differs from the pinned one. Nothing is sent to the account until `trust_identity`.
    Changed,
}

/// An account's encryption identity.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Identity {
    /// The text that users compare.
    pub fingerprint: String,
    /// The trust in it.
    pub trust: Trust,
}

/// A device of this account.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Device {
    /// Its ID.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Whether it is this device.
    pub is_current: bool,
}

/// The result of [`repair_store`](crate::repair_store).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "released")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Repair {
    /// The number of unsent messages and changes that were kept.
    pub unsent_kept: u32,
    /// If false, unsent messages, drafts or keys may be lost. Notify the user.
    pub is_complete: bool,
}
