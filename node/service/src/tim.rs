//! Translates between the service and tim's structs and error numbers, which the client protocol and both tim
//! admin APIs share.

mod errors;
mod messages;

pub use errors::{error_code, error_text, error_text_within};
pub use messages::{is_relayed, message_command, stored_message, system_message, system_operation};

use crate::command::Command;
use crate::error::Error;
use tim_core::conversation::{RoomChange, RoomProfile};
use tim_core::id::{AccountId, RoomId};
use tim_wire::{IdScheme, TimRoomBean};

/// `gtype` of a room that needs approval to join.
pub const PRIVATE_ROOM: i8 = 1;
/// `gtype` of a room that anyone can join.
pub const OPEN_ROOM: i8 = 2;

/// Parses the account ID or checksummed address in a field.
pub fn account(ids: &IdScheme, text: Option<&str>, field: &str) -> Result<AccountId, Error> {
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Err(Error::Invalid(format!(
            "{field}: empty; an account ID of 1 to 64 characters is required"
        )));
    };
    let text = if ids.has_addresses() {
        tim_address::to_account(text).map_err(|error| Error::InvalidId(format!("{field}: {error}")))?
    } else {
        text.into()
    };
    let text = text.as_ref();
    let is_valid = ids.is_valid(text) || ids.is_address(text);
    AccountId::new(text).ok().filter(|_| is_valid).ok_or_else(|| {
        Error::InvalidId(format!(
            "{field}: not a valid account ID for this cluster; use n from the registration or login response, not the login name"
        ))
    })
}

/// Parses the room ID in a field. Commands differ in the error that they report.
pub fn room(
    ids: &IdScheme,
    text: Option<&str>,
    field: &str,
    error: fn(String) -> Error,
) -> Result<RoomId, Error> {
    let text = text.unwrap_or_default();
    let is_valid = ids.is_valid(text) || ids.is_network_room(text);
    RoomId::new(text).ok().filter(|_| is_valid).ok_or_else(|| {
        error(format!(
            "{field}: not a valid room ID for this cluster; use n from the response to command 41 with rtype 8, or an ID from the list of rooms"
        ))
    })
}

/// Translates a change to a room's profile, managers or founder.
pub fn room_update(ids: &IdScheme, id: &str, given: TimRoomBean) -> Result<Command, Error> {
    let room = room(ids, Some(id), "nodes.roommap", Error::Invalid)?;
    let account = |name: &String| account(ids, Some(name), "nodes.roommap");
    let managers = given
        .managers
        .map(|managers| managers.iter().map(account).collect())
        .transpose()?;
    let founder = given.founder.as_ref().filter(|founder| !founder.is_empty());
    let change = Box::new(RoomChange {
        founder: founder.map(account).transpose()?,
        managers,
        profile: RoomProfile {
            topic: given.topic,
            cover: given.cover,
            label: given.label,
            kind: given.kind,
            extend: given.extend,
            extra: given.extra,
        },
    });
    Ok(Command::UpdateRoom { room, change })
}
