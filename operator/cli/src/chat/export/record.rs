//! The records of an export, specified in `docs/reference/export.md`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Not;
use tim_client::encryption::Protection;
use tim_client::messenger::Chat;
use tim_client::wire::extension::{TimHistoryItem, message};
use tim_client::wire::{Encoding, WireStruct};

pub(super) const FORMAT: &str = "tim-export";
pub(super) const VERSION: u32 = 1;
pub(super) const NANOS_PER_MILLI: i64 = 1_000_000;

/// One line.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase")]
pub(super) enum Record {
    Header(Header),
    Profile {
        profile: Value,
    },
    Identity {
        #[serde(skip_serializing_if = "Option::is_none")]
        fingerprint: Option<String>,
        data: String,
    },
    Contact(Contact),
    Room(Room),
    Message(Box<Message>),
    End {
        records: u64,
    },
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Header {
    pub(super) format: String,
    pub(super) version: u32,
    pub(super) account: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    pub(super) exported_at: i64,
}

/// The flags of a contact or room.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Flags {
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) encrypted: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) pinned: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) muted: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Contact {
    pub(super) account: String,
    pub(super) relation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fingerprint: Option<String>,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) verified: bool,
    #[serde(flatten)]
    pub(super) flags: Flags,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Room {
    pub(super) room: String,
    pub(super) relation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) details: Option<Value>,
    #[serde(flatten)]
    pub(super) flags: Flags,
}

impl Room {
    pub(super) fn topic(&self) -> &str {
        let details = self.details.as_ref();
        details
            .and_then(|details| details["topic"].as_str())
            .unwrap_or_default()
    }
}

/// A message with its latest content.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Message {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) peer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) room: Option<String>,
    pub(super) mid: i64,
    pub(super) from: String,
    pub(super) sent_at: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    extend: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    extra: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    udtype: Option<i16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    udshow: Option<i16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reply_to: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) attachment: Option<Attachment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    edited_at: Option<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reactions: Vec<Reaction>,
    #[serde(default, skip_serializing_if = "Not::not")]
    encrypted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unreadable: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Attachment {
    pub(super) name: String,
    media_type: String,
    size: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Reaction {
    account: String,
    text: String,
}

impl Message {
    /// Converts an item of decrypted history.
    pub(super) fn of(chat: &Chat, item: TimHistoryItem) -> Self {
        let (encrypted, unreadable) = match Protection::of(&item.message) {
            Protection::Plain => (false, None),
            Protection::Unreadable { reason } => (true, Some(reason.to_owned())),
            _ => (true, None),
        };
        let from = item.message.from_node().unwrap_or_default().to_owned();
        let stored = item.message;
        let mut extend = stored.extend.unwrap_or_default();
        let reply_to = extend.get(message::REPLY_TO).and_then(|mid| mid.parse().ok());
        let attachment = extend.remove(message::ATTACHMENT_NAME).map(|name| Attachment {
            name,
            media_type: extend.remove(message::ATTACHMENT_TYPE).unwrap_or_default(),
            size: (extend.get(message::ATTACHMENT_SIZE))
                .and_then(|size| size.parse().ok())
                .unwrap_or_default(),
        });
        extend.retain(|key, _| !key.starts_with("tim."));
        let (peer, room) = match chat.clone() {
            Chat::Peer(peer) => (Some(peer), None),
            Chat::Room(room) => (None, Some(room)),
        };
        let extra = stored.extra.into_iter().flatten();
        let reactions = item.reactions.into_iter().flatten();
        Self {
            peer,
            room,
            mid: stored.mid.unwrap_or_default(),
            from,
            sent_at: stored.timestamp.unwrap_or_default() / NANOS_PER_MILLI,
            text: stored.data_string,
            data: stored.data_binary.map(|data| BASE64_STANDARD.encode(data)),
            extend,
            extra: extra
                .map(|(key, value)| (key, BASE64_STANDARD.encode(value)))
                .collect(),
            udtype: stored.udtype,
            udshow: stored.udshow,
            reply_to,
            attachment,
            edited_at: item.edited_at.map(|time| time / NANOS_PER_MILLI),
            reactions: reactions
                .filter(|reaction| !reaction.text.is_empty())
                .map(|reaction| Reaction {
                    account: reaction.account,
                    text: reaction.text,
                })
                .collect(),
            encrypted,
            unreadable,
        }
    }
}

/// Returns a struct of the protocol in its JSON encoding.
pub(super) fn to_json(value: &impl WireStruct) -> Value {
    serde_json::from_slice(&value.encode_payload(Encoding::Json)).unwrap_or_default()
}

/// The inverse of [`to_json`].
pub(super) fn from_json<T: WireStruct>(value: &Value) -> Result<T, String> {
    T::decode_payload(&value.to_string().into(), Encoding::Json).map_err(|error| error.to_string())
}
