//! Command 22: virtual rooms and their subscriptions.

use crate::connection::Connection;
use crate::refusal::Refusal;
use std::sync::Arc;
use tim_core::id::{AccountId, VirtualRoomId};
use tim_core::stream::{Form, Operation, Outcome};
use tim_node_runtime::random;
use tim_node_runtime::streams::room_key;
use tim_node_service::tim;
use tim_wire::structs::virtual_room as rtype;
use tim_wire::{Command, ErrorCode, TimAck, TimReq};

/// An operation whose frame is valid.
struct Checked {
    room: VirtualRoomId,
    operation: Operation,
    /// The name in the success response: the room, or the account whose permission was changed.
    names: String,
}

/// Handles a request. The connection's later frames wait for its response.
pub(super) fn begin(connection: &mut Connection, request: &TimReq) {
    let number = request.rtype.unwrap_or_default();
    let (checked, session) = match (check(connection, request, number), &connection.live) {
        (Ok(checked), Some(live)) => (checked, live.id),
        (Err(refusal), _) => return refuse(connection, number, refusal),
        (Ok(_), None) => return,
    };
    let Checked {
        room,
        operation,
        names,
    } = checked;
    connection.uses_virtual_rooms |= number == rtype::SUBSCRIBE;
    let service = Arc::clone(&connection.edge.service);
    connection.wait(
        async move { service.runtime.streams.ask(session, room, operation).await },
        move |connection, outcome| match refusal(outcome) {
            Some(refusal) => refuse(connection, number, refusal),
            None => succeeded(connection, number, names),
        },
    );
}

fn check(connection: &Connection, request: &TimReq, number: i32) -> Result<Checked, Refusal> {
    let Some(live) = &connection.live else {
        return Err(Refusal::plain(ErrorCode::PermissionDenied, "not_logged_in"));
    };
    let by = live.account.clone();
    connection
        .edge
        .service
        .accounts
        .refuse_address(&by, "a virtual room")?;
    if number == rtype::CREATE {
        let id = connection.edge.runtime.ids.virtual_room_id(random::bytes());
        return Ok(Checked {
            room: room(connection, Some(&id), "request.node")?,
            operation: Operation::Create { owner: by },
            names: id,
        });
    }
    if !(rtype::REMOVE..=rtype::UNSUBSCRIBE).contains(&number) {
        let detail = format!("request.rtype: {number}; valid: 1 to 6");
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    }
    let room = room(connection, request.node.as_deref(), "request.node")?;
    let mut names = request.node.clone().unwrap_or_default();
    let operation = match number {
        rtype::GRANT | rtype::WITHDRAW => {
            let account = account(connection, request)?;
            connection
                .edge
                .service
                .accounts
                .refuse_address(&account, "a virtual room")?;
            account.as_str().clone_into(&mut names);
            if number == rtype::GRANT {
                Operation::Grant { by, to: account }
            } else {
                Operation::Withdraw { by, from: account }
            }
        }
        rtype::SUBSCRIBE => Operation::Subscribe(form(request.req_int)?),
        rtype::UNSUBSCRIBE => Operation::Unsubscribe,
        _ => Operation::Remove { by },
    };
    Ok(Checked {
        room,
        operation,
        names,
    })
}

/// Parses a virtual room ID, and returns the room's key in the session's tenant.
pub(super) fn room(
    connection: &Connection,
    node: Option<&str>,
    field: &str,
) -> Result<VirtualRoomId, Refusal> {
    let node = node.unwrap_or_default();
    let well_formed = connection.edge.runtime.ids.is_valid(node);
    let room = VirtualRoomId::new(node).ok().filter(|_| well_formed);
    room.zip(connection.live.as_ref())
        .map(|(room, live)| room_key(&live.tenant, room))
        .ok_or_else(|| {
            let problem = if node.is_empty() {
                "missing"
            } else {
                "not a valid ID for this cluster"
            };
            let detail = format!("{field}: {problem}; a virtual room ID is required");
            Refusal::field(ErrorCode::Parameters, detail)
        })
}

/// Parses the request's account. This command reports every invalid field as error 4104, including account
/// IDs.
fn account(connection: &Connection, request: &TimReq) -> Result<AccountId, Refusal> {
    tim::account(
        &connection.edge.runtime.ids,
        request.node2.as_deref(),
        "request.node2",
    )
    .map_err(|_| {
        let detail = "request.node2: missing or not a valid ID for this cluster; an account ID is required";
        Refusal::field(ErrorCode::Parameters, detail.to_owned())
    })
}

fn form(number: Option<i64>) -> Result<Form, Refusal> {
    match number {
        None => Ok(Form::Struct),
        Some(1) => Ok(Form::Binary),
        Some(other) => {
            let detail = format!("request.reqInt: {other}; valid: absent (struct), 1 (binary)");
            Err(Refusal::field(ErrorCode::Undefined, detail))
        }
    }
}

fn refusal(outcome: Outcome) -> Option<Refusal> {
    Some(match outcome {
        Outcome::Done => return None,
        Outcome::Denied => Refusal::not_the_owner("not_the_owner"),
        Outcome::NoSuchRoom => {
            let detail = "request.node: there is no such virtual room; it may have been idle too long";
            Refusal::field(ErrorCode::Undefined, detail.to_owned())
        }
        Outcome::TooMany => Refusal::overloaded(
            "too many virtual rooms, subscriptions in this session, or publishers in this room",
        ),
        Outcome::Unavailable => {
            Refusal::overloaded("no node hosting the virtual room responded, retry later")
        }
    })
}

fn refuse(connection: &mut Connection, number: i32, mut refusal: Refusal) {
    refusal.count_as_message(&connection.edge.runtime.metrics);
    refusal
        .within(number)
        .answer(connection, Command::VirtualRoom.tim_type());
}

fn succeeded(connection: &mut Connection, number: i32, names: String) {
    let answer = TimAck {
        t: Some(i64::from(number)),
        n: Some(names),
        ..TimAck::success(Command::VirtualRoom)
    };
    connection.acknowledge(&answer);
}
