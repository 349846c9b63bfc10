//! Dispatches client frames, with one file per command. An unsupported command gets an error and is never
//! ignored.

mod audience;
mod big_data;
mod bot_scope;
mod business;
mod extension;
mod frame_id;
pub(super) mod guest;
mod history;
mod information;
mod lists;
mod login;
pub(super) mod mailbox;
mod message;
mod outcome;
mod password;
mod pieces;
mod presence;
mod profiles;
mod room_info;
mod rooms;
mod stream;
mod streamed;
mod throttle;
mod virtual_room;

pub(crate) use big_data::{
    assembled as big_data_assembled, given_up as big_data_given_up, piece as big_data_piece,
};
pub(crate) use outcome::outcome;
pub(crate) use streamed::Writers;

use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::frames;
use bytes::Bytes;
use futures::FutureExt as _;
use std::time::Duration;
use throttle::Verdict;
use tim_core::session::Event;
use tim_node_runtime::session::CloseReason;
use tim_node_service::tim;
use tim_wire::structs::message_kind;
use tim_wire::{ClientFrame, ClientRequest, Command, DecodeError, TimAck};

/// Handles one frame. A connection's frames are handled in order. `whole` is the frame including its first
/// byte.
pub(crate) fn handle(connection: &mut Connection, frame: &ClientFrame, whole: Bytes) {
    if connection.guest.is_some() {
        return guest::handle(connection, frame);
    }
    if connection.live.is_none() {
        return before_login(connection, frame);
    }
    connection.seen(&[]);
    if streamed::try_append(connection, frame) {
        return;
    }
    let Some(mut turn) = throttle::tenant_turn(connection, frame) else {
        return in_turn(connection, frame, whole, 0);
    };
    let frame = frame.clone();
    let frame_bytes = whole.len();
    let begin = move |connection: &mut Connection, grant| {
        if let (Some(turns), Some(grant)) = (connection.turns(), grant) {
            turns.granted(grant);
        }
        in_turn(connection, &frame, whole, 0);
    };
    if let Ok(grant) = turn.try_recv() {
        return begin(connection, Some(grant));
    }
    connection.wait(turn.map(Result::ok), begin);
    // Counted like a query, so that it takes no memory from the messages of other tenants.
    connection.note_waiting(frame_bytes, true);
}

/// Applies the rate limits to a frame that has waited `waited_ms`, and then handles, delays or rejects it.
fn in_turn(connection: &mut Connection, frame: &ClientFrame, whole: Bytes, waited_ms: u64) {
    let is_question = throttle::is_question(frame);
    let frame_bytes = whole.len();
    match throttle::judge(connection, frame, &whole, waited_ms) {
        Verdict::Passes => {}
        Verdict::Refused => return,
        Verdict::Waits(wait_ms) => {
            let frame = frame.clone();
            connection.wait(
                tokio::time::sleep(Duration::from_millis(wait_ms)),
                move |connection, ()| {
                    in_turn(connection, &frame, whole, waited_ms + wait_ms);
                },
            );
            return connection.note_waiting(frame_bytes, is_question);
        }
    }
    if is_question && frame.number != tim_wire::extension::COMMAND {
        // `Refusal::answer` counts its failure.
        connection.edge.runtime.metrics.requests.count(false);
        let frame = frame.clone();
        connection.after_background(move |connection| take(connection, &frame, whole));
    } else {
        take(connection, frame, whole);
    }
    connection.note_waiting(frame_bytes, is_question);
}

/// Runs or starts a frame's command.
fn take(connection: &mut Connection, frame: &ClientFrame, whole: Bytes) {
    match frame.command() {
        Some(Command::BigBinaryStream) => return big_data::begin(connection, whole),
        Some(command) if command.is_big_data() => {
            return after_outcomes(connection, |connection| big_data::begin(connection, whole));
        }
        _ => {}
    }
    // These are dispatched without decoding the payload.
    match frame.command() {
        Some(Command::Auth) => return logged_in_already(connection),
        None if frame.number == tim_wire::extension::COMMAND => return extension::begin(connection, frame),
        Some(Command::Register | Command::Token) => {
            return Refusal::not_supported(frame.number).answer(connection, frame.tim_type());
        }
        _ => {}
    }
    match frame.request() {
        Ok(request) => {
            learn(connection, frame, &request);
            if !sees_what_was_done(&request) {
                return after_login(connection, frame, request);
            }
            let frame = frame.clone();
            after_outcomes(connection, move |connection| {
                after_login(connection, &frame, request)
            });
        }
        Err(error) => undecodable(connection, frame, &error),
    }
}

fn undecodable(connection: &mut Connection, frame: &ClientFrame, error: &DecodeError) {
    let refusal = Refusal::field(error.wire_code(), format!("cannot decode the payload: {error}"));
    refusal
        .of_message(frame_id::of(frame))
        .answer(connection, frame.tim_type());
}

/// Returns whether the request's result or permission may depend on the client's preceding messages. Stored
/// messages are ordered by their lanes anyway.
fn sees_what_was_done(request: &ClientRequest) -> bool {
    match request {
        ClientRequest::Message { message, .. } => {
            tim::is_relayed(message)
                || (message.ms_type == message_kind::DIRECT && message.room_tid.is_some())
        }
        ClientRequest::Confirm { .. }
        | ClientRequest::Ping
        | ClientRequest::OfflineMessages
        | ClientRequest::Stream(_) => false,
        _ => true,
    }
}

/// Longest wait of a request for the messages before it. A failed database holds its messages back, which
/// must not block other requests.
const OUTCOMES_LIMIT: Duration = Duration::from_secs(2);

/// Calls `go_on` once all of the client's earlier messages have outcomes. Later frames wait too.
fn after_outcomes(connection: &mut Connection, go_on: impl FnOnce(&mut Connection) + Send + 'static) {
    let settled = connection
        .live
        .as_mut()
        .and_then(|live| live.pending.until_settled());
    let Some(settled) = settled else {
        return go_on(connection);
    };
    connection.wait(tokio::time::timeout(OUTCOMES_LIMIT, settled), |connection, _| {
        go_on(connection)
    });
}

fn logged_in_already(connection: &mut Connection) {
    if let Some(live) = &connection.live {
        let ack = frames::ack(&TimAck::success(Command::Auth), live.encoding);
        connection.out.push(ack);
    }
}

/// Infers the client's frame size limit from its own requests. Messages are skipped, because they are
/// frequent and never get long responses.
fn learn(connection: &mut Connection, frame: &ClientFrame, request: &ClientRequest) {
    use ClientRequest::{Business, Nodes, PullMessages, VirtualRoom};
    if let (Business(_) | Nodes(_) | PullMessages(_) | VirtualRoom(_), Some(live)) =
        (request, &mut connection.live)
    {
        live.learn(&connection.edge, frame);
    }
}

/// Handles a message or subscription that an administrator sends as this session. The session's rate limits
/// and permissions apply, but the frame is not client activity, so it confirms nothing.
pub(crate) fn send_as(connection: &mut Connection, frame: &ClientFrame, whole: &Bytes) {
    let passes = |connection: &mut Connection| {
        // Never delayed, because the client's own frames must not wait for an administrator's.
        matches!(
            throttle::judge(connection, frame, whole, u64::MAX / 2),
            Verdict::Passes
        )
    };
    if connection.live.is_none() || !passes(connection) {
        return;
    }
    match frame.request() {
        Ok(request @ (ClientRequest::Message { .. } | ClientRequest::VirtualRoom(_))) => {
            after_login(connection, frame, request);
        }
        Ok(_) => Refusal::not_supported(frame.number).answer(connection, frame.tim_type()),
        Err(error) => undecodable(connection, frame, &error),
    }
}

/// Before login a client may log in, turn to mailboxes, or ping, which is not answered. Anything else ends
/// the connection, as in upstream tim.
fn before_login(connection: &mut Connection, frame: &ClientFrame) {
    match frame.command() {
        _ if connection.mailboxes.is_some() => mailbox::handle(connection, frame),
        None if frame.number == tim_wire::extension::COMMAND => mailbox::begin(connection, frame),
        Some(Command::Auth) => login::begin(connection, frame),
        Some(Command::Ping) => {}
        _ => connection.out.close(CloseReason::Unauthenticated),
    }
}

fn after_login(connection: &mut Connection, frame: &ClientFrame, request: ClientRequest) {
    let Some((live, mut batch)) = connection.session() else {
        return;
    };
    match request {
        ClientRequest::Confirm { sync_id } => live.seen(&mut batch, &[sync_id.cast_unsigned()]),
        ClientRequest::Ping => {
            live.last_ping = batch.now.moment;
            batch.out.push(frames::ping());
        }
        ClientRequest::OfflineMessages => live.handle(&mut batch, Event::OfflineRequested),
        ClientRequest::BroadcastPresence(presence) => {
            presence::begin(connection, Command::BroadcastPresence, presence);
        }
        ClientRequest::Presence(presence) => presence::begin(connection, Command::Presence, presence),
        ClientRequest::Nodes(nodes) => profiles::begin(connection, nodes),
        ClientRequest::PullMessages(request) => history::begin(connection, &request),
        ClientRequest::Business(request) => business::begin(connection, request),
        ClientRequest::VirtualRoom(request) => virtual_room::begin(connection, &request),
        ClientRequest::Stream(stream) => stream::push_struct(connection, stream),
        ClientRequest::Message { command, message } => message::begin(connection, command, message),
        _ => Refusal::not_supported(frame.number).answer(connection, frame.tim_type()),
    }
}
