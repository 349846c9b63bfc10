//! The backend's own messages in rooms.

use super::OrProblem;
use super::body::{Integer, Path};
use super::idempotency::{Effect, IdempotencyKey, Replayable, key_reused};
use super::messages::bytes;
use super::send::{References, SentMessage, required_id, response};
use crate::access::{AccountRef, Admin, Caller, Concerned, RoomRef};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_node_service::messenger::Chat;
use tim_node_service::{Posting, Principal};
use tim_wire::TimMessage;
use utoipa::ToSchema;

/// A message of the backend. Set `text`, `data` or both.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(examples(json!({"id": 1, "from": "name:support", "text": "Refund issued."})))]
pub(super) struct BackendMessage {
    /// Non-zero idempotency key, and the `id` that clients see. It must be unique among the backend's
    /// messages in the room. A decimal string is accepted too. It is required unless the header
    /// `Idempotency-Key` is set.
    #[schema(value_type = Option<i64>)]
    id: Option<Integer<i64>>,
    /// ID of an account to display as the author. It need not be a member.
    from: Option<AccountRef>,
    /// Message text.
    text: Option<String>,
    /// Binary payload, base64-encoded.
    data: Option<String>,
    /// Application-defined payload type.
    data_type: Option<i16>,
    /// Application-defined key-value pairs. Keys that start with `tim.` are reserved.
    extend: Option<BTreeMap<String, String>>,
    /// The `number` of the message that this one replies to. A decimal string is accepted too.
    #[schema(value_type = Option<u64>)]
    reply_to: Option<Integer<u64>>,
    /// IDs of the mentioned accounts, or `["*"]` for all members. It cannot be combined with `silent` or
    /// `visibleTo`.
    mentions: Option<Vec<AccountRef>>,
    /// Keeps the message out of unread counts and push notifications. Default: false.
    silent: Option<bool>,
    /// A list with the ID of the one member who can read the message. Default: all members can.
    visible_to: Option<Vec<AccountRef>>,
}

impl BackendMessage {
    fn only_reader(&self) -> Result<Option<&AccountRef>, Problem> {
        match self.visible_to.as_deref() {
            None => Ok(None),
            Some([member]) => Ok(Some(member)),
            // An empty list must not come to mean all members.
            Some(_) => Err(Problem::field(
                "visibleTo",
                "must name exactly one member; post one message for each",
            )),
        }
    }

    /// `mentions` has IDs in place of names.
    fn content(self, id_of_key: Option<i64>, mentions: Vec<String>) -> Result<TimMessage, Problem> {
        let id = required_id(self.id.map(|id| id.0).or(id_of_key))?;
        if self.text.is_none() && self.data.is_none() {
            return Err(Problem::field("text", "text or data is required"));
        }
        let references = References {
            reply_to: self.reply_to,
            mentions,
            attachment: None,
        };
        let data = self.data.map(|data| bytes("data", &data)).transpose()?;
        Ok(TimMessage {
            id: Some(id),
            data_string: self.text,
            data_binary: data.map(Into::into),
            udtype: self.data_type,
            extend: references.added_to(self.extend.unwrap_or_default())?,
            ..TimMessage::default()
        })
    }
}

/// Posts a message to a room as the backend.
///
/// It passes closing, announcement mode, slow mode and blocks, and moves no read position. Only the admin API
/// edits or deletes it. The first request with an `id` wins, and a later one returns the stored message with
/// status 200.
#[utoipa::path(post, path = "/api/v1/rooms/{room}/messages", tag = "messages",
    operation_id = "postBackendMessage", params(("room" = RoomRef, Path, description = "Room ID."), IdempotencyKey),
    request_body = BackendMessage, responses((status = 201, description = "The message was stored.", body = SentMessage),
        (status = 200, description = "An earlier request has stored a message with this `id`.", body = SentMessage), OrProblem))]
pub(super) async fn post(
    caller: Caller<Admin>,
    Path(room): Path<RoomRef>,
    Replayable(replay, given): Replayable<BackendMessage>,
) -> Result<(StatusCode, Json<SentMessage>), Problem> {
    let replay = replay.unless(given.id.is_some());
    let posting = Posting {
        room: caller.room("room", &room).await?,
        from: caller.optional_account("from", given.from.as_ref()).await?,
        is_silent: given.silent == Some(true),
        visible_to: caller.optional_account("visibleTo", given.only_reader()?).await?,
    };
    let mentions = given.mentions.as_deref().unwrap_or_default();
    let mentions = caller.mentions("mentions", mentions).await?;
    let mut message = given.content(replay.message_id(), mentions)?;
    let mut concerned = Concerned::from(&posting.room);
    for account in posting.from.iter().chain(&posting.visible_to) {
        concerned = concerned.account(account.as_str());
    }
    concerned.message_id = message.id;
    let service = Arc::clone(&caller.service);
    let work = replay.derive(&caller.service, move |used| async move {
        if let Some(used) = &used {
            message.id = Some(used.message_id());
        }
        let send_path = &service.send_path;
        let sent = send_path.post_as_backend(&posting, message.clone()).await?;
        if used.is_some() && sent.is_repeat && sent.differs_from(&message) {
            // An edited message no longer shows what its request was, and counts as equal.
            let chat = Chat::Room(posting.room);
            if !send_path.is_edited(&Principal::backend(), &chat, &sent).await? {
                return Err(key_reused("text, data or extend"));
            }
        }
        let effect = Effect::verbatim(sent.is_repeat);
        Ok((sent, effect))
    });
    Ok(response(
        caller.change("post_backend_message", concerned, work).await?,
    ))
}
