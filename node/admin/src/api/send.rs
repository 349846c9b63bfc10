//! Messages on behalf of an account.

use super::OrProblem;
use super::body::Integer;
use super::history::{Message, shown};
use super::idempotency::{Effect, IdempotencyKey, KeyUse, Replayable, key_reused};
use super::messages::bytes;
use crate::access::{AccountRef, Actor, Concerned, RoomRef};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use futures::future::join;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_catalogue::configuration::MISSING_FIELD;
use tim_node_service::messenger::Chat;
use tim_node_service::{Principal, Sent, Service, tim};
use tim_wire::extension::TimHistoryItem;
use tim_wire::extension::message::{ATTACHMENT, BURNABLE, MENTIONS, REPLY_TO};
use tim_wire::structs::message_kind;
use tim_wire::{Tid, TimMessage};
use utoipa::ToSchema;

/// A message. Set `peer`, `room` or both, and at least one of `text`, `data` and `attachment`.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(examples(json!({"id": 1, "room": "name:order-1001", "text": "Your order has shipped."})))]
pub(super) struct NewMessage {
    /// Non-zero idempotency key, and the `id` that clients see. It must be unique among the account's
    /// messages. A decimal string is accepted too. It is required unless the header `Idempotency-Key` is set.
    #[schema(value_type = Option<i64>)]
    id: Option<Integer<i64>>,
    /// ID of the recipient. With `room`, both accounts must be its members, and no other member sees the
    /// message: it is a direct message that names the room.
    peer: Option<AccountRef>,
    /// Room ID.
    room: Option<RoomRef>,
    /// Message text.
    text: Option<String>,
    /// Binary payload, base64-encoded.
    data: Option<String>,
    /// Operation type: 1 (default), or an application-defined value from 31 to 127.
    operation: Option<i8>,
    /// Application-defined payload type.
    data_type: Option<i16>,
    /// Application-defined key-value pairs.
    extend: Option<BTreeMap<String, String>>,
    /// The `number` of the message that this one replies to. A decimal string is accepted too.
    #[schema(value_type = Option<u64>)]
    reply_to: Option<Integer<u64>>,
    /// IDs of the mentioned accounts, or `["*"]` for all members of a room.
    mentions: Option<Vec<AccountRef>>,
    /// ID of a completed upload for the same conversation.
    attachment: Option<String>,
    /// Allows the recipient of a direct message to burn it, which erases it for both accounts. Default:
    /// false.
    burnable: Option<bool>,
}

/// The message that is stored under an ID.
#[derive(Serialize, ToSchema)]
pub(super) struct SentMessage {
    message: Message,
    /// Whether the message has been erased since an earlier request stored it, or the account can no longer
    /// read it. It then has no content.
    deleted: bool,
}

/// The fields of a posted or streamed message that are keys of its `extend`.
pub(super) struct References {
    pub(super) reply_to: Option<Integer<u64>>,
    pub(super) mentions: Vec<String>,
    pub(super) attachment: Option<String>,
}

impl References {
    /// Returns `extend` with these fields, unless it is empty.
    pub(super) fn added_to(
        self,
        mut extend: BTreeMap<String, String>,
    ) -> Result<Option<BTreeMap<String, String>>, Problem> {
        let reply_to = self.reply_to.map(|number| number.0);
        let mentions = self.mentions;
        if reply_to.is_some_and(|number| number.cast_signed() <= 0) {
            return Err(Problem::field("replyTo", "must be the number of a message"));
        }
        if mentions.iter().any(|id| id.is_empty() || id.contains(',')) {
            return Err(Problem::field(
                "mentions",
                "each element must be one account ID, or *",
            ));
        }
        for (key, value) in [
            (REPLY_TO, reply_to.map(|number| number.to_string())),
            (MENTIONS, (!mentions.is_empty()).then(|| mentions.join(","))),
            (ATTACHMENT, self.attachment),
        ] {
            extend.extend(value.map(|value| (key.to_owned(), value)));
        }
        Ok((!extend.is_empty()).then_some(extend))
    }
}

/// Returns a message's `id`, which comes from its request or from its key.
pub(super) fn required_id(id: Option<i64>) -> Result<i64, Problem> {
    let observed = "is missing; set it, or the header Idempotency-Key";
    id.ok_or_else(|| Problem::invalid(&MISSING_FIELD, "id", observed))
}

impl NewMessage {
    /// Returns the message without a recipient. `mentions` has IDs in place of names.
    fn content(self, id_of_key: Option<i64>, mentions: Vec<String>) -> Result<TimMessage, Problem> {
        let id = required_id(self.id.map(|id| id.0).or(id_of_key))?;
        if self.text.is_none() && self.data.is_none() && self.attachment.is_none() {
            return Err(Problem::field("text", "text, data or attachment is required"));
        }
        let references = References {
            reply_to: self.reply_to,
            mentions,
            attachment: self.attachment,
        };
        let mut extend = self.extend.unwrap_or_default();
        if self.burnable == Some(true) {
            extend.insert(BURNABLE.to_owned(), "1".to_owned());
        }
        let extend = references.added_to(extend)?;
        let operation = tim::system_operation(self.operation.unwrap_or_default());
        let data = self.data.map(|data| bytes("data", &data)).transpose()?;
        Ok(TimMessage {
            od_type: operation.map_err(|observed| Problem::field("operation", &observed))?,
            id: Some(id),
            data_string: self.text,
            data_binary: data.map(Into::into),
            udtype: self.data_type,
            extend,
            ..TimMessage::default()
        })
    }
}

/// Sends a message as an account, to an account or a room.
///
/// The first request with an `id` wins. Any later one for the same conversation stores nothing, whatever its
/// content, and returns the stored message with status 200. Such a request's `Idempotency-Key` is ignored. An
/// administrator needs no friendship between the accounts; a bot has an ordinary user's permissions.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/messages", tag = "messages",
    operation_id = "sendMessage", params(("account" = AccountRef, Path, description = "Account ID of the sender."), IdempotencyKey),
    request_body = NewMessage, responses((status = 201, description = "The message was stored.", body = SentMessage),
        (status = 200, description = "An earlier request has stored a message with this `id`.", body = SentMessage), OrProblem))]
pub(super) async fn send(
    Actor { caller, principal }: Actor,
    Replayable(replay, given): Replayable<NewMessage>,
) -> Result<(StatusCode, Json<SentMessage>), Problem> {
    let replay = replay.unless(given.id.is_some());
    let service = Arc::clone(&caller.service);
    let concerned = Concerned::from(&principal.account);
    // Their names are read together, in one round trip.
    let (peer, mentions) = join(
        caller.optional_account("peer", given.peer.as_ref()),
        caller.mentions("mentions", given.mentions.as_deref().unwrap_or_default()),
    )
    .await;
    let peer = peer?;
    let room = match &given.room {
        Some(room) => Some(caller.room("room", room).await?),
        None => None,
    };
    let mut message = given.content(replay.message_id(), mentions?)?;
    let (mut concerned, chat) = match (peer, room) {
        (Some(peer), None) => {
            message.ms_type = message_kind::DIRECT;
            message.to_tid = Some(Tid::of(peer.as_str()));
            (concerned.account(peer.as_str()), Chat::Peer(peer))
        }
        (None, Some(room)) => {
            message.ms_type = message_kind::ROOM;
            message.room_tid = Some(Tid::of(room.as_str()));
            (concerned.room(room.as_str()), Chat::Room(room))
        }
        (Some(peer), Some(room)) => {
            message.ms_type = message_kind::DIRECT;
            message.to_tid = Some(Tid::of(peer.as_str()));
            message.room_tid = Some(Tid::of(room.as_str()));
            (
                concerned.account(peer.as_str()).room(room.as_str()),
                Chat::Peer(peer),
            )
        }
        (None, None) => return Err(Problem::field("peer", "set peer, room or both")),
    };
    concerned.message_id = message.id;
    let work = replay.derive(&caller.service, move |used| async move {
        if let Some(used) = used {
            return send_with_key(&service, &principal, &chat, message, used).await;
        }
        let sent = service.send_path.send_once(&principal, message).await?;
        let effect = Effect::verbatim(sent.is_repeat);
        Ok((sent, effect))
    });
    let sent = caller.change("send_message", concerned, work).await?;
    Ok(response(sent))
}

pub(super) fn response(sent: Sent) -> (StatusCode, Json<SentMessage>) {
    let status = if sent.is_repeat {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let item = TimHistoryItem {
        message: sent.message,
        ..TimHistoryItem::default()
    };
    let stored = SentMessage {
        message: shown(item),
        deleted: sent.is_erased,
    };
    (status, Json(stored))
}

/// Stores the key's message, or compares the request with the stored one. A message that an edit or the send
/// hook has changed no longer shows what its request was, and counts as equal.
#[crate::boxed]
async fn send_with_key(
    service: &Service,
    principal: &Principal,
    chat: &Chat,
    mut message: TimMessage,
    used: KeyUse,
) -> Result<(Sent, Effect), Problem> {
    let send_path = &service.send_path;
    message.id = Some(used.message_id());
    let sent = send_path.send_once(principal, message.clone()).await?;
    let effect = Effect {
        is_repeat: sent.is_repeat,
        is_altered: sent.differs_from(&message),
    };
    if effect.is_repeat && effect.is_altered {
        let is_replaced = match used.earlier {
            Some(earlier) => earlier.is_altered,
            None => send_path.may_replace_content(principal).await?,
        };
        if !is_replaced && !send_path.is_edited(principal, chat, &sent).await? {
            return Err(key_reused("text, data or extend"));
        }
    }
    Ok((sent, effect))
}
