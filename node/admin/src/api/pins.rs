//! Pinned messages.

use super::OrProblem;
use super::body::Path;
use crate::access::{Caller, Concerned, Operate, Read};
use crate::operations::{self, rooms};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::Serialize;
use std::sync::Arc;
use tim_core::conversation::PinChange;
use tim_node_service::messenger::Chat;
use tim_node_service::{Principal, Service};
use utoipa::ToSchema;

/// The pinned messages of a conversation.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Pins {
    /// The `number` of each message, highest first.
    numbers: Vec<u64>,
}

/// Lists the pinned messages between two accounts.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/pins/{peer}", tag = "messages",
    operation_id = "listPins", params(("account" = String, Path, description = "Account ID."), ("peer" = String, Path, description = "ID of the other account.")),
    responses((status = 200, description = "The pinned messages.", body = Pins), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Path((account, peer)): Path<(String, String)>,
) -> Result<Json<Pins>, Problem> {
    read(&caller, between(&account, &peer)?).await
}

/// Pins a message for both accounts. A conversation has at most 10 pins.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/pins/{peer}/{number}", tag = "messages",
    operation_id = "pinMessage", params(("account" = String, Path, description = "Account ID."), ("peer" = String, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is pinned."), OrProblem))]
pub(super) async fn pin(
    caller: Caller<Operate>,
    Path((account, peer, number)): Path<(String, String, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, between(&account, &peer)?, &number, true).await
}

/// Unpins a message between two accounts.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/pins/{peer}/{number}", tag = "messages",
    operation_id = "unpinMessage", params(("account" = String, Path, description = "Account ID."), ("peer" = String, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is not pinned."), OrProblem))]
pub(super) async fn unpin(
    caller: Caller<Operate>,
    Path((account, peer, number)): Path<(String, String, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, between(&account, &peer)?, &number, false).await
}

/// Lists the pinned messages of a room.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/pins", tag = "messages",
    operation_id = "listRoomPins", params(("room" = String, Path, description = "Room ID.")),
    responses((status = 200, description = "The pinned messages.", body = Pins), OrProblem))]
pub(super) async fn list_in_room(
    caller: Caller<Read>,
    Path(room): Path<String>,
) -> Result<Json<Pins>, Problem> {
    read(&caller, in_room(&caller.service, &room)?).await
}

/// Pins a message in a room. A room has at most 10 pins.
#[utoipa::path(put, path = "/api/v1/rooms/{room}/pins/{number}", tag = "messages",
    operation_id = "pinRoomMessage", params(("room" = String, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is pinned."), OrProblem))]
pub(super) async fn pin_in_room(
    caller: Caller<Operate>,
    Path((room, number)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, in_room(&caller.service, &room)?, &number, true).await
}

/// Unpins a message in a room.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/pins/{number}", tag = "messages",
    operation_id = "unpinRoomMessage", params(("room" = String, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is not pinned."), OrProblem))]
pub(super) async fn unpin_in_room(
    caller: Caller<Operate>,
    Path((room, number)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, in_room(&caller.service, &room)?, &number, false).await
}

fn between(account: &str, peer: &str) -> Result<(Principal, Chat), Problem> {
    let actor = rooms::actor("account", account, None)?;
    Ok((actor, Chat::Peer(operations::account("peer", peer)?)))
}

fn in_room(service: &Service, room: &str) -> Result<(Principal, Chat), Problem> {
    Ok((
        Principal::system(),
        Chat::Room(rooms::room_id(service, "room", room)?),
    ))
}

async fn read(caller: &Caller<Read>, (actor, chat): (Principal, Chat)) -> Result<Json<Pins>, Problem> {
    let work = async { Ok(caller.service.pinned_mids(&actor.account, &chat).await?) };
    let mids = caller.read("list_pins", work).await?;
    let numbers = mids.into_iter().map(|mid| mid.0).collect();
    Ok(Json(Pins { numbers }))
}

async fn change(
    caller: &Caller<Operate>,
    (actor, chat): (Principal, Chat),
    number: &str,
    pinned: bool,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let mid = operations::message_number(number)?;
    let concerned = match &chat {
        Chat::Peer(peer) => Concerned::from(&actor.account).account(peer.as_str()),
        Chat::Room(room) => Concerned::from(room),
    };
    let work = async move {
        let changed = service
            .pin_message(&actor, &chat, PinChange { mid, pinned })
            .await;
        changed.map_err(Problem::of_message)
    };
    let operation = if pinned { "pin_message" } else { "unpin_message" };
    caller.change(operation, concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}
