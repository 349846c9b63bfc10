//! Converts between the protocol's messages and the plaintext and ciphertext of [`tim_e2ee`].

use std::collections::BTreeMap;

use tim_e2ee::{Attachment, Content, Decrypted, Encrypted, Incoming, Kind};
use tim_wire::TimMessage;
use tim_wire::extension::message as keys;
use tim_wire::structs::{message_kind, operation};

use crate::messenger::Chat;

/// Keys of `extend` that only this module sets. They are removed from whatever the server delivers.
const PROTECTION: &str = "tim.protection";
const UNREADABLE: &str = "tim.unreadable";
const FILE_KEY: &str = "tim.attachment_key";

/// The reserved keys of `extend` that a sender sets inside the ciphertext.
const SENDERS_KEYS: [&str; 4] = [
    keys::MENTIONS,
    keys::ADDED_MENTIONS,
    keys::FORWARDED,
    keys::BURNABLE,
];

const VERIFIED: &str = "verified";
const UNVERIFIED: &str = "unverified";
const RETIRED: &str = "retired";

/// How a message was protected on its way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protection<'a> {
    /// The server could read and alter it. Notices, revokes and transient messages are always plain.
    Plain,
    /// It was decrypted, and its sender's identity has not been verified.
    Unverified,
    /// It was decrypted, and the user has verified its sender's identity.
    Verified,
    /// It was decrypted, but it comes from a removed device, an earlier identity or a former member.
    Retired,
    /// It could not be decrypted, or failed a check. It has no content.
    Unreadable {
        /// A sentence for the user.
        reason: &'a str,
    },
}

impl<'a> Protection<'a> {
    /// Returns the protection of a message from the events or history of an
    /// [`Encryption`](super::Encryption). For any other message the result is meaningless, because its sender
    /// could have forged it.
    #[must_use]
    pub fn of(message: &'a TimMessage) -> Self {
        match (value(message, UNREADABLE), value(message, PROTECTION)) {
            (Some(reason), _) => Self::Unreadable { reason },
            (None, Some(VERIFIED)) => Self::Verified,
            (None, Some(UNVERIFIED)) => Self::Unverified,
            (None, Some(RETIRED)) => Self::Retired,
            (None, _) => Self::Plain,
        }
    }

    /// Whether the message's content was decrypted.
    #[must_use]
    pub const fn is_decrypted(self) -> bool {
        matches!(self, Self::Unverified | Self::Verified | Self::Retired)
    }
}

pub(super) fn value<'a>(message: &'a TimMessage, key: &str) -> Option<&'a str> {
    message.extend.as_ref()?.get(key).map(String::as_str)
}

/// Builds the message that carries a ciphertext.
pub(super) fn outgoing(chat: &Chat, od_type: i8, target: Option<i64>, encrypted: &Encrypted) -> TimMessage {
    TimMessage {
        mid: target,
        data_string: Some(keys::ENCRYPTED_PLACEHOLDER.to_owned()),
        data_binary: Some(encrypted.data.clone().into()),
        extend: Some(BTreeMap::from([(
            keys::KEY_EPOCH.to_owned(),
            encrypted.epoch.clone(),
        )])),
        ..chat.message(od_type)
    }
}

/// Removes forged marks from a received message. Returns its input for decryption, unless it is of a kind
/// that is never encrypted.
pub(super) fn incoming(message: &mut TimMessage, me: &str) -> Option<Incoming> {
    if let Some(extend) = &mut message.extend {
        extend.retain(|key, _| ![PROTECTION, UNREADABLE, FILE_KEY].contains(&key.as_str()));
    }
    let is_withheld = value(message, keys::CONTENT_WITHHELD).is_some() && message.from_node() != Some(me);
    let is_empty = message.data_binary.is_none() && message.data_string.as_deref().is_none_or(str::is_empty);
    let kind = match message.od_type {
        operation::REVOKE | operation::BURN | operation::BUSINESS | operation::STREAM | keys::GAP => {
            return None;
        }
        keys::EDIT if is_withheld => return None,
        // A moderator's removal of a reaction is not encrypted. It has no content to forge.
        keys::REACTION if is_empty => return None,
        operation::NORMAL => Kind::Message,
        keys::EDIT => Kind::Edit,
        keys::REACTION => Kind::Reaction,
        _ => Kind::Application,
    };
    let epoch = value(message, keys::KEY_EPOCH).map(str::to_owned);
    let data = message.data_binary.as_ref().filter(|_| epoch.is_some());
    Some(Incoming {
        sender: message.from_node().unwrap_or_default().to_owned(),
        mid: message.mid.unwrap_or_default(),
        kind,
        data: data.map(|data| data.to_vec()),
        epoch,
    })
}

/// Replaces a message's content with the result of its decryption.
pub(super) fn apply(message: &mut TimMessage, result: Result<Decrypted, String>) {
    let (content, protection) = match result {
        Ok(Decrypted::Plain) => return,
        Ok(Decrypted::Content {
            content,
            verified,
            retired,
        }) => match (retired, verified) {
            (true, _) => (*content, RETIRED),
            (false, true) => (*content, VERIFIED),
            (false, false) => (*content, UNVERIFIED),
        },
        Ok(Decrypted::Unreadable { reason }) => return apply(message, Err(reason.to_string())),
        Err(reason) => {
            clear(message);
            message.extend = Some(BTreeMap::from([(UNREADABLE.to_owned(), reason)]));
            return;
        }
    };
    clear(message);
    let mut extend = content.extend;
    extend.retain(|key, _| !key.starts_with("tim.") || SENDERS_KEYS.contains(&key.as_str()));
    let mut set = |key: &str, value: String| extend.insert(key.to_owned(), value);
    set(PROTECTION, protection.to_owned());
    if let Some(mid) = content.reply_to {
        set(keys::REPLY_TO, mid.to_string());
    }
    if let Some(file) = content.attachment {
        set(FILE_KEY, serde_json::to_string(&file).unwrap_or_default());
        set(keys::ATTACHMENT_SIZE, file.size.to_string());
        set(keys::ATTACHMENT_NAME, file.name);
        set(keys::ATTACHMENT_TYPE, file.media_type);
    }
    message.extend = Some(extend);
    message.data_string = Some(content.text);
    message.data_binary = (!content.data.is_empty()).then(|| content.data.into());
}

/// Drops every field that the server could have added to the sender's content.
fn clear(message: &mut TimMessage) {
    let is_room = message.ms_type == message_kind::ROOM;
    *message = TimMessage {
        ms_type: message.ms_type,
        od_type: message.od_type,
        id: message.id,
        mid: message.mid,
        from_tid: message.from_tid.take(),
        to_tid: message.to_tid.take(),
        room_tid: message.room_tid.take().filter(|_| is_room),
        is_offline: message.is_offline,
        timestamp: message.timestamp,
        ..TimMessage::default()
    };
}

/// Returns the file of a decrypted message, with its key.
pub(super) fn attachment(message: &TimMessage) -> Option<Attachment> {
    serde_json::from_str(value(message, FILE_KEY)?).ok()
}

/// Returns an edit of a decrypted message. It repeats all that an edit cannot change, because history keeps
/// only the edit. The new text is the sender's own, so it is not marked as forwarded.
pub(super) fn edit(original: &TimMessage, text: &str) -> Content {
    let entry = |key: &str| Some((key.to_owned(), value(original, key)?.to_owned()));
    let kept = SENDERS_KEYS.into_iter().filter(|key| *key != keys::FORWARDED);
    Content {
        extend: kept.filter_map(entry).collect(),
        kind: Kind::Edit,
        target: original.mid,
        reply_to: value(original, keys::REPLY_TO).and_then(|mid| mid.parse().ok()),
        attachment: attachment(original),
        ..Content::text(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messenger::Update;

    fn forged(od_type: i8) -> TimMessage {
        let extend = [
            (PROTECTION, VERIFIED),
            (keys::REPLY_TO, "3"),
            (keys::MENTIONS, "*"),
            ("app", "x"),
        ];
        TimMessage {
            mid: Some(7),
            from_tid: Some(tim_wire::Tid::of("bob")),
            room_tid: Some(tim_wire::Tid::of("room")),
            data_string: Some("forged".to_owned()),
            udtype: Some(1),
            extend: Some(extend.map(|(key, value)| (key.into(), value.into())).into()),
            ..TimMessage::direct("me", od_type)
        }
    }

    #[test]
    fn forged_protection_is_removed() {
        for od_type in [operation::NORMAL, operation::STREAM] {
            let mut message = forged(od_type);
            incoming(&mut message, "me");
            assert_eq!(Protection::of(&message), Protection::Plain);
        }
    }

    #[test]
    fn decrypted_message_has_only_the_senders_content() {
        let mut content = Content::text("real");
        content.extend.insert(UNREADABLE.to_owned(), "forged".to_owned());
        let mut message = forged(operation::NORMAL);
        let decrypted = Decrypted::Content {
            content: Box::new(content),
            verified: false,
            retired: false,
        };
        apply(&mut message, Ok(decrypted));
        assert_eq!(Protection::of(&message), Protection::Unverified);
        assert_eq!(message.data_string.as_deref(), Some("real"));
        assert_eq!((message.udtype, message.room_tid), (None, None));
        assert_eq!(message.extend.map(|keys| keys.len()), Some(1));
    }

    #[test]
    fn unreadable_edit_is_not_an_update() {
        let mut message = forged(keys::EDIT);
        assert!(Update::of_message(&message, "me").is_some());
        apply(&mut message, Err("no key".to_owned()));
        assert_eq!(Update::of_message(&message, "me"), None);
        assert_eq!(message.data_string, None);
    }
}
