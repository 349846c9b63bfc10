//! Message history. It requires the `admin` role or a bot account's credential. The audit log records every
//! page that is read.

use super::OrProblem;
use super::body::{Params, Path};
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use crate::access::{AccountRef, Actor, ActorWithPeer, Admin, Caller, Concerned, RoomRef};
use crate::operations::rooms;
use crate::problem::Problem;
use axum::Json;
use base64::Engine as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::{AccountId, Mid};
use tim_node_service::history::{HistoryScope, PageRange};
use tim_wire::extension::TimHistoryItem;
use tim_wire::extension::message::{DISPLAYED_AUTHOR, VISIBLE_TO};
use tim_wire::structs::message_kind;
use utoipa::{IntoParams, ToSchema};

/// Default page size.
const PAGE_DEFAULT: u32 = 50;
const NANOS_PER_MILLI: u64 = 1_000_000;

/// Which page of the history to return.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct Part {
    /// Page size, 1 to 100. Default: 50.
    limit: Option<u32>,
    /// Sequence number of the newest message to return, usually the `next` value of the previous page.
    /// Default: the latest message.
    newest: Option<String>,
    /// Excludes messages after this time, in Unix milliseconds. Ignored if `newest` is set.
    until_unix_millis: Option<String>,
    /// Returns the messages after this number instead, oldest first. 0 starts at the beginning. It cannot be
    /// combined with `newest` or `untilUnixMillis`.
    after: Option<String>,
}

/// A message.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Message {
    /// Sequence number within the conversation.
    number: i64,
    /// Account ID of the sender. In a message of the backend, the account to display, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<AccountIdentifier>,
    /// The room within which a direct message was sent, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<RoomIdentifier>,
    /// Set if the sender is a bot account.
    #[serde(skip_serializing_if = "Option::is_none")]
    bot: Option<bool>,
    /// Set if the backend has posted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    backend: Option<bool>,
    /// The only members who can read a message of the backend. Omitted if all can.
    #[serde(skip_serializing_if = "Option::is_none")]
    visible_to: Option<Vec<AccountIdentifier>>,
    /// Time the message was stored, in Unix milliseconds.
    unix_millis: i64,
    /// Operation type: 1 for an ordinary message; higher values are application-defined.
    operation: i8,
    /// Message text.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    /// Binary payload, base64-encoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    /// Application-defined payload type.
    #[serde(skip_serializing_if = "Option::is_none")]
    data_type: Option<i16>,
    /// Application-defined key-value pairs.
    #[serde(skip_serializing_if = "Option::is_none")]
    extend: Option<BTreeMap<String, String>>,
    /// Time of the latest edit, in Unix milliseconds. `text`, `data` and `extend` are as edited.
    #[serde(skip_serializing_if = "Option::is_none")]
    edited_unix_millis: Option<i64>,
    /// Reactions by account ID. Omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    reactions: Option<BTreeMap<AccountIdentifier, String>>,
}

/// A page of message history.
#[derive(Serialize, ToSchema)]
pub(super) struct History {
    /// Newest first, or oldest first with `after`.
    messages: Vec<Message>,
    /// Pass as `newest` to get the next (older) page. That page may be empty, because the oldest entries can
    /// be notices, which are not returned. Omitted on an empty page and at the start of the conversation.
    /// If the request had `after`, pass it as `after` to get the next (newer) page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

impl Part {
    fn asked(&self) -> Result<PageRange, Problem> {
        let number = |field: &str, text: &Option<String>| {
            let text = text.as_deref().unwrap_or("0");
            let number: u64 = text
                .parse()
                .map_err(|_| Problem::field(field, "must be an integer"))?;
            Ok::<u64, Problem>(number)
        };
        let newest = number("newest", &self.newest)?;
        let until_ns = number("untilUnixMillis", &self.until_unix_millis)?.saturating_mul(NANOS_PER_MILLI);
        let limit = self.limit.unwrap_or(PAGE_DEFAULT);
        if !(1..=100).contains(&limit) {
            return Err(Problem::field("limit", &format!("{limit}; valid: 1 to 100")));
        }
        let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let asked = PageRange::new(signed(newest), Some(signed(until_ns)), i64::from(limit));
        match (
            &self.after,
            self.newest.is_some() || self.until_unix_millis.is_some(),
        ) {
            (None, _) => Ok(asked),
            (Some(_), false) => Ok(asked.after(Mid(number("after", &self.after)?))),
            (Some(_), true) => Err(Problem::field(
                "after",
                "cannot be combined with newest or untilUnixMillis",
            )),
        }
    }
}

pub(super) fn shown(item: TimHistoryItem) -> Message {
    let message = item.message;
    let reactions = item.reactions.into_iter().flatten();
    let reactions: BTreeMap<_, _> = reactions
        .filter(|reaction| !reaction.text.is_empty())
        .map(|reaction| (AccountIdentifier::from(reaction.account), reaction.text))
        .collect();
    let base64 = |bytes: bytes::Bytes| base64::engine::general_purpose::STANDARD.encode(bytes);
    let is_by_backend = message.from_node() == Some(AccountId::system().as_str());
    // A node of 0.8.0 lets any client set these keys.
    let of_backend = |key: &str| {
        let extend = message.extend.as_ref().filter(|_| is_by_backend)?;
        extend.get(key).cloned().map(AccountIdentifier::from)
    };
    let displayed = of_backend(DISPLAYED_AUTHOR);
    let visible_to = of_backend(VISIBLE_TO).map(|member| vec![member]);
    let room = message
        .room_tid
        .as_ref()
        .filter(|_| message.ms_type == message_kind::DIRECT);
    Message {
        number: message.mid.unwrap_or_default(),
        room: room.map(|room| room.node.clone().into()),
        bot: message.is_from_bot().then_some(true),
        backend: is_by_backend.then_some(true),
        visible_to,
        from: if is_by_backend {
            displayed
        } else {
            message.from_tid.map(|tid| tid.node.into())
        },
        unix_millis: message.timestamp.unwrap_or_default() / 1_000_000,
        operation: message.od_type,
        text: message.data_string,
        data: message.data_binary.map(base64),
        data_type: message.udtype,
        extend: message.extend,
        edited_unix_millis: item.edited_at.map(|nanos| nanos / 1_000_000),
        reactions: (!reactions.is_empty()).then_some(reactions),
    }
}

fn page(part: &Part, messages: Vec<TimHistoryItem>) -> Json<History> {
    let messages: Vec<Message> = messages.into_iter().map(shown).collect();
    let last = messages.last().map(|last| last.number);
    let next = match part.after {
        Some(_) => last,
        None => last.filter(|number| *number > 1).map(|number| number - 1),
    };
    let next = next.map(|number| number.to_string());
    Json(History { messages, next })
}

/// Lists the messages between two accounts, newest first.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/history/{peer}", tag = "history",
    operation_id = "readHistory", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), Part),
    responses((status = 200, description = "A page of messages.", body = History), OrProblem))]
pub(super) async fn of_accounts(
    ActorWithPeer { actor, peer }: ActorWithPeer,
    Params(part): Params<Part>,
) -> Result<Json<History>, Problem> {
    let Actor { caller, principal } = actor;
    let is_bot = !principal.is_administered();
    let account = principal.account;
    let concerned = Concerned::from(&account).account(peer.as_str());
    let service = Arc::clone(&caller.service);
    let asked = part.asked()?;
    let work = async move {
        let with = HistoryScope::Peer(peer.clone());
        service.accounts.require(&account).await?;
        let messages = service.history.page(&account, &with, asked, true).await?;
        // Distinguish a misspelt ID from an empty history.
        if messages.is_empty() {
            service.accounts.require(&peer).await?;
            if is_bot
                && service
                    .access
                    .accounts_for(&account, vec![peer])
                    .await?
                    .is_empty()
            {
                return Err(Problem::no_such_account());
            }
        }
        Ok(messages)
    };
    // A read, but access to message content must be audited.
    Ok(page(&part, caller.change("read_history", concerned, work).await?))
}

/// Lists the messages in a room that a member can read, newest first.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/rooms/{room}/history", tag = "history",
    operation_id = "readRoomHistoryAsMember", params(("account" = AccountRef, Path, description = "Account ID of the member."), ("room" = RoomRef, Path, description = "Room ID."), Part),
    responses((status = 200, description = "A page of messages.", body = History), OrProblem))]
pub(super) async fn of_member(
    Actor { caller, principal }: Actor,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
    Params(part): Params<Part>,
) -> Result<Json<History>, Problem> {
    let service = Arc::clone(&caller.service);
    let asked = part.asked()?;
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&principal.account).room(room.as_str());
    let scope = HistoryScope::Room(room);
    let work = async move {
        Ok(service
            .history
            .page(&principal.account, &scope, asked, true)
            .await?)
    };
    let messages = caller.change("read_room_history", concerned, work).await?;
    Ok(page(&part, messages))
}

/// Lists the messages in a room, newest first.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/history", tag = "history",
    operation_id = "readRoomHistory", params(("room" = RoomRef, Path, description = "Room ID."), Part),
    responses((status = 200, description = "A page of messages.", body = History), OrProblem))]
pub(super) async fn of_room(
    caller: Caller<Admin>,
    Path(room): Path<RoomRef>,
    Params(part): Params<Part>,
) -> Result<Json<History>, Problem> {
    let room = caller.room("room", &room).await?;
    let concerned = Concerned::from(&room);
    let work = rooms::room_history(Arc::clone(&caller.service), room, part.asked()?);
    Ok(page(
        &part,
        caller.change("read_room_history", concerned, work).await?,
    ))
}
