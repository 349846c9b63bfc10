//! Validates reactions and the reserved keys of `extend`, and sets the keys that belong to the server.

pub(crate) mod allow_list;
pub(crate) mod edit;
pub(crate) mod mentions;

use crate::command::Body;
use crate::error::Error;
use bytes::Bytes;
use tim_core::id::RoomId;
use tim_peer::federation::REACTION_DATA_BYTES_MAX;
use tim_wire::TimMessage;
use tim_wire::extension::message::{
    ADDED_MENTIONS, ATTACHMENT, CONTENT_WITHHELD, KEY_EPOCH, MENTIONS, REACTION, REACTION_BYTES_MAX, REPLY_TO,
};
use tim_wire::structs::operation::NORMAL;

fn check_reaction(message: &TimMessage) -> Result<(), Error> {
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

fn check_reserved_keys(message: &TimMessage) -> Result<(), Error> {
    let Some(extend) = &message.extend else {
        return Ok(());
    };
    if message.od_type != NORMAL && extend.contains_key(ATTACHMENT) {
        return Err(Error::Invalid(format!(
            "message.extend: {ATTACHMENT} is valid only with odType 1"
        )));
    }
    if let Some(list) = extend.get(MENTIONS).filter(|_| message.od_type == NORMAL) {
        mentions::validate(MENTIONS, list)?;
    }
    if let Some(list) = extend.get(ADDED_MENTIONS) {
        mentions::validate(ADDED_MENTIONS, list)?;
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
    /// Returns the allowed fields of an account's message, if they are valid.
    pub(crate) fn validated(given: TimMessage, room: Option<&RoomId>) -> Result<Self, Error> {
        let body = Self::new(given, room);
        match body.0.od_type {
            REACTION => check_reaction(&body.0)?,
            _ => check_reserved_keys(&body.0)?,
        }
        Ok(body)
    }

    /// Returns the key epoch that the sender has encrypted for. A value that is not a number is no error,
    /// because a plain conversation may use the key for anything.
    pub(crate) fn key_epoch(&self) -> Option<u64> {
        self.0.extend.as_ref()?.get(KEY_EPOCH)?.parse().ok()
    }

    /// Marks an edit for [`edit_for_others`](crate::content::allow_list::edit_for_others).
    pub(crate) fn withhold_content(&mut self) {
        let extend = self.0.extend.get_or_insert_default();
        extend.insert(CONTENT_WITHHELD.to_owned(), "1".to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::extension::message::{EDIT, ENCRYPTED_PLACEHOLDER, FORWARDED, INCOMPLETE};

    fn message(od_type: i8, text: &str, extend: &[(&str, &str)]) -> TimMessage {
        let extend = extend.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        TimMessage {
            data_string: Some(text.to_owned()),
            extend: Some(extend.collect()),
            ..TimMessage::direct("bob", od_type)
        }
    }

    fn is_valid(message: TimMessage) -> bool {
        Body::validated(message, None).is_ok()
    }

    #[test]
    fn edit_replaces_content_and_keeps_reserved_keys_but_the_marks_of_the_old_text() {
        let keys = [(REPLY_TO, "3"), (INCOMPLETE, "1"), (FORWARDED, "1"), ("old", "1")];
        let original = TimMessage {
            data_binary: Some("old".into()),
            ..message(NORMAL, "old", &keys)
        };
        let edit = message(EDIT, "new", &[(REPLY_TO, "4"), (ATTACHMENT, "a"), ("new", "1")]);
        let expected = message(NORMAL, "new", &[(REPLY_TO, "3"), ("new", "1")]);
        assert_eq!(edit::merge_edit(original, edit), expected);
    }

    #[test]
    fn only_an_ordinary_message_has_an_attachment() {
        let with_file = |od_type| is_valid(message(od_type, "text", &[(ATTACHMENT, "a")]));
        assert_eq!([NORMAL, 5, 31].map(with_file), [true, false, false]);
    }

    #[test]
    fn reply_target_and_reaction_length_are_validated() {
        let reply = |mid| is_valid(message(NORMAL, "text", &[(REPLY_TO, mid)]));
        assert!(reply("9223372036854775807"));
        for mid in ["", "0", "-1", "+1", "1.0", "x", "9223372036854775808"] {
            assert!(!reply(mid), "{mid}");
        }
        let reaction = |bytes| is_valid(message(REACTION, &"x".repeat(bytes), &[]));
        assert!(reaction(REACTION_BYTES_MAX) && !reaction(REACTION_BYTES_MAX + 1));
        let encrypted = |bytes| {
            is_valid(TimMessage {
                data_binary: Some(vec![0; bytes].into()),
                ..message(REACTION, ENCRYPTED_PLACEHOLDER, &[(KEY_EPOCH, "7")])
            })
        };
        assert!(encrypted(1_024) && !encrypted(1_025));
    }
}
