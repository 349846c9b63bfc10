//! What goes into and comes out of encryption.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::encoding::{optional, padded};
use crate::{Attachment, Member, Unreadable};

/// A conversation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Chat {
    /// The direct conversation with this account, which may be the own one.
    Peer(String),
    /// A room.
    Room(String),
}

/// The kind of a message, as its `odType` states it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Kind {
    /// An ordinary message.
    #[default]
    Message,
    /// The new content of a message.
    Edit,
    /// A reaction to a message.
    Reaction,
    /// An application-defined message.
    Application,
}

impl Kind {
    /// Whether the frame's `mid` is that of another message.
    pub(crate) const fn has_target(self) -> bool {
        matches!(self, Self::Edit | Self::Reaction)
    }

    fn is_message(&self) -> bool {
        *self == Self::Message
    }
}

/// The part of a message that the server cannot read.
///
/// An edit must repeat `reply_to` and `attachment`, because history keeps only the edit's ciphertext.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Content {
    /// Must match the frame's `odType`.
    #[serde(skip_serializing_if = "Kind::is_message")]
    pub kind: Kind,
    /// Edits and reactions: the `mid` of their message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<i64>,
    /// Replaces `dataString`.
    pub text: String,
    /// Replaces `dataBinary`.
    #[serde(with = "padded", skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<u8>,
    /// The `mid` of the quoted message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reply_to: Option<i64>,
    /// The attached file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attachment: Option<Attachment>,
    /// Replaces the application's keys of `extend`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub extend: BTreeMap<String, String>,
}

impl Content {
    /// Returns an ordinary text message.
    #[must_use]
    pub fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }
}

/// A message that is ready to send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Encrypted {
    /// The value of `dataBinary`.
    #[serde(with = "padded")]
    pub data: Vec<u8>,
    /// The value of `extend["e2"]`.
    pub epoch: String,
    /// The accounts that the server lists as members, but that cannot read the message.
    pub excluded: Vec<Member>,
}

/// A delivered message, a history item, or a reaction of one. Revoked messages and notices are not passed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Incoming {
    /// The sender's account ID.
    pub sender: String,
    /// The message's `mid`; for an edit or reaction, its target's.
    pub mid: i64,
    /// A history item is a [`Kind::Message`] even if it was edited.
    #[serde(default)]
    pub kind: Kind,
    /// The value of `extend["e2"]`. Reactions in history have none.
    pub epoch: Option<String>,
    /// The ciphertext, or `None` for a plain message.
    #[serde(default, with = "optional")]
    pub data: Option<Vec<u8>>,
}

/// The result for one [`Incoming`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "result", rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Decrypted {
    /// A plain message from before the conversation was encrypted. Nothing authenticates it.
    Plain,
    /// An authentic message. Apply an edit only if its sender also sent the target.
    Content {
        /// The content.
        content: Box<Content>,
        /// Whether the user has verified the sender's identity, or it is the own one.
        verified: bool,
        /// Whether it comes from a removed device, an earlier identity or a former member.
        retired: bool,
    },
    /// A message that must not be shown.
    Unreadable {
        /// What to show instead.
        reason: Unreadable,
    },
}
