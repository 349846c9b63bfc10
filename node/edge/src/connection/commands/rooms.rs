//! Command 41, operations on rooms, and their responses.

use super::business::text;
use super::message;
use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::Pending;
use tim_core::conversation::{self, RoomOperation};
use tim_node_service::{self as service, Error, names_another, tim};
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, IdScheme, TimAck, TimReq};

/// `TimAck.t` of a revoke in a room.
const IN_ROOM: i32 = 3;

/// Each operation and its `rtype`.
const OPERATIONS: [(RoomOperation, i32); 9] = [
    (RoomOperation::Create, business::NEW_ROOM),
    (RoomOperation::Join, business::ADD_ROOM),
    (RoomOperation::Refuse, business::REFUSE_ROOM),
    (RoomOperation::Pull, business::PULL_ROOM),
    (RoomOperation::Kick, business::KICK_ROOM),
    (RoomOperation::Block, business::BLOCK_ROOM),
    (RoomOperation::Ban, business::BLOCK_ROOM_MEMBER),
    (RoomOperation::Leave, business::LEAVE_ROOM),
    (RoomOperation::Cancel, business::CANCEL_ROOM),
];

pub(super) fn begin(connection: &mut Connection, rtype: i32, request: TimReq) {
    let names = (request.node.clone(), request.node2.clone());
    let Some((operation, _)) = OPERATIONS.into_iter().find(|(_, number)| *number == rtype) else {
        let detail = format!("operation {rtype} of command 41 is a server notice, not a request");
        return refuse(
            connection,
            rtype,
            names,
            Refusal::operation_not_supported(&detail),
        );
    };
    let command = command(&connection.edge.runtime.ids, operation, request);
    message::submit(
        connection,
        Command::Business,
        command,
        move |connection, error| refuse(connection, rtype, names, error.into()),
    );
}

fn command(ids: &IdScheme, operation: RoomOperation, request: TimReq) -> Result<service::Command, Error> {
    if operation == RoomOperation::Create {
        let (Some(topic), Some(kind)) = (request.node.filter(|topic| !topic.is_empty()), request.req_int)
        else {
            let detail =
                "request.node, request.reqInt: a new room needs a topic and a kind, 1 private or 2 open";
            return Err(Error::Invalid(detail.to_owned()));
        };
        let private = kind == i64::from(tim::PRIVATE_ROOM);
        return Ok(service::Command::CreateRoom {
            topic,
            private,
            earlier: None,
        });
    }
    let room = tim::room(ids, request.node.as_deref(), "request.node", Error::Invalid)?;
    // Only administrators give a reason for a rejection.
    let given = request.req_str.filter(|_| operation != RoomOperation::Refuse);
    let text = text(given, operation == RoomOperation::Join)?;
    let target =
        names_another(operation).then(|| tim::account(ids, request.node2.as_deref(), "request.node2"));
    let target = target.transpose()?;
    Ok(service::Command::Membership {
        room,
        operation,
        target,
        text,
    })
}

/// The service turns a pull into an invitation.
fn rtype_of(operation: RoomOperation) -> Option<i32> {
    if operation == RoomOperation::Invite {
        return Some(business::PULL_ROOM);
    }
    OPERATIONS
        .into_iter()
        .find(|(other, _)| *other == operation)
        .map(|(_, rtype)| rtype)
}

/// Sends the success response, for operations whose notice or message is not enough.
pub(super) fn succeeded(connection: &mut Connection, pending: &Pending, operation: RoomOperation) {
    let room = pending.room.as_ref().map(|room| room.as_str().to_owned());
    let answer = match operation {
        RoomOperation::Message
        | RoomOperation::Application
        | RoomOperation::Edit(_)
        | RoomOperation::React(_)
        | RoomOperation::Delete(_)
        | RoomOperation::Mute
        | RoomOperation::Configure
        | RoomOperation::Encrypt
        | RoomOperation::Rekey
        | RoomOperation::Grants
        | RoomOperation::MemberList
        | RoomOperation::Join
        | RoomOperation::Admit
        | RoomOperation::Dismiss
        | RoomOperation::Accept
        | RoomOperation::Decline
        | RoomOperation::JoinByLink
        | RoomOperation::Pin
        | RoomOperation::Unreact(_)
        | RoomOperation::Restate => {
            return;
        }
        RoomOperation::Revoke(target) => TimAck {
            t: Some(i64::from(IN_ROOM)),
            n: room,
            t2: i64::try_from(target.0).ok(),
            ..TimAck::success(Command::RevokeMessage)
        },
        RoomOperation::Modify => TimAck {
            t: Some(i64::from(node_kind::MODIFY_ROOM)),
            ..TimAck::success(Command::Nodes)
        },
        RoomOperation::Create
        | RoomOperation::Refuse
        | RoomOperation::Pull
        | RoomOperation::Invite
        | RoomOperation::Kick
        | RoomOperation::Block
        | RoomOperation::Ban
        | RoomOperation::Leave
        | RoomOperation::Cancel => TimAck {
            t: rtype_of(operation).map(i64::from),
            n: room,
            n2: names_another(operation).then(|| pending.peer.as_str().to_owned()),
            ..TimAck::success(Command::Business)
        },
    };
    connection.acknowledge(&answer);
}

/// Reports a rejection by the home or by a limit.
pub(super) fn failed(
    connection: &mut Connection,
    pending: &Pending,
    operation: RoomOperation,
    refusal: Refusal,
) {
    match rtype_of(operation) {
        Some(rtype) => {
            let room = pending.room.as_ref().map(|room| room.as_str().to_owned());
            let other = names_another(operation).then(|| pending.peer.as_str().to_owned());
            refuse(connection, rtype, (room, other), refusal);
        }
        None if operation == RoomOperation::Modify => refusal
            .within(node_kind::MODIFY_ROOM)
            .answer(connection, pending.tim_type),
        None => refusal
            .of_message(pending.client_id)
            .answer(connection, pending.tim_type),
    }
}

/// Most operations send two errors, as in upstream tim: one with the room and account, and one without.
fn refuse(
    connection: &mut Connection,
    rtype: i32,
    (room, other): (Option<String>, Option<String>),
    refusal: Refusal,
) {
    let tim_type = Command::Business.tim_type();
    let mut bare = refusal.clone();
    // Both errors are one failure.
    bare.take_server_error();
    let once = rtype == business::NEW_ROOM || refusal.rule == Some(conversation::Refusal::BannedFromPrivate);
    let named = refusal.within(rtype);
    match rtype {
        business::NEW_ROOM => named.answer(connection, tim_type),
        _ => named.about(room, other).answer(connection, tim_type),
    }
    if !once {
        bare.answer(connection, tim_type);
    }
}
