//! Edits, reactions and revokes on behalf of an account, and edits of the backend's messages.

use super::OrProblem;
use super::body::{Body, Path};
use super::messages::bytes;
use crate::access::{AccountRef, Actor, ActorWithPeer, Admin, Caller, Concerned, Operate, RoomRef};
use crate::operations;
use crate::problem::Problem;
use axum::http::StatusCode;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_node_service::messenger::Chat;
use tim_node_service::{Principal, tim};
use tim_wire::extension::message::{EDIT, REACTION, REACTION_BYTES_MAX};
use tim_wire::structs::message_kind;
use tim_wire::structs::operation::REVOKE;
use tim_wire::{Tid, TimMessage};
use utoipa::ToSchema;

/// The new content of a message. An account's edit replaces all three fields, and the backend's edit only
/// those that it names.
#[derive(Deserialize, ToSchema)]
pub(super) struct MessageEdit {
    /// Message text.
    text: Option<String>,
    /// Binary payload, base64-encoded.
    data: Option<String>,
    /// Application-defined key-value pairs. Keys that start with `tim.` keep their original values.
    extend: Option<BTreeMap<String, String>>,
}

/// An account's reaction. It replaces the account's earlier one.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewReaction {
    /// At most 64 bytes, usually an emoji. An empty text removes the reaction.
    text: String,
}

impl MessageEdit {
    fn message(self) -> Result<TimMessage, Problem> {
        if self.text.is_none() && self.data.is_none() {
            return Err(Problem::field("text", "text or data is required"));
        }
        self.named_fields()
    }

    fn named_fields(self) -> Result<TimMessage, Problem> {
        let data = self.data.map(|data| bytes("data", &data)).transpose()?;
        Ok(TimMessage {
            od_type: EDIT,
            data_string: self.text,
            data_binary: data.map(Into::into),
            extend: self.extend,
            ..TimMessage::default()
        })
    }
}

impl NewReaction {
    fn message(self) -> Result<TimMessage, Problem> {
        if self.text.len() > REACTION_BYTES_MAX {
            let observed = format!("{} bytes; at most {REACTION_BYTES_MAX}", self.text.len());
            return Err(Problem::field("text", &observed));
        }
        Ok(TimMessage {
            od_type: REACTION,
            data_string: Some(self.text),
            ..TimMessage::default()
        })
    }
}

/// Edits a direct message on behalf of its author.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/history/{peer}/{number}", tag = "messages",
    operation_id = "editMessage", params(("account" = AccountRef, Path, description = "Account ID of the author."), ("peer" = AccountRef, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    request_body = MessageEdit, responses((status = 204, description = "The message was edited."), OrProblem))]
pub(super) async fn edit(
    ActorWithPeer { actor, peer }: ActorWithPeer,
    Path((_, _, number)): Path<(AccountRef, AccountRef, String)>,
    Body(given): Body<MessageEdit>,
) -> Result<StatusCode, Problem> {
    send(actor, (Chat::Peer(peer), &number), given.message()?).await
}

/// Edits a room message on behalf of its author, who must be allowed to send to the room.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/rooms/{room}/history/{number}", tag = "messages",
    operation_id = "editRoomMessage", params(("account" = AccountRef, Path, description = "Account ID of the author."), ("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    request_body = MessageEdit, responses((status = 204, description = "The message was edited."), OrProblem))]
pub(super) async fn edit_in_room(
    actor: Actor,
    Path((_, room, number)): Path<(AccountRef, RoomRef, String)>,
    Body(given): Body<MessageEdit>,
) -> Result<StatusCode, Problem> {
    let chat = Chat::Room(actor.caller.room("room", &room).await?);
    send(actor, (chat, &number), given.message()?).await
}

/// Edits a message that the backend has posted, also in a closed room.
///
/// Omitted fields stay unchanged, and an empty value clears one. `extend` replaces all keys. Send a message's
/// edits one after another, because concurrent edits can undo each other.
///
/// A message with `visibleTo` cannot be edited. Delete it, and post another.
#[utoipa::path(put, path = "/api/v1/rooms/{room}/history/{number}", tag = "messages",
    operation_id = "editBackendMessage", params(("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    request_body = MessageEdit, responses((status = 204, description = "The message was edited."), OrProblem))]
pub(super) async fn edit_as_backend(
    caller: Caller<Admin>,
    Path((room, number)): Path<(RoomRef, String)>,
    Body(given): Body<MessageEdit>,
) -> Result<StatusCode, Problem> {
    let chat = Chat::Room(caller.room("room", &room).await?);
    if given.text.is_none() && given.data.is_none() && given.extend.is_none() {
        return Err(Problem::field("text", "text, data or extend is required"));
    }
    let mut edit = given.named_fields()?;
    let principal = Principal::backend();
    let target = (&chat, operations::message_number(&number)?);
    let send_path = &caller.service.send_path;
    send_path.complete_backend_edit(target, &mut edit).await?;
    send(Actor { caller, principal }, (chat, &number), edit).await
}

/// Sets or removes an account's reaction to a direct message.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/history/{peer}/{number}/reaction", tag = "messages",
    operation_id = "reactToMessage", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    request_body = NewReaction, responses((status = 204, description = "The reaction was set."), OrProblem))]
pub(super) async fn react(
    ActorWithPeer { actor, peer }: ActorWithPeer,
    Path((_, _, number)): Path<(AccountRef, AccountRef, String)>,
    Body(given): Body<NewReaction>,
) -> Result<StatusCode, Problem> {
    send(actor, (Chat::Peer(peer), &number), given.message()?).await
}

/// Sets or removes a member's reaction to a room message.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/rooms/{room}/history/{number}/reaction", tag = "messages",
    operation_id = "reactToRoomMessage", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    request_body = NewReaction, responses((status = 204, description = "The reaction was set."), OrProblem))]
pub(super) async fn react_in_room(
    actor: Actor,
    Path((_, room, number)): Path<(AccountRef, RoomRef, String)>,
    Body(given): Body<NewReaction>,
) -> Result<StatusCode, Problem> {
    let chat = Chat::Room(actor.caller.room("room", &room).await?);
    send(actor, (chat, &number), given.message()?).await
}

/// Deletes a room message on behalf of its author, or of a leader of higher rank.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/rooms/{room}/history/{number}", tag = "messages",
    operation_id = "revokeRoomMessage", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 204, description = "The message was deleted."), OrProblem))]
pub(super) async fn revoke_in_room(
    actor: Actor<Operate>,
    Path((_, room, number)): Path<(AccountRef, RoomRef, String)>,
) -> Result<StatusCode, Problem> {
    let chat = Chat::Room(actor.caller.room("room", &room).await?);
    revoke(actor, chat, &number).await
}

/// Erases a message with the account's own permissions.
pub(super) async fn revoke(actor: Actor<Operate>, chat: Chat, number: &str) -> Result<StatusCode, Problem> {
    let message = TimMessage {
        od_type: REVOKE,
        ..TimMessage::default()
    };
    send(actor, (chat, number), message).await
}

/// Addresses an edit, a reaction or a revoke, and submits it.
async fn send<N>(
    Actor { caller, principal }: Actor<N>,
    (chat, number): (Chat, &str),
    mut message: TimMessage,
) -> Result<StatusCode, Problem> {
    message.mid = Some(operations::message_number(number)?.0.cast_signed());
    let concerned = Concerned::from(&principal.account);
    let concerned = match &chat {
        Chat::Peer(peer) => {
            message.ms_type = message_kind::DIRECT;
            message.to_tid = Some(Tid::of(peer.as_str()));
            concerned.account(peer.as_str())
        }
        Chat::Room(room) => {
            message.ms_type = message_kind::ROOM;
            message.room_tid = Some(Tid::of(room.as_str()));
            concerned.room(room.as_str())
        }
    };
    let operation = match message.od_type {
        EDIT => "edit_message",
        REVOKE => "delete_message",
        _ => "react_to_message",
    };
    let service = Arc::clone(&caller.service);
    let command = tim::message_command(&service.runtime.ids, message)?;
    let work = async move {
        service
            .send_path
            .submit(&principal, command)
            .await
            .map_err(Problem::of_message)
    };
    caller.change(operation, concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}
