//! The plain data of the interface. Times are Unix nanoseconds.
//!
//! The store keeps the serialisable records as JSON, so a new field needs a default and a renamed one an
//! alias.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The settings of a [`Messenger`](crate::Messenger).
#[derive(Clone)]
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

/// The name of a conversation.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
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

/// The state of a timeline's item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// A message's file. Its name and type come from the sender, so do not trust them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Reaction {
    /// The account.
    pub account: String,
    /// Usually an emoji.
    pub text: String,
    /// When it was set.
    pub timestamp: i64,
}

/// The number of accounts that have the same reaction to a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct ReactionCount {
    /// The reaction. An empty text stands for all that have no count of their own.
    pub text: String,
    /// The number of accounts.
    pub count: u32,
}

/// Some of the reactions to a message, in no particular order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct ReactionPage {
    /// It can be empty although another page follows.
    pub reactions: Vec<Reaction>,
    /// The token for the next page, if there is one.
    pub token: Option<String>,
}

/// Another account's read position.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Receipt {
    /// The account.
    pub account: String,
    /// The newest message that it has read.
    pub mid: i64,
}

/// A file to send. The outbox takes a copy of it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct OutgoingFile {
    /// Its path. The last component becomes the attachment's name.
    pub path: String,
    /// Its media type, such as `image/png`.
    pub media_type: String,
}

/// Whether this device can use end-to-end encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Identity {
    /// The text that users compare.
    pub fingerprint: String,
    /// The trust in it.
    pub trust: Trust,
}

/// A device of this account.
#[derive(Debug, Clone, PartialEq, Eq)]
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
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Repair {
    /// The number of unsent messages and changes that were kept.
    pub unsent_kept: u32,
    /// If false, unsent messages, drafts or keys may be lost. Notify the user.
    pub is_complete: bool,
}
