//! Moderation: deleting messages and reactions, muting members, and closing rooms.

use super::body::{Body, Path};
use super::{OrProblem, annotations};
use crate::access::{AccountRef, ActorWithPeer, Caller, Concerned, Operate, RoomRef};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::conversation::RoomConfiguration;
use tim_core::id::AccountId;
use tim_node_service::Principal;
use tim_node_service::messenger::Chat;
use tim_node_service::messenger::recent_messages::Position;
use utoipa::ToSchema;

/// How far back an erasure of recent messages can reach: 7 days.
const RECENT_SECONDS_MAX: u32 = 7 * 86_400;

/// A step of an erasure of recent messages.
#[derive(Deserialize, ToSchema)]
pub(super) struct MessageErasure {
    /// The age of the oldest message to erase at the first step, 1 to 604800 seconds.
    seconds: u32,
    /// `next` of the previous step.
    after: Option<String>,
}

/// The result of a step.
#[derive(Serialize, ToSchema)]
pub(super) struct MessageErasureStep {
    /// The number of messages that it has erased.
    erased: usize,
    /// `after` for the next step; null after the last.
    next: Option<String>,
}

/// A mute.
#[derive(Deserialize, ToSchema)]
pub(super) struct Mute {
    /// Duration in seconds, at most 100 years. It replaces an earlier mute, and 0 ends one.
    seconds: i64,
}

/// Room settings. Omitted fields stay unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RoomSettings {
    /// Whether the room rejects messages and new members. Its history stays readable.
    closed: Option<bool>,
    /// Whether members can read only the messages sent during their membership. `false` needs the `admin`
    /// role.
    history_hidden: Option<bool>,
    /// Whether only the founder and the managers can send.
    announcement: Option<bool>,
    /// `true` makes an open room private. Its members stay, and it cannot become open again. It needs the
    /// `admin` role.
    private: Option<bool>,
}

/// Deletes a message between two accounts.
///
/// Either account may be its author, but a bot deletes only its own. Devices receive a revoke from the
/// author. Its edits, reactions and attachment are deleted too.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/history/{peer}/{number}", tag = "moderation",
    operation_id = "deleteMessage", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message was deleted."), OrProblem))]
pub(super) async fn delete_message(
    ActorWithPeer { actor, peer }: ActorWithPeer<Operate>,
    Path((_, _, number)): Path<(AccountRef, AccountRef, String)>,
) -> Result<StatusCode, Problem> {
    let chat = Chat::Peer(peer);
    if !actor.principal.is_administered() {
        return annotations::revoke(actor, chat, &number).await;
    }
    // The log names only the author, because the recipient may have reported the message.
    let conversation = (actor.principal.account, chat);
    delete(&actor.caller, Concerned::default(), conversation, &number).await
}

/// Deletes a message in a room.
///
/// Members receive a revoke from its author. Its edits, reactions and attachment are deleted too.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/history/{number}", tag = "moderation",
    operation_id = "deleteRoomMessage", params(("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message was deleted."), OrProblem))]
pub(super) async fn delete_room_message(
    caller: Caller<Operate>,
    Path((room, number)): Path<(RoomRef, String)>,
) -> Result<StatusCode, Problem> {
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&room);
    let conversation = (AccountId::system(), Chat::Room(room));
    delete(&caller, concerned, conversation, &number).await
}

async fn delete(
    caller: &Caller<Operate>,
    concerned: Concerned,
    (account, chat): (AccountId, Chat),
    number: &str,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let mid = operations::message_number(number)?;
    let work = async move {
        let deleted = service.delete_message(&account, &chat, mid).await;
        deleted.map_err(Problem::of_message)
    };
    let name_author = |concerned: Concerned, author: &AccountId| concerned.account(author.as_str());
    caller
        .make("delete_message", concerned.message(mid), work, name_author)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Erases the messages that an account has recently sent to other accounts and to rooms.
///
/// Block the account first, and repeat the call until `next` is null. Devices receive a revoke for each
/// message. Open reports keep their evidence.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/message-erasure", tag = "moderation",
    operation_id = "eraseRecentMessages", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = MessageErasure,
    responses((status = 200, description = "The step is done.", body = MessageErasureStep), OrProblem))]
pub(super) async fn erase_recent(
    caller: Caller<Operate>,
    Path(account): Path<AccountRef>,
    Body(given): Body<MessageErasure>,
) -> Result<Json<MessageErasureStep>, Problem> {
    let account = caller.account("account", &account).await?;
    let seconds = given.seconds;
    if !(1..=RECENT_SECONDS_MAX).contains(&seconds) {
        return Err(Problem::field(
            "seconds",
            &format!("{seconds}; valid: 1 to {RECENT_SECONDS_MAX}"),
        ));
    }
    let from = given
        .after
        .as_deref()
        .map_or(Some(Position::start()), Position::parse);
    let from =
        from.ok_or_else(|| Problem::field("after", "must be next of an erasure that began within a day"))?;
    let service = Arc::clone(&caller.service);
    let concerned = Concerned::from(&account);
    let work = async move { Ok(service.erase_recent_messages(&account, seconds, from).await?) };
    let (erased, next) = caller.change("erase_recent_messages", concerned, work).await?;
    let next = next.as_ref().map(Position::to_string);
    Ok(Json(MessageErasureStep { erased, next }))
}

/// Removes an account's reaction to a message in a room.
///
/// Members receive an empty reaction from that account.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/history/{number}/reactions/{account}", tag = "moderation",
    operation_id = "removeReaction", params(("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`)."), ("account" = AccountRef, Path, description = "Account ID of the reaction's author.")),
    responses((status = 204, description = "The account has no reaction to the message."), OrProblem))]
pub(super) async fn remove_reaction(
    caller: Caller<Operate>,
    Path((room, number, account)): Path<(RoomRef, String, AccountRef)>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let mid = operations::message_number(&number)?;
    let author = caller.account("account", &account).await?;
    let concerned = Concerned::from(&room).account(author.as_str());
    let work = async move {
        let system = Principal::system();
        let removed = service.remove_reaction(&system, (&room, mid), &author).await;
        removed.map_err(Problem::of_message)
    };
    caller.change("remove_reaction", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Mutes a member of a room, or ends the mute.
///
/// A muted member can read and revoke, but cannot send, edit or react. The mute continues if it leaves and
/// rejoins.
#[utoipa::path(put, path = "/api/v1/rooms/{room}/muted/{account}", tag = "moderation",
    operation_id = "muteRoomMember", params(("room" = RoomRef, Path, description = "Room ID."), ("account" = AccountRef, Path, description = "Account ID.")),
    request_body = Mute, responses((status = 204, description = "The mute was set."), OrProblem))]
pub(super) async fn mute(
    caller: Caller<Operate>,
    Path((room, account)): Path<(RoomRef, AccountRef)>,
    Body(given): Body<Mute>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let member = caller.account("account", &account).await?;
    let concerned = Concerned::from(&room).account(member.as_str());
    let work = async move {
        let system = Principal::system();
        Ok(service
            .mute_member(&system, &room, &member, given.seconds)
            .await?)
    };
    caller.change("mute_room_member", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lifts an account's ban from a room. Has no effect if it is not banned.
///
/// The account does not become a member, and gets no notice. It needs feature level 8.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/banned/{account}", tag = "moderation",
    operation_id = "liftRoomBan", params(("room" = RoomRef, Path, description = "Room ID."), ("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 204, description = "The account is not banned."), OrProblem))]
pub(super) async fn lift_ban(
    caller: Caller<Operate>,
    Path((room, account)): Path<(RoomRef, AccountRef)>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let banned = caller.account("account", &account).await?;
    let concerned = Concerned::from(&room).account(banned.as_str());
    let work = async move { Ok(service.lift_room_ban(&room, &banned).await?) };
    caller.change("lift_room_ban", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Closes or reopens a room, makes it private, hides its earlier history, or lets only its leaders send.
#[utoipa::path(patch, path = "/api/v1/rooms/{room}/settings", tag = "moderation",
    operation_id = "configureRoom", params(("room" = RoomRef, Path, description = "Room ID.")),
    request_body = RoomSettings, responses((status = 204, description = "The settings were changed."), OrProblem))]
pub(super) async fn configure(
    caller: Caller<Operate>,
    Path(room): Path<RoomRef>,
    Body(given): Body<RoomSettings>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&room);
    caller.require_admin_if(given.history_hidden == Some(false), "reveal a room's history")?;
    if given.private == Some(false) {
        return Err(Problem::field(
            "private",
            "a room cannot become open; leave it out, or set it to true",
        ));
    }
    // It cannot be undone.
    caller.require_admin_if(given.private.is_some(), "make a room private")?;
    let change = RoomConfiguration {
        closed: given.closed,
        history_hidden: given.history_hidden,
        announcement: given.announcement,
        link_epoch: None,
        makes_private: given.private.is_some(),
    };
    let work = async move {
        Ok(service
            .configure_room(&Principal::system(), &room, change)
            .await?)
    };
    caller.change("configure_room", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}
