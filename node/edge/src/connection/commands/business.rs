//! Command 41: dispatches its operations, and handles those on the roster.

use super::{lists, message, password, rooms};
use crate::connection::Connection;
use crate::refusal::Refusal;
use tim_core::conversation::Operation;
use tim_node_service::{self as service, Error, tim};
use tim_wire::structs::business;
use tim_wire::{Command, ErrorCode, TimReq};

pub(super) fn begin(connection: &mut Connection, request: TimReq) {
    let Some(rtype) = request.rtype else {
        let detail = "request.rtype: missing; an operation is required".to_owned();
        return Refusal::field(ErrorCode::Parameters, detail)
            .answer(connection, Command::Business.tim_type());
    };
    let operation = match rtype {
        business::ROSTER
        | business::BLOCK_ROSTER_LIST
        | business::USER_ROOMS
        | business::BLOCK_ROOM_LIST
        | business::ROOM_USERS
        | business::BLOCK_ROOM_MEMBER_LIST => return lists::begin(connection, rtype, request.node),
        business::NEW_ROOM..=business::CANCEL_ROOM => return rooms::begin(connection, rtype, request),
        business::MODIFY_AUTH => return password::change(connection, request),
        business::ADD_ROSTER => Operation::AddFriend,
        business::REMOVE_ROSTER => Operation::RemoveFriend,
        business::BLOCK_ROSTER => Operation::BlockAccount,
        other => {
            let detail = format!("operation {other} of command 41 is not supported by this version");
            return refuse(connection, rtype, Refusal::operation_not_supported(&detail));
        }
    };
    let command = tim::account(
        &connection.edge.runtime.ids,
        request.node.as_deref(),
        "request.node",
    )
    .and_then(|peer| {
        let text = text(request.req_str, operation == Operation::AddFriend)?;
        Ok(service::Command::Roster {
            peer,
            operation,
            text,
        })
    });
    message::submit(
        connection,
        Command::Business,
        command,
        move |connection, error| refuse(connection, rtype, error.into()),
    );
}

/// Returns the text for an operation's notice.
pub(super) fn text(given: Option<String>, is_required: bool) -> Result<String, Error> {
    match given {
        None if is_required => Err(Error::Invalid(
            "request.reqStr: missing; a string is required (it may be empty)".to_owned(),
        )),
        given => Ok(given.unwrap_or_default()),
    }
}

pub(super) fn refuse(connection: &mut Connection, rtype: i32, refusal: Refusal) {
    refusal
        .within(rtype)
        .answer(connection, Command::Business.tim_type());
}
