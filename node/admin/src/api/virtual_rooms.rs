//! Virtual rooms of accounts.

use super::OrProblem;
use super::body::{Params, Path};
use super::idempotency::{IdempotencyKey, Replayable};
use crate::access::{AccountRef, Caller, Concerned, Operate};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// The owner of a virtual room.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct Owner {
    /// Account ID of the owner.
    owner: AccountRef,
}

/// A virtual room.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct VirtualRoom {
    /// Virtual room ID, used to subscribe and publish.
    virtual_room: String,
}

/// Creates a virtual room for an account. It expires when nothing is published to it for
/// `sessions.virtual_room_idle_seconds`.
#[utoipa::path(post, path = "/api/v1/virtual-rooms", tag = "virtual rooms",
    operation_id = "createVirtualRoom", request_body = Owner, params(IdempotencyKey),
    responses((status = 201, description = "The ID of the new room.", body = VirtualRoom), OrProblem))]
pub(super) async fn create(
    caller: Caller<Operate>,
    Replayable(replay, given): Replayable<Owner>,
) -> Result<(StatusCode, Json<VirtualRoom>), Problem> {
    let owner = caller.account("owner", &given.owner).await?;
    let work = operations::create_virtual_room(Arc::clone(&caller.service), owner.clone());
    let work = replay.once(&caller.service, work);
    let made = caller.make("create_virtual_room", &owner, work, |concerned, room| {
        concerned.room(room)
    });
    let virtual_room = made.await?;
    Ok((StatusCode::CREATED, Json(VirtualRoom { virtual_room })))
}

/// Deletes an account's virtual room. Has no effect if the room does not exist or belongs to another account.
#[utoipa::path(delete, path = "/api/v1/virtual-rooms/{room}", tag = "virtual rooms",
    operation_id = "removeVirtualRoom", params(("room" = String, Path, description = "Virtual room ID."), Owner),
    responses((status = 204, description = "The virtual room was deleted, or the account did not own it."), OrProblem))]
pub(super) async fn remove(
    caller: Caller<Operate>,
    Path(room): Path<String>,
    Params(given): Params<Owner>,
) -> Result<StatusCode, Problem> {
    let owner = caller.account("owner", &given.owner).await?;
    let room = operations::virtual_room("room", &room)?;
    let concerned = Concerned::from(&room).account(owner.as_str());
    let work = operations::remove_virtual_room(Arc::clone(&caller.service), room, owner);
    caller.change("remove_virtual_room", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}
