//! Conversations, timelines and events.
//!
//! A new field needs a default for the bindings and the store. A new variant breaks `match` in Rust, `when`
//! in Kotlin and `switch` in Swift.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::{
    Attachment, CallRecord, Contact, ConversationId, ItemState, OutgoingFile, Protection, Reaction,
    ReactionCount, Receipt, Status, Thumbnail, UnseenMention,
};

/// A notification for the whole app.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "generated bindings cannot hold a Box")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Event {
    /// The connection's state has changed.
    Status {
        /// The new state.
        status: Status,
    },
    /// Another account's message, or one of the backend that is not silent, was delivered and stored.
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
    /// Events were dropped, because too many were waiting.
    Overflow,
}

/// An entry of the conversation list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Conversation {
    /// Its name.
    pub id: ConversationId,
    /// The room's topic or the account's display name. Empty if there is none.
    pub title: String,
    /// The time of the latest activity.
    pub timestamp: i64,
    /// The newest message, with the start of its text and no data. An unsent one has no `mid`.
    pub preview: Option<Item>,
    /// The number of unread messages, at most 100.
    pub unread: u32,
    /// The number of `unseen_mentions`.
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
    /// Whether only its draft or unsent messages keep it in the list, as after a removal from the room.
    #[serde(skip)]
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_unlisted: bool,
    /// With the option `presence`: the status text of a friend who is online.
    #[serde(skip)]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub presence: Option<String>,
    /// Whether the room refuses messages and new members.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_closed: bool,
    /// Whether only the room's founder and managers can send.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_announcement: bool,
    /// Whether the room hides earlier messages from new members.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_history_hidden: bool,
    /// When this account may send to the room again.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub muted_until: Option<i64>,
    /// The account that has invited this one.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub invited_by: Option<String>,
    /// The newest 100 mentions that this account has not read, oldest first, however many messages follow.
    /// `show_around` leads to the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub unseen_mentions: Vec<UnseenMention>,
    /// Whether this account has marked it as unread.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_marked_unread: bool,
    /// The backend's name for a declared room.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub name: Option<String>,
    /// The app's own number for the room.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub kind: Option<i64>,
    /// The room's keys: the smallest entries that fit into 1 KiB.
    #[serde(skip_serializing_if = "HashMap::is_empty")]
    #[cfg_attr(feature = "uniffi", uniffi(default))]
    pub extend: HashMap<String, String>,
    /// Whether `extend` lacks entries. `room` returns them all.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_extend_truncated: bool,
    /// Whether the backend has archived the room. Only `archived_rooms` returns those.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_archived: bool,
    /// The pause that the room demands between two messages of a member who is no moderator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub slow_mode_seconds: Option<u32>,
}

/// A change to the conversation list. Apply changes in order.
#[derive(Debug, Clone, PartialEq, Eq)]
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

/// A message in a timeline. `sender` and `id` identify it in all its states.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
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
    /// At most one per account. Of many, it has only the first few and this account's.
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
    /// The app's own binary content.
    #[serde(with = "crate::store::base64_field", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub data: Option<Vec<u8>>,
    /// The app's own type. It is never encrypted or authenticated.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub udtype: Option<i16>,
    /// The app's own keys.
    #[serde(skip_serializing_if = "HashMap::is_empty")]
    #[cfg_attr(feature = "uniffi", uniffi(default))]
    pub extend: HashMap<String, String>,
    /// The declared duration, if the file is a voice message.
    #[serde(skip)]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub voice_millis: Option<u32>,
    /// A small version of the file, which need not match it.
    #[serde(skip)]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub thumbnail: Option<Thumbnail>,
    /// In a failed item: a `TIM-P` code, the code of an encryption error, `targetLost`, `fileLost` or
    /// `other`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub failure_code: Option<String>,
    /// How much of a queued file has been sent.
    #[serde(skip)]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub upload_percent: Option<u8>,
    /// The accounts that its latest edit mentions besides `mentions`, or `*` for everyone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub added_mentions: Vec<String>,
    /// Whether its sender allows the recipient to burn it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_burnable: bool,
    /// The reactions that `reactions` leaves out, most frequent first. They follow changes within seconds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub more_reactions: Vec<ReactionCount>,
    /// Whether the app's backend has posted it. Its `sender` is then `|system`, which has no profile, and no
    /// member can edit or revoke it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_backend: bool,
    /// In a message of the backend: the account to show as its author. It is not that account's own message.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub displayed_author: Option<String>,
    /// Whether it is a message of the backend that is never unread, and causes no event.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_silent: bool,
    /// In a message of the backend: the only member who can read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub visible_to: Option<String>,
    /// In an item that slow mode has refused: the time from the refusal until `retry` can succeed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub retry_after_millis: Option<u32>,
}

/// The state of a timeline apart from its items.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
    /// Whether the items end before the newest message. They then omit streamed and unsent ones.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub has_newer: bool,
    /// After `load_pins`: the pinned messages, newest first.
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub pins: Vec<Item>,
    /// After `attend`: the number of sessions that attend the room, a few seconds ago.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub viewers: Option<u32>,
    /// Why the attendance has ended: `withdrawn`, `banned`, or the `TIM-P` code of another refusal.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub ended: Option<String>,
    /// Whether the room is watched by a guest, by an audience of `readers`, or no longer.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_read_only: bool,
}

/// The content of a timeline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct TimelineSnapshot {
    /// Oldest first.
    pub items: Vec<Item>,
    /// The rest.
    pub details: TimelineDetails,
}

/// A change to a timeline. Apply changes in order.
#[derive(Debug, Clone, PartialEq, Eq)]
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

/// A message to send. End a literal with `..Outgoing::default()`, because it may gain fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
    /// The app's own binary content.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub data: Option<Vec<u8>>,
    /// The app's own type. It is never encrypted or authenticated.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub udtype: Option<i16>,
    /// The app's own keys, which must not start with `tim.`.
    #[cfg_attr(feature = "uniffi", uniffi(default))]
    pub extend: HashMap<String, String>,
    /// Makes an audio file a voice message of this duration.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub voice_millis: Option<u32>,
    /// A small version of the file. It takes the place of `data`.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub thumbnail: Option<Thumbnail>,
    /// Allows the recipient of a direct message to burn it. It has no effect between addresses.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_burnable: bool,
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

/// An account's public details.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Profile {
    /// The account's ID.
    pub account: String,
    /// Its display name, which may be empty.
    pub name: String,
    /// Whether it is a bot.
    pub is_bot: bool,
    /// Its picture as a URL, often a `data:` one. Loading any other reveals the device's IP address.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub avatar: String,
    /// Its region.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub area: String,
    /// Its birthday, in the app's format.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub birthday: String,
    /// The app's code for its gender.
    #[cfg_attr(feature = "uniffi", uniffi(default = 0))]
    pub gender: i8,
    /// The app's own keys.
    #[cfg_attr(feature = "uniffi", uniffi(default))]
    pub extend: HashMap<String, String>,
    /// Whether the account has been deleted.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_deleted: bool,
    /// The person's handle at a sign-on provider, which tells equal names apart. It may be empty.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub handle: String,
    /// Whether a sign-on provider has refused the person, such as one who has left the company.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub is_deactivated: bool,
    /// The name under which the app's backend has declared the account. It is empty unless the cluster sets
    /// `accounts.show_declared_names`.
    #[cfg_attr(feature = "uniffi", uniffi(default = ""))]
    pub declared_name: String,
}
