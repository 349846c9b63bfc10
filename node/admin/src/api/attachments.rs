//! Attachments. The content is transferred on the client port, with the paths that these calls return.

use super::OrProblem;
use super::body::{Body, Integer, Path};
use super::idempotency::{IdempotencyKey, Replayable};
use crate::access::{AccountRef, Actor, ActorWithPeer, Admin, Caller, Concerned, Read, RoomRef};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use futures::future::join;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_node_service::messenger::Chat;
use tim_node_service::{Outcome, Principal, tim};
use tim_wire::extension::TimAttachment;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::structs::{message_kind, operation};
use tim_wire::{Tid, TimMessage};
use utoipa::ToSchema;

/// The attachment limits and an account's usage. All are 0 if attachments are not configured.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct AttachmentUsage {
    /// Maximum size of one file, in bytes.
    file_bytes_max: i64,
    /// Maximum total size, in bytes.
    quota_bytes: i64,
    /// Total size of the account's files and reservations in this data centre, including copies, in bytes.
    used_bytes: i64,
    /// Present if the account is or owns an address that has attachments and another host.
    #[serde(skip_serializing_if = "Option::is_none")]
    other_host: Option<AttachmentCopies>,
}

/// How many of an address's attachments its other host has. A move to that host waits for all of them.
#[derive(Serialize, ToSchema)]
pub(super) struct AttachmentCopies {
    /// The files on this host that the other one needs.
    files: u32,
    /// How many of them it has.
    copied: u32,
    /// Why the others cannot be copied: an error code, the cause and the remedy.
    obstacle: Option<String>,
}

/// A file to upload. Set either `peer` or `room`.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct NewUpload {
    /// ID of the recipient.
    peer: Option<AccountRef>,
    /// Room ID.
    room: Option<RoomRef>,
    /// File name, 1 to 255 bytes.
    name: String,
    /// Media type. Default: `application/octet-stream`.
    media_type: Option<String>,
    /// Size in bytes.
    size: u64,
}

/// The attachment to copy. Set either `peer` or `room`, and either `toPeer` or `toRoom`.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct NewCopy {
    /// ID of the other account of the message's conversation.
    peer: Option<AccountRef>,
    /// ID of the message's room.
    room: Option<RoomRef>,
    /// The message's `number` (its `mid`).
    #[schema(value_type = u64)]
    number: Integer<u64>,
    /// ID of the copy's recipient.
    to_peer: Option<AccountRef>,
    /// ID of the room that the copy is for.
    to_room: Option<RoomRef>,
}

/// The message that carries an upload. `peer` or `room` must be the same as in the upload.
#[derive(Deserialize, ToSchema)]
pub(super) struct UploadMessage {
    /// ID of the recipient.
    peer: Option<AccountRef>,
    /// Room ID.
    room: Option<RoomRef>,
    /// Message text.
    text: Option<String>,
}

/// The stored message.
#[derive(Serialize, ToSchema)]
pub(super) struct SentUpload {
    /// The message's `number` (its `mid`).
    number: u64,
}

/// A file, and temporary access to its content.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Attachment {
    /// Attachment ID.
    id: String,
    /// File name.
    name: String,
    /// The media type that the uploader declared.
    media_type: String,
    /// Size in bytes.
    size: i64,
    /// Path on the client port of any node. It includes the credential.
    path: String,
    /// When the path expires, in Unix milliseconds.
    expires_unix_millis: i64,
}

impl From<TimAttachment> for Attachment {
    fn from(attachment: TimAttachment) -> Self {
        Self {
            id: attachment.id,
            name: attachment.name,
            media_type: attachment.media_type,
            size: attachment.size,
            path: attachment.path,
            expires_unix_millis: attachment.expires_at / 1_000_000,
        }
    }
}

/// Returns the conversation that a body names.
async fn conversation(
    caller: &Caller<Admin>,
    peer: Option<&AccountRef>,
    room: Option<&RoomRef>,
) -> Result<Chat, Problem> {
    match (peer, room) {
        (Some(peer), None) => Ok(Chat::Peer(caller.account("peer", peer).await?)),
        (None, Some(room)) => Ok(Chat::Room(caller.room("room", room).await?)),
        _ => Err(Problem::field("peer", "set either peer or room")),
    }
}

impl NewCopy {
    /// Returns the conversation that the copy is for.
    async fn target(&self, caller: &Caller<Admin>) -> Result<Chat, Problem> {
        match (&self.to_peer, &self.to_room) {
            (Some(peer), None) => Ok(Chat::Peer(caller.account("toPeer", peer).await?)),
            (None, Some(room)) => Ok(Chat::Room(caller.room("toRoom", room).await?)),
            _ => Err(Problem::field("toPeer", "set either toPeer or toRoom")),
        }
    }
}

/// Returns the attachment limits and an account's usage.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/attachments", tag = "attachments",
    operation_id = "readAttachmentUsage", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The limits and the usage.", body = AttachmentUsage), OrProblem))]
pub(super) async fn usage(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<AttachmentUsage>, Problem> {
    let account = caller.account("account", &account).await?;
    let owner = Principal::administered(account, None);
    let work = async {
        caller.service.accounts.require(&owner.account).await?;
        let copies = caller.service.addresses.file_progress(&owner.account).await?;
        Ok((caller.service.limits(&owner).await?, copies))
    };
    let (limits, copies) = caller.read("read_attachment_usage", work).await?;
    Ok(Json(AttachmentUsage {
        file_bytes_max: limits.attachment_bytes_max,
        quota_bytes: limits.attachment_quota_bytes,
        used_bytes: limits.attachment_used_bytes,
        other_host: copies.map(|(tally, obstacle)| AttachmentCopies {
            files: tally.files,
            copied: tally.copied,
            obstacle,
        }),
    }))
}

/// Begins an upload on behalf of an account.
///
/// The account's quota applies. `PUT` the content to the returned path, then send its message.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/attachments", tag = "attachments",
    operation_id = "beginUpload", params(("account" = AccountRef, Path, description = "Account ID of the sender."), IdempotencyKey),
    request_body = NewUpload, responses((status = 201, description = "The reserved attachment.", body = Attachment), OrProblem))]
pub(super) async fn begin_upload(
    actor: Actor,
    Replayable(replay, given): Replayable<NewUpload>,
) -> Result<(StatusCode, Json<Attachment>), Problem> {
    let caller = actor.caller;
    let sender = actor.principal;
    let service = Arc::clone(&caller.service);
    let chat = conversation(&caller, given.peer.as_ref(), given.room.as_ref()).await?;
    let concerned = Concerned::from(&sender.account).chat(&chat);
    let work = async move {
        service.accounts.require(&sender.account).await?;
        let media_type = given.media_type.unwrap_or_default();
        let upload = service.begin_upload(&sender, &chat, &given.name, &media_type, given.size);
        Ok(Attachment::from(upload.await?))
    };
    let work = replay.once(&caller.service, work);
    let attachment = caller.change("begin_upload", concerned, work).await?;
    Ok((StatusCode::CREATED, Json(attachment)))
}

/// Copies a message's attachment into a completed upload, to forward it.
///
/// The account must be allowed to read the message and to send to the target, and its quota applies. Send the
/// upload's message next.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/attachment-copies", tag = "attachments",
    operation_id = "copyAttachment", params(("account" = AccountRef, Path, description = "Account ID of the sender."), IdempotencyKey),
    request_body = NewCopy, responses((status = 201, description = "The completed upload.", body = Attachment), OrProblem))]
pub(super) async fn copy(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Replayable(replay, given): Replayable<NewCopy>,
) -> Result<(StatusCode, Json<Attachment>), Problem> {
    let service = Arc::clone(&caller.service);
    let account = caller.account("account", &account).await?;
    let sender = Principal::administered(account, None);
    let source = conversation(&caller, given.peer.as_ref(), given.room.as_ref());
    let (source, chat) = join(source, given.target(&caller)).await;
    let source = source?;
    let chat = chat?;
    let concerned = Concerned::from(&sender.account).chat(&chat);
    let mid = operations::message_number(&given.number.0.to_string())?;
    let work = async move {
        service.accounts.require(&sender.account).await?;
        let copy = service.copy_attachment(&sender, (&source, mid), &chat);
        Ok(Attachment::from(copy.await?))
    };
    let work = replay.once(&caller.service, work);
    let attachment = caller.change("copy_attachment", concerned, work).await?;
    Ok((StatusCode::CREATED, Json(attachment)))
}

/// Sends a completed upload as a message from its account.
///
/// Repeating the request does not duplicate the message.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/attachments/{id}/message", tag = "attachments",
    operation_id = "sendUpload", params(("account" = AccountRef, Path, description = "Account ID of the sender."), ("id" = String, Path, description = "Attachment ID.")),
    request_body = UploadMessage, responses((status = 200, description = "The message is stored.", body = SentUpload), OrProblem))]
pub(super) async fn send(
    caller: Caller<Admin>,
    Path((account, id)): Path<(AccountRef, String)>,
    Body(given): Body<UploadMessage>,
) -> Result<Json<SentUpload>, Problem> {
    let service = Arc::clone(&caller.service);
    let account = caller.account("account", &account).await?;
    let sender = Principal::administered(account, None);
    let chat = conversation(&caller, given.peer.as_ref(), given.room.as_ref()).await?;
    let concerned = Concerned::from(&sender.account).chat(&chat);
    let mut message = TimMessage {
        od_type: operation::NORMAL,
        // Derived from the random end of the attachment's ID, so that a repeated request is a retry.
        id: id.get(20..).and_then(|end| i64::from_str_radix(end, 16).ok()),
        data_string: given.text,
        extend: Some([(ATTACHMENT.to_owned(), id)].into()),
        ..TimMessage::default()
    };
    match chat {
        Chat::Peer(peer) => {
            message.ms_type = message_kind::DIRECT;
            message.to_tid = Some(Tid::of(peer.as_str()));
        }
        Chat::Room(room) => {
            message.ms_type = message_kind::ROOM;
            message.room_tid = Some(Tid::of(room.as_str()));
        }
    }
    let work = async move {
        let command = tim::message_command(&service.runtime.ids, message)?;
        match service.send_path.submit(&sender, command).await? {
            Outcome::Stored { mid, .. } => Ok(mid.0),
            Outcome::Relayed | Outcome::Unchanged => Err(Problem::field("id", "the message was not stored")),
        }
    };
    let number = caller.change("send_upload", concerned, work).await?;
    Ok(Json(SentUpload { number }))
}

/// Returns the attachment of a message between two accounts, with the path to `GET` it from.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/history/{peer}/{number}/attachment", tag = "attachments",
    operation_id = "readAttachment", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 200, description = "The attachment.", body = Attachment), OrProblem))]
pub(super) async fn of_accounts(
    ActorWithPeer { actor, peer }: ActorWithPeer,
    Path((_, _, number)): Path<(AccountRef, AccountRef, String)>,
) -> Result<Json<Attachment>, Problem> {
    let Actor { caller, principal } = actor;
    let chat = Chat::Peer(peer);
    let concerned = Concerned::from(&principal.account).chat(&chat);
    download(&caller, concerned, (principal, chat), &number).await
}

/// Returns the attachment of a message in an account's room, with the path to `GET` it from.
///
/// A bot must be able to read the message.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/rooms/{room}/history/{number}/attachment", tag = "attachments",
    operation_id = "readRoomAttachmentAsMember", params(("account" = AccountRef, Path, description = "Account ID of the member."), ("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 200, description = "The attachment.", body = Attachment), OrProblem))]
pub(super) async fn of_member(
    Actor { caller, principal }: Actor,
    Path((_, room, number)): Path<(AccountRef, RoomRef, String)>,
) -> Result<Json<Attachment>, Problem> {
    let chat = Chat::Room(caller.room("room", &room).await?);
    let concerned = Concerned::from(&principal.account).chat(&chat);
    download(&caller, concerned, (principal, chat), &number).await
}

/// Returns the attachment of a message in a room, with the path to `GET` it from.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/history/{number}/attachment", tag = "attachments",
    operation_id = "readRoomAttachment", params(("room" = RoomRef, Path, description = "Room ID."), ("number" = String, Path, description = "The message's `number` (its `mid`).")),
    responses((status = 200, description = "The attachment.", body = Attachment), OrProblem))]
pub(super) async fn of_room(
    caller: Caller<Admin>,
    Path((room, number)): Path<(RoomRef, String)>,
) -> Result<Json<Attachment>, Problem> {
    let room = caller.room("room", &room).await?;
    let viewer = Principal::administered(tim_core::id::AccountId::system(), None);
    download(
        &caller,
        Concerned::from(&room),
        (viewer, Chat::Room(room)),
        &number,
    )
    .await
}

/// Like reading history, this is recorded in the audit log.
async fn download(
    caller: &Caller<Admin>,
    concerned: Concerned,
    (viewer, chat): (Principal, Chat),
    number: &str,
) -> Result<Json<Attachment>, Problem> {
    let service = Arc::clone(&caller.service);
    let mid = operations::message_number(number)?;
    let work = async move { Ok(service.download(&viewer, &chat, mid).await?) };
    Ok(Json(
        caller.change("read_attachment", concerned, work).await?.into(),
    ))
}
