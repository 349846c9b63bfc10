//! The requests of command 98 that concern an attended room, from a session or a guest.

use super::extension::Call;
use crate::connection::{Connection, background};
use crate::refusal::Refusal;
use std::sync::Arc;
use tim_catalogue::protocol::NOT_ATTENDING;
use tim_core::id::AccountId;
use tim_node_service::Error;
use tim_node_service::messenger::Attendee;
use tim_node_service::policy::{AudienceOp, Policy, Route};
use tim_store::Priority;
use tim_wire::ErrorCode;
use tim_wire::extension::login::EXTENSIONS;
use tim_wire::extension::{TimRequest, TimResponse, op};

/// Returns whether [`begin`] can answer an operation. These are all that a guest may send.
pub(super) fn is_for_watchers(policy: Policy) -> bool {
    matches!(policy.route, Route::Audience(_)) || matches!(policy.name, op::HISTORY | op::PINS)
}

/// Returns whether a session's request is for [`begin`]. A member reads in the ordinary way.
pub(super) fn takes(connection: &Connection, policy: Policy, request: &TimRequest) -> bool {
    let room = request.room.as_deref().filter(|_| request.peer.is_none());
    let is_watched = room.is_some_and(|room| connection.watched_room(room).is_some());
    matches!(policy.route, Route::Audience(_)) || (is_watched && is_for_watchers(policy))
}

pub(super) fn begin(connection: &mut Connection, call: Call, request: TimRequest, frame_bytes: usize) {
    match call.policy.route {
        Route::Audience(AudienceOp::Attend) => {
            connection.after_background(move |connection| attend(connection, call, request));
        }
        Route::Audience(AudienceOp::Stop) => connection.after_background(move |connection| {
            let result = named_room(&request).map(|room| {
                connection.stop_attending(room);
                TimResponse::default()
            });
            respond(connection, call, result);
        }),
        _ => read(connection, call, request, frame_bytes),
    }
}

fn attend(connection: &mut Connection, call: Call, request: TimRequest) {
    let (session, attendee) = match (&connection.live, &connection.guest) {
        (Some(live), _) if !live.extensions => {
            let detail = format!("request.op: attend requires a login with {EXTENSIONS} = 1 in extend");
            return respond(connection, call, Err(Error::Invalid(detail)));
        }
        (Some(live), _) => (
            live.id,
            Attendee::Account(live.account.clone(), live.tenant.clone()),
        ),
        (None, Some(guest)) => (guest.id, Attendee::Guest(Arc::clone(&guest.claims))),
        (None, None) => return,
    };
    let service = Arc::clone(&connection.edge.service);
    let work = async move { service.attend(session, attendee, &request).await };
    let work = Priority::Interactive.scope_for(&turn_of(connection), connection.edge.watch(op::ATTEND, work));
    connection.wait(work, |connection, result| respond(connection, call, result));
}

fn read(connection: &mut Connection, call: Call, request: TimRequest, frame_bytes: usize) {
    let found =
        named_room(&request).and_then(|room| connection.attended_room(room).ok_or_else(not_attending));
    let room = match found {
        Ok(room) => Arc::clone(room),
        Err(error) => return call.respond_in_order(connection, Err(error.into())),
    };
    let id = room.id.clone();
    let service = Arc::clone(&connection.edge.service);
    let work = async move { service.read_as_watcher(&room, &request).await };
    let work = connection.edge.watch(call.policy.name, work);
    let work = Priority::Interactive.scope_for(&turn_of(connection), work);
    connection.in_background(
        (frame_bytes, background::Kind::Interactive),
        work,
        move |connection, result| {
            // A client can delay the read until after its ban, by not reading earlier responses.
            let is_attending = connection.attended_room(id.as_str()).is_some();
            respond(
                connection,
                call,
                if is_attending {
                    result
                } else {
                    Err(not_attending())
                },
            );
        },
    );
}

/// Returns the account in whose turn a request gets a database connection. All guests share one turn.
fn turn_of(connection: &Connection) -> AccountId {
    let live = connection.live.as_ref();
    live.map_or_else(AccountId::vacant, |live| live.account.clone())
}

fn named_room(request: &TimRequest) -> Result<&str, Error> {
    let missing = || Error::Invalid("request.room: missing; this op requires it".to_owned());
    request.room.as_deref().ok_or_else(missing)
}

fn not_attending() -> Error {
    let detail = "the session does not attend this room: send attend first";
    Error::refused(ErrorCode::PermissionDenied, &NOT_ATTENDING, detail)
}

fn respond(connection: &mut Connection, call: Call, result: Result<TimResponse, Error>) {
    let id = call.id;
    let result = result.map(|response| TimResponse { id, ..response });
    call.respond(connection, result.map_err(Refusal::from));
}
