//! Translates `TimMessage`. Its `odType` selects the operation, whichever frame carries it.

use super::{account, room};
use crate::command::{Body, Command, Transient};
use crate::error::Error;
use tim_core::conversation::{Entry, Operation, RoomOperation};
use tim_core::id::{AccountId, MAX_NAME_BYTES, Mid};
use tim_node_runtime::session::{Envelope, Receiver};
use tim_wire::extension::message::{EDIT, REACTION};
use tim_wire::structs::{message_kind, operation};
use tim_wire::{IdScheme, Tid, TimMessage};

/// Whether a message goes only to open sessions and is not stored.
pub fn is_relayed(message: &TimMessage) -> bool {
    message.od_type == operation::STREAM || is_stream_without_kinds(message)
}

/// One client library never sets the kinds of its stream messages.
fn is_stream_without_kinds(message: &TimMessage) -> bool {
    message.ms_type == 0 && message.od_type == 0 && message.data_binary.is_some() && message.to_tid.is_some()
}

/// Translates a message from an account.
pub fn message_command(ids: &IdScheme, mut message: TimMessage) -> Result<Command, Error> {
    if is_stream_without_kinds(&message) {
        message.ms_type = message_kind::DIRECT;
        message.od_type = operation::STREAM;
    }
    match message.ms_type {
        message_kind::DIRECT => direct(ids, message),
        message_kind::ROOM => to_room(ids, message),
        other => Err(Error::Invalid(format!(
            "message.msType: {other}; a client may send 2 (to an account) and 3 (to a room)"
        ))),
    }
}

fn direct(ids: &IdScheme, message: TimMessage) -> Result<Command, Error> {
    let invalid = |problem: &str| Error::Invalid(format!("message.odType: {}; {problem}", message.od_type));
    let operation = match message.od_type {
        operation::STREAM => None,
        operation::NORMAL => Some(Operation::Message),
        operation::REVOKE => Some(Operation::Revoke(target(&message)?)),
        operation::BURN => Some(Operation::Burn(target(&message)?)),
        EDIT => Some(Operation::Edit(target(&message)?)),
        REACTION => Some(Operation::React(target(&message)?)),
        operation::APPLICATION_FIRST.. => Some(Operation::Application),
        operation::BUSINESS => return Err(invalid("only the server can send notices")),
        _ => return Err(invalid("valid: 1, 2, 3, 5, 20, 21, 31 to 127")),
    };
    let to = account(ids, message.to_node(), "message.to")?;
    let named = message.room_node();
    let within = named.map(|name| room(ids, Some(name), "message.roomTid", Error::InvalidId));
    let is_oversized = named.is_some_and(|name| name.len() > MAX_NAME_BYTES);
    let within = match operation {
        // A burn need not name the room correctly.
        Some(Operation::Burn(_)) if !is_oversized => within.and_then(Result::ok),
        _ => within.transpose()?,
    };
    // An erasure gets the room of its target later.
    let is_erasure = operation.and_then(Operation::erases).is_some();
    let body = Body::validated(message, within.as_ref().filter(|_| !is_erasure))?;
    Ok(match operation {
        Some(operation) => Command::SendDirect {
            to,
            within,
            operation,
            body,
        },
        None => Command::Relay {
            to: Receiver::Account(to),
            within,
            content: Transient::Message(body),
        },
    })
}

fn to_room(ids: &IdScheme, mut message: TimMessage) -> Result<Command, Error> {
    if message.od_type == 0 && message.data_binary.is_some() {
        message.od_type = operation::STREAM;
    }
    let operation = match message.od_type {
        operation::NORMAL => Some(RoomOperation::Message),
        operation::REVOKE => Some(RoomOperation::Revoke(target(&message)?)),
        EDIT => Some(RoomOperation::Edit(target(&message)?)),
        REACTION => Some(RoomOperation::React(target(&message)?)),
        operation::APPLICATION_FIRST.. => Some(RoomOperation::Application),
        operation::STREAM => None,
        other => {
            return Err(Error::Invalid(format!(
                "message.odType: {other}; valid in a room: 1, 2, 5, 20, 21, 31 to 127"
            )));
        }
    };
    let tid = message.room_tid.as_ref().ok_or(Error::RoomNotNamed)?;
    let room = room(ids, Some(&tid.node), "message.roomTid", Error::InvalidId)?;
    let body = Body::validated(message, Some(&room))?;
    Ok(match operation {
        Some(operation) => Command::SendToRoom {
            room,
            operation,
            body,
        },
        None => Command::Relay {
            to: Receiver::Room(room),
            within: None,
            content: Transient::Message(body),
        },
    })
}

/// The number of the message to revoke, burn, edit or react to.
fn target(message: &TimMessage) -> Result<Mid, Error> {
    let number = message.mid.and_then(|mid| u64::try_from(mid).ok());
    number.filter(|number| *number > 0).map(Mid).ok_or_else(|| {
        Error::Invalid("message.mid: missing; the number of the message to act on is required".to_owned())
    })
}

/// Validates the `odType` of a system message; 0 selects the default. The caller adds the field's name to the
/// error.
pub fn system_operation(given: i8) -> Result<i8, String> {
    match given {
        0 | operation::NORMAL => Ok(operation::NORMAL),
        application @ operation::APPLICATION_FIRST.. => Ok(application),
        other => Err(format!("{other}; valid: 1, 31 to 127")),
    }
}

/// Translates a system message, ignoring any sender and room that it names.
pub fn system_message(mut message: TimMessage) -> Result<Body, Error> {
    message.ms_type = message_kind::SYSTEM;
    message.od_type = system_operation(message.od_type)
        .map_err(|problem| Error::Invalid(format!("message.odType: {problem}")))?;
    let body = Body::new(message, None);
    let bytes = Envelope::seal_system(TimMessage::clone(&body.0), Tid::default())
        .0
        .len();
    // The recipient's ID is added later.
    if bytes + MAX_NAME_BYTES > tim_store::MAX_BODY_BYTES {
        return Err(Error::TooLarge { bytes });
    }
    Ok(body)
}

/// Returns a stored message or notice as `viewer` sees it, or `None` if it cannot be decoded.
pub fn stored_message(entry: &Entry, viewer: &AccountId, offline: bool) -> Option<TimMessage> {
    let (body, stamp) = Envelope::open(&entry.body)
        .ok()?
        .listed(entry, viewer, offline)
        .ok()?;
    body.message(stamp).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burn_drops_an_invalid_room_and_refuses_an_oversized_one() {
        let ids = IdScheme::default();
        let burn = |room: String| {
            let message = TimMessage {
                mid: Some(1),
                room_tid: Some(Tid::of(room)),
                ..TimMessage::direct(ids.account_id("bob", ""), operation::BURN)
            };
            message_command(&ids, message)
        };
        assert!(matches!(
            burn(" ".repeat(MAX_NAME_BYTES)),
            Ok(Command::SendDirect { within: None, body, .. }) if body.0.room_tid.is_none()
        ));
        assert!(matches!(
            burn(" ".repeat(MAX_NAME_BYTES + 1)),
            Err(Error::InvalidId(_))
        ));
    }

    #[test]
    fn system_message_ignores_the_given_sender_and_kind() {
        let mut message = TimMessage::direct("bob", 0);
        message.from_tid = Some(Tid::of("alice"));
        message.room_tid = Some(Tid::of("room"));
        let checked = system_message(message).unwrap().0;
        assert_eq!(
            (checked.ms_type, checked.od_type),
            (message_kind::SYSTEM, operation::NORMAL)
        );
        assert_eq!((checked.from_tid, checked.room_tid), (None, None));
    }

    #[test]
    fn system_message_accepts_only_standalone_operations() {
        for (kind, fits) in [
            (1, true),
            (31, true),
            (127, true),
            (2, false),
            (4, false),
            (5, false),
            (-1, false),
        ] {
            assert_eq!(
                system_message(TimMessage::direct("bob", kind)).is_ok(),
                fits,
                "{kind}"
            );
        }
        let mut large = TimMessage::direct("bob", 1);
        large.data_string = Some("x".repeat(tim_store::MAX_BODY_BYTES));
        assert_eq!(system_message(large).unwrap_err().name(), "row_too_large");
    }
}
