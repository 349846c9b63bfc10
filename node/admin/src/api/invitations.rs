//! Invitations to rooms, and invitation links.

use super::OrProblem;
use super::blocks::Page;
use super::body::{Body, Params, Path};
use super::idempotency::{IdempotencyKey, Replayable};
use super::identifiers::RoomIdentifier;
use super::rooms::{Accounts, accounts};
use crate::access::{AccountRef, Actor, Caller, Concerned, Operate, Read, RoomRef};
use crate::operations::rooms;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use futures::future::join;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_node_service::{Principal, RoomList};
use utoipa::ToSchema;

/// A new invitation link.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewLink {
    /// How long the link is valid, in seconds. At most 30 days.
    seconds: i64,
    /// Account to act as: the founder (default) or a manager. The link is valid only while that account leads
    /// the room.
    by: Option<AccountRef>,
}

/// An invitation link.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Link {
    /// Admits any account that presents it.
    token: String,
    /// Expiry, in Unix milliseconds.
    expires_unix_millis: i64,
}

/// The link to join with.
#[derive(Deserialize, ToSchema)]
pub(super) struct LinkToken {
    /// The link's token.
    token: String,
}

/// The room that a link leads to.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct JoinedRoom {
    /// Room ID.
    room: RoomIdentifier,
}

/// Lists the accounts that have an open invitation to a room.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/invitations", tag = "rooms",
    operation_id = "listRoomInvitations", params(("room" = RoomRef, Path, description = "Room ID."), Page),
    responses((status = 200, description = "A page of accounts.", body = Accounts), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Path(room): Path<RoomRef>,
    Params(page): Params<Page>,
) -> Result<Json<Accounts>, Problem> {
    accounts(&caller, "list_room_invitations", &room, RoomList::Invited, page).await
}

/// Accepts an account's invitation to a room.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/invitations/{room}", tag = "rooms",
    operation_id = "acceptInvitation", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 204, description = "The account is a member."), OrProblem))]
pub(super) async fn accept(
    Actor {
        caller,
        principal: actor,
    }: Actor<Operate>,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&actor.account).room(room.as_str());
    let work = async move { Ok(service.accept_invitation(&actor, &room).await?) };
    caller.change("accept_invitation", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Declines an account's invitation to a room.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/invitations/{room}", tag = "rooms",
    operation_id = "declineInvitation", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 204, description = "The invitation was declined."), OrProblem))]
pub(super) async fn decline(
    Actor {
        caller,
        principal: actor,
    }: Actor<Operate>,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&actor.account).room(room.as_str());
    let work = async move { Ok(service.decline_invitation(&actor, &room).await?) };
    caller.change("decline_invitation", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Creates an invitation link.
///
/// A private room needs the `admin` role.
#[utoipa::path(post, path = "/api/v1/rooms/{room}/links", tag = "rooms",
    operation_id = "createLink", params(("room" = RoomRef, Path, description = "Room ID."), IdempotencyKey),
    request_body = NewLink, responses((status = 201, description = "The link.", body = Link), OrProblem))]
pub(super) async fn create_link(
    caller: Caller<Operate>,
    Path(room): Path<RoomRef>,
    Replayable(replay, given): Replayable<NewLink>,
) -> Result<(StatusCode, Json<Link>), Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let by = caller.optional_account("by", given.by.as_ref()).await?;
    let (actor, found) = join(rooms::acting(&service, &room, by), rooms::find(&service, &room)).await;
    let actor = actor?;
    let is_private = found?.private;
    caller.require_admin_if(is_private, "create a link to a private room")?;
    let concerned = Concerned::from(&actor.account).room(room.as_str());
    let work = async move {
        let (token, expires_unix_millis) = service.create_link(&actor, &room, given.seconds).await?;
        Ok(Link {
            token,
            expires_unix_millis,
        })
    };
    let work = replay.once(&caller.service, work);
    let link = caller.change("create_link", concerned, work).await?;
    Ok((StatusCode::CREATED, Json(link)))
}

/// Invalidates all links to a room.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/links", tag = "rooms",
    operation_id = "revokeLinks", params(("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 204, description = "The links were revoked."), OrProblem))]
pub(super) async fn revoke_links(
    caller: Caller<Operate>,
    Path(room): Path<RoomRef>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&room);
    let work = async move { Ok(service.revoke_links(&Principal::system(), &room).await?) };
    caller.change("revoke_links", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Adds an account to the room of a link.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/links", tag = "rooms",
    operation_id = "joinByLink", params(("account" = AccountRef, Path, description = "Account ID.")),
    request_body = LinkToken, responses((status = 200, description = "The account is a member.", body = JoinedRoom), OrProblem))]
pub(super) async fn join_by_link(
    caller: Caller<Operate>,
    Path(account): Path<AccountRef>,
    Body(given): Body<LinkToken>,
) -> Result<Json<JoinedRoom>, Problem> {
    let service = Arc::clone(&caller.service);
    let account = caller.account("account", &account).await?;
    let actor = caller.confine(Principal::administered(account, None));
    let concerned = Concerned::from(&actor.account);
    let work = async move { Ok(service.join_by_link(&actor, &given.token).await?.to_string()) };
    let joined = caller.make("join_by_link", concerned, work, |concerned, room: &String| {
        concerned.room(room)
    });
    Ok(Json(JoinedRoom {
        room: joined.await?.into(),
    }))
}
