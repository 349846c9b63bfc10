//! An account's friends, blocked accounts and rooms. Changes are made on behalf of the account, with the
//! usual notices to the other side.

use super::OrProblem;
use super::blocks::Page;
use super::body::{Params, Path};
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use super::rooms::{in_room, page_of};
use crate::access::{AccountRef, Actor, ActorWithPeer, Caller, Concerned, Operate, Read, RoomRef};
use crate::operations::rooms::{self, About, List};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::conversation::{Operation, RoomOperation};
use utoipa::{IntoParams, ToSchema};

/// The text that accompanies a request.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct Words {
    /// Text to include in the notification, at most 1 KiB. It needs the `admin` role.
    text: Option<String>,
}

/// A page of accounts.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Roster {
    /// The IDs on this page.
    accounts: Vec<AccountIdentifier>,
    /// Cursor for the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// A page of rooms.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Rooms {
    /// The IDs on this page.
    rooms: Vec<RoomIdentifier>,
    /// Cursor for the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

async fn listed<Identifier: From<String>>(
    caller: &Caller<Read>,
    operation: &'static str,
    account: &AccountRef,
    (which, page): (List, Page),
) -> Result<(Vec<Identifier>, Option<String>), Problem> {
    let account = caller.account("account", account).await?;
    let work = async {
        let mut listed = rooms::list(&caller.service, &account, which.clone()).await?;
        if caller.tenant().is_none() {
            let suspended = rooms::suspended(&caller.service, &account, &which).await?;
            if !suspended.is_empty() {
                listed.extend(suspended);
                listed.sort_unstable();
            }
        }
        Ok(listed)
    };
    let (ids, next) = page_of(caller.read(operation, work).await?, page)?;
    Ok((ids.into_iter().map(Identifier::from).collect(), next))
}

/// Lists an account's friends.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/roster", tag = "rosters",
    operation_id = "listRoster", params(("account" = AccountRef, Path, description = "Account ID."), Page),
    responses((status = 200, description = "A page of friends.", body = Roster), OrProblem))]
pub(super) async fn friends(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
    Params(page): Params<Page>,
) -> Result<Json<Roster>, Problem> {
    let (accounts, next) = listed(&caller, "list_roster", &account, (List::Friends, page)).await?;
    Ok(Json(Roster { accounts, next }))
}

/// Lists the accounts that an account has blocked.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/blocked-accounts", tag = "rosters",
    operation_id = "listBlockedAccounts", params(("account" = AccountRef, Path, description = "Account ID."), Page),
    responses((status = 200, description = "A page of accounts.", body = Roster), OrProblem))]
pub(super) async fn blocked(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
    Params(page): Params<Page>,
) -> Result<Json<Roster>, Problem> {
    let what = (List::BlockedAccounts, page);
    let (accounts, next) = listed(&caller, "list_blocked_accounts", &account, what).await?;
    Ok(Json(Roster { accounts, next }))
}

/// Lists the rooms that an account belongs to.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/rooms", tag = "rosters",
    operation_id = "listRoomsOfAccount", params(("account" = AccountRef, Path, description = "Account ID."), Page),
    responses((status = 200, description = "A page of rooms.", body = Rooms), OrProblem))]
pub(super) async fn rooms_of(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
    Params(page): Params<Page>,
) -> Result<Json<Rooms>, Problem> {
    let (rooms, next) = listed(&caller, "list_rooms", &account, (List::Rooms, page)).await?;
    Ok(Json(Rooms { rooms, next }))
}

/// Lists the rooms that an account has blocked.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/blocked-rooms", tag = "rosters",
    operation_id = "listBlockedRooms", params(("account" = AccountRef, Path, description = "Account ID."), Page),
    responses((status = 200, description = "A page of rooms.", body = Rooms), OrProblem))]
pub(super) async fn blocked_rooms(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
    Params(page): Params<Page>,
) -> Result<Json<Rooms>, Problem> {
    let what = (List::BlockedRooms, page);
    let (rooms, next) = listed(&caller, "list_blocked_rooms", &account, what).await?;
    Ok(Json(Rooms { rooms, next }))
}

async fn with_peer(
    ActorWithPeer { actor, peer }: ActorWithPeer<Operate>,
    (operation, action): (&'static str, Operation),
    text: Option<String>,
) -> Result<StatusCode, Problem> {
    let Actor { caller, principal } = actor;
    caller.check_notice_text(text.as_deref())?;
    let concerned = Concerned::from(&principal.account).account(peer.as_str());
    let work = rooms::roster(
        Arc::clone(&caller.service),
        principal,
        action,
        (peer.to_string(), text),
    );
    caller.change(operation, concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Sends or accepts a friend request.
///
/// A bot can only accept one.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/roster/{peer}", tag = "rosters",
    operation_id = "addToRoster", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), Words),
    responses((status = 204, description = "The friend request was sent or accepted."), OrProblem))]
pub(super) async fn add(
    both: ActorWithPeer<Operate>,
    Params(words): Params<Words>,
) -> Result<StatusCode, Problem> {
    let what = ("add_to_roster", Operation::AddFriend);
    with_peer(both, what, words.text).await
}

/// Removes a friendship from both rosters.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/roster/{peer}", tag = "rosters",
    operation_id = "removeFromRoster", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account.")),
    responses((status = 204, description = "The accounts are no longer friends."), OrProblem))]
pub(super) async fn remove(both: ActorWithPeer<Operate>) -> Result<StatusCode, Problem> {
    let what = ("remove_from_roster", Operation::RemoveFriend);
    with_peer(both, what, None).await
}

/// Blocks another account on behalf of an account, and removes any friendship between them.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/blocked-accounts/{peer}", tag = "rosters",
    operation_id = "blockPeer", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account.")),
    responses((status = 204, description = "The other account is blocked."), OrProblem))]
pub(super) async fn block(both: ActorWithPeer<Operate>) -> Result<StatusCode, Problem> {
    let what = ("block_for_account", Operation::BlockAccount);
    with_peer(both, what, None).await
}

/// Unblocks another account on behalf of an account.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/blocked-accounts/{peer}", tag = "rosters",
    operation_id = "unblockPeer", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account.")),
    responses((status = 204, description = "The other account is not blocked."), OrProblem))]
pub(super) async fn unblock(both: ActorWithPeer<Operate>) -> Result<StatusCode, Problem> {
    // Removing a friend also lifts the block.
    let what = ("unblock_for_account", Operation::RemoveFriend);
    with_peer(both, what, None).await
}

async fn with_room(
    Actor {
        caller,
        principal: actor,
    }: Actor<Operate>,
    what: (&'static str, RoomOperation),
    room: &RoomRef,
    text: Option<String>,
) -> Result<StatusCode, Problem> {
    let room = caller.room("room", room).await?;
    let about = About {
        room: room.to_string(),
        other: None,
        text,
    };
    in_room(&caller, what, actor, about).await
}

/// Joins an open room, or requests to join a private one, on behalf of an account. Also removes the account's
/// block on the room.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/rooms/{room}", tag = "rosters",
    operation_id = "joinRoom", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID."), Words),
    responses((status = 204, description = "The account joined the room or requested to join."), OrProblem))]
pub(super) async fn join(
    actor: Actor<Operate>,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
    Params(words): Params<Words>,
) -> Result<StatusCode, Problem> {
    with_room(actor, ("join_room", RoomOperation::Join), &room, words.text).await
}

/// Leaves a room on behalf of an account.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/rooms/{room}", tag = "rosters",
    operation_id = "leaveRoom", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 204, description = "The account has left."), OrProblem))]
pub(super) async fn leave(
    actor: Actor<Operate>,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
) -> Result<StatusCode, Problem> {
    with_room(actor, ("leave_room", RoomOperation::Leave), &room, None).await
}

/// Leaves and blocks a room on behalf of an account. The account cannot be added again until it joins by
/// itself.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/blocked-rooms/{room}", tag = "rosters",
    operation_id = "blockRoom", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 204, description = "The account has left and blocked the room."), OrProblem))]
pub(super) async fn block_room(
    actor: Actor<Operate>,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
) -> Result<StatusCode, Problem> {
    with_room(actor, ("block_room", RoomOperation::Block), &room, None).await
}
