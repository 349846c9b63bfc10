//! Pinned messages.

use super::OrProblem;
use super::body::Path;
use crate::access::{AccountRef, Caller, Concerned, Operate, Read, RoomRef};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::Serialize;
use std::sync::Arc;
use tim_core::conversation::PinChange;
use tim_node_service::Principal;
use tim_node_service::messenger::Chat;
use utoipa::ToSchema;

/// The pinned messages of a conversation.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Pins {
    /// The `number` of each message, highest first.
    numbers: Vec<u64>,
}

/// Lists the pinned messages between two accounts.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/pins/{peer}", tag = "messages",
    operation_id = "listPins", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account.")),
    responses((status = 200, description = "The pinned messages.", body = Pins), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Path((account, peer)): Path<(AccountRef, AccountRef)>,
) -> Result<Json<Pins>, Problem> {
    read(&caller, between(&caller, &account, &peer).await?).await
}

/// Pins a message for both accounts. A conversation has at most 10 pins.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/pins/{peer}/{number}", tag = "messages",
    operation_id = "pinMessage", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is pinned."), OrProblem))]
pub(super) async fn pin(
    caller: Caller<Operate>,
    Path((account, peer, number)): Path<(AccountRef, AccountRef, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, between(&caller, &account, &peer).await?, &number, true).await
}

/// Unpins a message between two accounts.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/pins/{peer}/{number}", tag = "messages",
    operation_id = "unpinMessage", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is not pinned."), OrProblem))]
pub(super) async fn unpin(
    caller: Caller<Operate>,
    Path((account, peer, number)): Path<(AccountRef, AccountRef, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, between(&caller, &account, &peer).await?, &number, false).await
}

/// Lists the pinned messages of a room.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/pins", tag = "messages",
    operation_id = "listRoomPins", params(("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 200, description = "The pinned messages.", body = Pins), OrProblem))]
pub(super) async fn list_in_room(
    caller: Caller<Read>,
    Path(room): Path<RoomRef>,
) -> Result<Json<Pins>, Problem> {
    read(&caller, in_room(&caller, &room).await?).await
}

/// Pins a message in a room. A room has at most 10 pins.
#[utoipa::path(put, path = "/api/v1/rooms/{room}/pins/{number}", tag = "messages",
    operation_id = "pinRoomMessage", params(("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is pinned."), OrProblem))]
pub(super) async fn pin_in_room(
    caller: Caller<Operate>,
    Path((room, number)): Path<(RoomRef, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, in_room(&caller, &room).await?, &number, true).await
}

/// Unpins a message in a room.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/pins/{number}", tag = "messages",
    operation_id = "unpinRoomMessage", params(("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message is not pinned."), OrProblem))]
pub(super) async fn unpin_in_room(
    caller: Caller<Operate>,
    Path((room, number)): Path<(RoomRef, String)>,
) -> Result<StatusCode, Problem> {
    change(&caller, in_room(&caller, &room).await?, &number, false).await
}

async fn between<N>(
    caller: &Caller<N>,
    account: &AccountRef,
    peer: &AccountRef,
) -> Result<(Principal, Chat), Problem> {
    let (account, peer) = caller.account_and_peer(account, peer).await?;
    Ok((Principal::administered(account, None), Chat::Peer(peer)))
}

async fn in_room<N>(caller: &Caller<N>, room: &RoomRef) -> Result<(Principal, Chat), Problem> {
    let room = caller.room("room", room).await?;
    Ok((Principal::system(), Chat::Room(room)))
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
