//! The content of replies, edits and reactions, and the keys of `extend` that the server reserves.

use crate::chat::Chat;
use crate::command::Body;
use crate::edit::RESERVED_PREFIX;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use bytes::Bytes;
use tim_core::id::MessageKey;
use tim_peer::federation::REACTION_DATA_BYTES_MAX;
use tim_wire::TimMessage;
use tim_wire::extension::message::{
    ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE, CONTENT_WITHHELD, EDIT, INCOMPLETE,
    KEY_EPOCH, MENTIONS, REACTION, REACTION_BYTES_MAX, REPLY_TO, TRUNCATED,
};
use tim_wire::structs::operation::{BURN, NORMAL, REVOKE};

/// Returns an edit as other accounts receive it. In a room with hidden history it has no content, because members who cannot read
/// the original receive it too.
pub fn edit_for_others(edit: TimMessage) -> TimMessage {
    if !has_key(&edit, CONTENT_WITHHELD) {
        return edit;
    }
    TimMessage {
        data_string: None,
        data_binary: None,
        extend: Some([withheld()].into()),
        ..edit
    }
}

fn withheld() -> (String, String) {
    (CONTENT_WITHHELD.to_owned(), "1".to_owned())
}

fn has_key(message: &TimMessage, key: &str) -> bool {
    let extend = message.extend.as_ref();
    extend.is_some_and(|extend| extend.contains_key(key))
}

/// Validates a sender's message, and removes what only the server may set and what its `odType` does not use.
pub(crate) fn sanitize(message: &mut TimMessage) -> Result<(), Error> {
    match message.od_type {
        REACTION => sanitize_reaction(message)?,
        EDIT => {
            if let Some(extend) = &mut message.extend {
                extend.retain(|key, _| !key.starts_with(RESERVED_PREFIX));
            }
        }
        // A client may erase by sending back a copy of the message.
        REVOKE | BURN => (message.data_string, message.data_binary, message.extend) = (None, None, None),
        _ => return check_reserved_keys(message),
    }
    (message.extra, message.udtype, message.udshow, message.bn_type) = (None, None, None, None);
    Ok(())
}

/// Keeps the text, and of an encrypted reaction also the key epoch and the ciphertext.
fn sanitize_reaction(message: &mut TimMessage) -> Result<(), Error> {
    let epoch = key_epoch(message).map(|epoch| (KEY_EPOCH.to_owned(), epoch.to_string()));
    message.data_binary.take_if(|_| epoch.is_none());
    message.extend = epoch.map(|epoch| [epoch].into());
    let text_bytes = message.data_string.as_ref().map_or(0, String::len);
    let data_bytes = message.data_binary.as_ref().map_or(0, Bytes::len);
    for (field, bytes, max) in [
        ("dataString", text_bytes, REACTION_BYTES_MAX),
        ("dataBinary", data_bytes, REACTION_DATA_BYTES_MAX),
    ] {
        if bytes > max {
            return Err(Error::Invalid(format!(
                "message.{field}: {bytes} bytes; a reaction has at most {max}"
            )));
        }
    }
    Ok(())
}

/// A value that is not a number is no error, because a plain conversation may use the key for anything.
fn key_epoch(message: &TimMessage) -> Option<u64> {
    message.extend.as_ref()?.get(KEY_EPOCH)?.parse().ok()
}

fn check_reserved_keys(message: &mut TimMessage) -> Result<(), Error> {
    let Some(extend) = &mut message.extend else {
        return Ok(());
    };
    for key in [
        ATTACHMENT_NAME,
        ATTACHMENT_TYPE,
        ATTACHMENT_SIZE,
        CONTENT_WITHHELD,
        TRUNCATED,
        INCOMPLETE,
    ] {
        extend.remove(key);
    }
    if message.od_type != NORMAL && extend.contains_key(ATTACHMENT) {
        return Err(Error::Invalid(format!(
            "message.extend: {ATTACHMENT} is valid only with odType 1"
        )));
    }
    if let Some(list) = extend.get(MENTIONS).filter(|_| message.od_type == NORMAL) {
        crate::mentions::validate(list)?;
    }
    let is_mid = |text: &str| {
        text.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<i64>().is_ok_and(|mid| mid > 0)
    };
    match extend.get(REPLY_TO) {
        Some(text) if !is_mid(text) => Err(Error::Invalid(format!(
            "message.extend: {REPLY_TO} must be a mid, as a positive decimal number"
        ))),
        _ => Ok(()),
    }
}

impl Body {
    /// Returns the key epoch that the sender has encrypted for.
    pub(crate) fn key_epoch(&self) -> Option<u64> {
        key_epoch(&self.0)
    }

    /// Marks an edit for [`edit_for_others`].
    pub(crate) fn withhold_content(&mut self) {
        self.0.extend.get_or_insert_default().extend([withheld()]);
    }
}

impl Service {
    /// If a message names an attachment, stamps its details and returns the key that the message must be stored under.
    pub(crate) async fn attachment_key(
        &self,
        from: &Principal,
        chat: impl FnOnce() -> Chat,
        body: &mut Body,
    ) -> Result<Option<MessageKey>, Error> {
        if !has_key(&body.0, ATTACHMENT) {
            return Ok(None);
        }
        self.require_messenger()?;
        Box::pin(self.attach(from, &chat(), &mut body.0)).await.map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(od_type: i8, text: &str, extend: &[(&str, &str)]) -> TimMessage {
        let extend = extend.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        TimMessage {
            data_string: Some(text.to_owned()),
            extend: Some(extend.collect()),
            ..TimMessage::direct("bob", od_type)
        }
    }

    fn sanitized(mut message: TimMessage) -> Result<TimMessage, Error> {
        sanitize(&mut message).map(|()| message)
    }

    #[test]
    fn edit_replaces_content_and_keeps_reserved_keys() {
        let original = TimMessage {
            data_binary: Some("old".into()),
            ..message(NORMAL, "old", &[(REPLY_TO, "3"), ("old", "1")])
        };
        let edit = message(EDIT, "new", &[(REPLY_TO, "4"), (ATTACHMENT, "a"), ("new", "1")]);
        let expected = message(NORMAL, "new", &[(REPLY_TO, "3"), ("new", "1")]);
        assert_eq!(crate::edit::merge_edit(original, edit), expected);
    }

    #[test]
    fn sender_cannot_set_server_keys() {
        let forged = [
            (ATTACHMENT, "a"),
            (ATTACHMENT_SIZE, "1"),
            (CONTENT_WITHHELD, "1"),
            (TRUNCATED, "1"),
            (INCOMPLETE, "1"),
            ("own", "1"),
        ];
        for (od_type, kept) in [
            (NORMAL, &[(ATTACHMENT, "a"), ("own", "1")][..]),
            (EDIT, &[("own", "1")]),
        ] {
            let result = sanitized(message(od_type, "text", &forged));
            assert_eq!(result, Ok(message(od_type, "text", kept)));
        }
        assert_eq!(sanitized(message(REACTION, "+", &forged)).unwrap().extend, None);
        for od_type in [REVOKE, BURN] {
            assert_eq!(
                sanitized(message(od_type, "text", &forged)),
                Ok(TimMessage::direct("bob", od_type))
            );
        }
        for od_type in [5, 31] {
            assert!(sanitized(message(od_type, "text", &forged)).is_err());
        }
    }

    #[test]
    fn only_an_encrypted_reaction_keeps_its_binary_data() {
        let reaction = |bytes, extend| TimMessage {
            data_binary: Some(vec![0; bytes].into()),
            ..message(REACTION, "+", extend)
        };
        let (epoch, extra) = ([(KEY_EPOCH, "7")], [(KEY_EPOCH, "7"), ("own", "1")]);
        assert_eq!(sanitized(reaction(1_024, &extra)), Ok(reaction(1_024, &epoch)));
        assert!(sanitized(reaction(1_025, &epoch)).is_err());
        let plain = sanitized(reaction(1_025, &[(KEY_EPOCH, "text")])).unwrap();
        assert_eq!((plain.data_binary, plain.extend), (None, None));
    }

    #[test]
    fn reply_target_and_reaction_length_are_validated() {
        let reply = |mid| sanitized(message(NORMAL, "text", &[(REPLY_TO, mid)]));
        assert!(reply("9223372036854775807").is_ok());
        for mid in ["", "0", "-1", "+1", "1.0", "x", "9223372036854775808"] {
            assert!(reply(mid).is_err(), "{mid}");
        }
        let reaction = |bytes| sanitized(message(REACTION, &"x".repeat(bytes), &[]));
        assert!(reaction(REACTION_BYTES_MAX).is_ok() && reaction(REACTION_BYTES_MAX + 1).is_err());
    }
}
