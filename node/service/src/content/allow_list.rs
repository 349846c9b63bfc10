//! The fields that each operation carries from its sender to its recipients.
//!
//! Whatever is built from a sender's input names every field, so a new wire field does not compile until it
//! has a rule. Other clusters' events must pass the stricter check of [`tim_peer::federation`].

use super::edit::{RESERVED_PREFIX, with_content};
use crate::command::Body;
use crate::principal::Principal;
use bytes::Bytes;
use std::borrow::Cow;
use tim_core::id::{AccountId, ContentHash, Mid, RoomId};
use tim_node_runtime::session::Envelope;
use tim_wire::extension::message::{
    ADDED_MENTIONS, ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE, BOT, BURNABLE,
    CONTENT_WITHHELD, DISPLAYED_AUTHOR, EDIT, ENCRYPTED_PLACEHOLDER, EVERYONE, FORWARDED, INCOMPLETE,
    KEY_EPOCH, MENTIONS, REACTION, REPLY_TO, SILENT, TRUNCATED, VISIBLE_TO,
};
use tim_wire::structs::message_kind;
use tim_wire::structs::operation::{APPLICATION_FIRST, BUSINESS, NORMAL, STREAM};
use tim_wire::{IdScheme, Tid, TimMessage, TimPresence};

/// The keys of `extend` that only the server sets.
const SERVER_KEYS: [&str; 10] = [
    BOT,
    DISPLAYED_AUTHOR,
    SILENT,
    VISIBLE_TO,
    ATTACHMENT_NAME,
    ATTACHMENT_TYPE,
    ATTACHMENT_SIZE,
    CONTENT_WITHHELD,
    TRUNCATED,
    INCOMPLETE,
];
/// The digits of the largest `u64`.
const KEY_EPOCH_BYTES_MAX: usize = 20;

/// What recipients learn about the sender's session.
#[derive(Clone, Copy)]
enum Device {
    /// The login's domain, `resource` and `extend` too. They are free text, so they go only where the
    /// sender's text goes.
    Described,
    /// Its `termtyp`.
    Class,
    Omitted,
}

/// Decides on an entry of `extend` by its key and value.
type KeyFilter = fn(&str, &str) -> bool;

/// One operation's allow-list.
#[derive(Clone, Copy)]
struct Allowed {
    text: bool,
    data: bool,
    extend: Option<KeyFilter>,
    extra: bool,
    /// `bnType`, `udtype` and `udshow`.
    numbers: bool,
    device: Device,
}

impl Allowed {
    /// Erasures and notices without a text. An account that is muted or blocked can send them, and the send
    /// hook does not see them.
    const NOTHING: Self = Self {
        text: false,
        data: false,
        extend: None,
        extra: false,
        numbers: false,
        device: Device::Class,
    };
    /// Ordinary, application and transient messages.
    const MESSAGE: Self = Self {
        text: true,
        data: true,
        extend: Some(|key, _| !SERVER_KEYS.contains(&key) && key != ADDED_MENTIONS),
        extra: true,
        numbers: true,
        device: Device::Described,
    };
    const SYSTEM: Self = Self {
        extend: Some(|_, _| true),
        ..Self::MESSAGE
    };
    const EDIT: Self = Self {
        text: true,
        data: true,
        extend: Some(|key, _| !key.starts_with(RESERVED_PREFIX) || key == ADDED_MENTIONS),
        device: Device::Described,
        ..Self::NOTHING
    };
    /// Its body is copied into the message's annotations.
    const REACTION: Self = Self {
        text: true,
        device: Device::Omitted,
        ..Self::NOTHING
    };
    const ENCRYPTED_REACTION: Self = Self {
        data: true,
        extend: Some(|key, _| key == KEY_EPOCH),
        ..Self::REACTION
    };
    const NOTICE: Self = Self {
        text: true,
        device: Device::Described,
        ..Self::NOTHING
    };
    /// What the send hook's replacement leaves of the original.
    const REPLACED: Self = Self {
        extend: Some(outlasts_replacement),
        numbers: true,
        ..Self::NOTHING
    };

    fn of(message: &TimMessage) -> Self {
        match message.od_type {
            _ if message.ms_type == message_kind::SYSTEM => Self::SYSTEM,
            NORMAL | STREAM | APPLICATION_FIRST.. => Self::MESSAGE,
            EDIT => Self::EDIT,
            REACTION if is_encrypted(message) => Self::ENCRYPTED_REACTION,
            REACTION => Self::REACTION,
            BUSINESS if message.data_string.is_some() => Self::NOTICE,
            _ => Self::NOTHING,
        }
    }

    /// Takes no address from `given`. The `mid` and the accounts are added when the message is encoded.
    fn select(self, given: TimMessage, room_tid: Option<Tid>) -> TimMessage {
        let extend = given.extend.zip(self.extend).map(|(mut extend, is_allowed)| {
            extend.retain(|key, value| is_allowed(key, value));
            extend
        });
        TimMessage {
            ms_type: given.ms_type,
            od_type: given.od_type,
            id: given.id,
            mid: None,
            bn_type: given.bn_type.filter(|_| self.numbers),
            from_tid: None,
            to_tid: None,
            room_tid,
            data_binary: given.data_binary.filter(|_| self.data),
            data_string: given.data_string.filter(|_| self.text),
            is_offline: None,
            timestamp: None,
            udtype: given.udtype.filter(|_| self.numbers),
            udshow: given.udshow.filter(|_| self.numbers),
            extend,
            extra: given.extra.filter(|_| self.extra),
            to_list: None,
        }
    }

    fn sender(self, session: &Tid) -> Cow<'_, Tid> {
        let termtyp = match self.device {
            Device::Described => return Cow::Borrowed(session),
            Device::Class => session.termtyp,
            Device::Omitted => None,
        };
        Cow::Owned(Tid {
            node: session.node.clone(),
            domain: None,
            resource: None,
            termtyp,
            extend: None,
        })
    }
}

/// A plain conversation's home refuses a message with both a key epoch and the placeholder, so this needs no
/// lookup.
pub(crate) fn is_encrypted(message: &TimMessage) -> bool {
    let epoch = message.extend.as_ref().and_then(|extend| extend.get(KEY_EPOCH));
    message.data_string.as_deref() == Some(ENCRYPTED_PLACEHOLDER)
        && epoch.is_some_and(|epoch| epoch.len() <= KEY_EPOCH_BYTES_MAX && epoch.parse::<u64>().is_ok())
}

fn outlasts_replacement(key: &str, value: &str) -> bool {
    match key {
        REPLY_TO | MENTIONS | ADDED_MENTIONS | ATTACHMENT => true,
        FORWARDED | BURNABLE => value == "1",
        _ => SERVER_KEYS.contains(&key),
    }
}

impl Body {
    /// Keeps the fields that the message's operation allows. The caller must verify `room`, because an ID can
    /// be any name.
    pub(crate) fn new(given: TimMessage, room: Option<&RoomId>) -> Self {
        let room = room.map(|room| Tid::of(room.as_str()));
        Self(Box::new(Allowed::of(&given).select(given, room)))
    }

    /// A notice about a friendship, or about the membership in `room`. The text may be empty.
    pub(crate) fn notice(text: String, room: Option<&RoomId>) -> Self {
        let notice = TimMessage {
            ms_type: message_kind::DIRECT,
            od_type: BUSINESS,
            data_string: (!text.is_empty()).then_some(text),
            ..TimMessage::default()
        };
        Self::new(notice, room)
    }

    /// Encodes the message with its addresses and a bot's mark. `target` is the message that it erases, edits
    /// or reacts to.
    pub(crate) fn seal(
        self,
        from: &Principal,
        to: Option<&AccountId>,
        target: Option<Mid>,
    ) -> (Bytes, ContentHash) {
        let mut message = *self.0;
        let sender = Allowed::of(&message).sender(&from.address);
        // As in upstream tim, the recipient takes the sender's domain, except in a room's notice.
        let is_room_notice = message.od_type == BUSINESS && message.room_tid.is_some();
        let to = to.map(|to| Tid {
            node: to.as_str().to_owned(),
            domain: sender.domain.clone().filter(|_| !is_room_notice),
            resource: None,
            termtyp: None,
            extend: None,
        });
        if !(from.is_bot && matches!(message.od_type, NORMAL | STREAM | APPLICATION_FIRST..)) {
            return Envelope::seal(message, &sender, to, target);
        }
        // The hash covers only what the sender wrote, so that it can be compared without a principal.
        let hash = Envelope::seal(message.clone(), &sender, None, target).1;
        let extend = message.extend.get_or_insert_default();
        extend.insert(BOT.to_owned(), "1".to_owned());
        (Envelope::seal(message, &sender, to, target).0, hash)
    }
}

/// Encodes a decoded body again with the send hook's content, and without its sender's free text.
pub(crate) fn replaced(ids: &IdScheme, mut original: TimMessage, content: TimMessage) -> Bytes {
    let session = original.from_tid.take().unwrap_or_default();
    let to = original.to_node().map(Tid::of);
    let room = original.room_node().map(Tid::of);
    let target = original.mid.map(|mid| Mid(mid.cast_unsigned()));
    let mut kept = Allowed::REPLACED.select(original, room);
    for key in [MENTIONS, ADDED_MENTIONS] {
        if let Some(extend) = &mut kept.extend
            && let Some(list) = extend.remove(key)
        {
            let accounts = list.split(',').filter(|id| *id == EVERYONE || ids.is_valid(id));
            let accounts = accounts.collect::<Vec<_>>().join(",");
            if !accounts.is_empty() {
                extend.insert(key.to_owned(), accounts);
            }
        }
    }
    let sender = Allowed::REPLACED.sender(&session);
    Envelope::seal(with_content(kept, content), &sender, to, target).0
}

/// Returns an edit as other accounts receive it. In a room with hidden history it has no content, because
/// members who cannot read the original receive it too.
pub fn edit_for_others(edit: TimMessage) -> TimMessage {
    let extend = edit.extend.as_ref();
    if !extend.is_some_and(|extend| extend.contains_key(CONTENT_WITHHELD)) {
        return edit;
    }
    TimMessage {
        ms_type: edit.ms_type,
        od_type: edit.od_type,
        id: edit.id,
        mid: edit.mid,
        bn_type: None,
        from_tid: edit.from_tid,
        to_tid: edit.to_tid,
        room_tid: edit.room_tid,
        data_binary: None,
        data_string: None,
        is_offline: edit.is_offline,
        timestamp: edit.timestamp,
        udtype: None,
        udshow: None,
        extend: Some([(CONTENT_WITHHELD.to_owned(), "1".to_owned())].into()),
        extra: None,
        to_list: None,
    }
}

/// Returns a user's presence, without a recipient.
pub(crate) fn presence(from: &Principal, id: Option<i64>, given: TimPresence) -> TimPresence {
    TimPresence {
        id,
        offline: None,
        sub_status: given.sub_status,
        from_tid: Some(Tid::clone(&from.address)),
        to_tid: None,
        to_list: None,
        show: given.show,
        status: given.status,
        extend: given.extend,
        extra: given.extra,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(od_type: i8, text: &str, extend: &[(&str, &str)]) -> TimMessage {
        let extend = extend.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        TimMessage {
            ms_type: message_kind::DIRECT,
            od_type,
            data_string: Some(text.to_owned()),
            extend: Some(extend.collect()),
            ..TimMessage::default()
        }
    }

    #[test]
    fn sender_cannot_set_server_keys() {
        let mut forged = vec![(ATTACHMENT, "a"), ("own", "1")];
        forged.extend(SERVER_KEYS.map(|key| (key, "1")));
        for (od_type, kept) in [(NORMAL, &forged[..2]), (EDIT, &forged[1..2])] {
            let body = Body::new(message(od_type, "text", &forged), None);
            assert_eq!(*body.0, message(od_type, "text", kept));
        }
    }

    #[test]
    fn only_an_encrypted_reaction_keeps_its_binary_data() {
        let padded = format!("{:021}", 7);
        for (text, epoch, is_kept) in [
            (ENCRYPTED_PLACEHOLDER, "7", true),
            (ENCRYPTED_PLACEHOLDER, "text", false),
            (ENCRYPTED_PLACEHOLDER, padded.as_str(), false),
            ("+", "7", false),
        ] {
            let mut reaction = message(REACTION, text, &[(KEY_EPOCH, epoch), ("own", "1")]);
            reaction.data_binary = Some("data".into());
            let kept = Body::new(reaction, None).0;
            assert_eq!(kept.data_binary.is_some(), is_kept, "{text} {epoch}");
            assert_eq!(kept.extend.as_ref().map(|keys| keys.len()), is_kept.then_some(1));
        }
    }

    #[test]
    fn replacement_keeps_references_and_only_the_mentions_that_are_ids() {
        let ids = IdScheme::default();
        let bob = ids.account_id("bob", "");
        let references = [
            (REPLY_TO, "3"),
            (ATTACHMENT, "a"),
            (ATTACHMENT_NAME, "b"),
            (FORWARDED, "1"),
            (BURNABLE, "1"),
        ];
        let mentions = format!("rude words,{bob}");
        let given = [
            &references[..],
            &[(MENTIONS, mentions.as_str()), ("tim.note", "rude")],
        ]
        .concat();
        let body = replaced(&ids, message(NORMAL, "rude", &given), message(0, "***", &[]));
        let result = Envelope::open(&body).unwrap().message().unwrap();
        let kept = [&references[..], &[(MENTIONS, bob.as_str())]].concat();
        let expected = message(NORMAL, "***", &kept);
        assert_eq!(
            (result.data_string, result.extend),
            (expected.data_string, expected.extend)
        );
    }
}
