//! An account's conversation list, its search, its read positions and its preferences.

use super::OrProblem;
use super::body::{Body, Integer, Params, Path};
use super::history::{Message, shown};
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use crate::access::{AccountRef, Actor, Admin, Caller, Concerned, Operate, Read, RoomRef};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::MemberStateChange;
use tim_core::id::{AccountId, Mid};
use tim_node_service::messenger::{Chat, receipts};
use tim_node_service::{Principal, lists};
use tim_wire::extension::{TimConversation, TimHistoryItem};
use utoipa::{IntoParams, ToSchema};

const NANOS_PER_MILLI: i64 = 1_000_000;

/// Which part of a conversation list to return.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConversationQuery {
    /// The `token` of the previous response, for the next page or for the changes since. Omit for the first
    /// page.
    token: Option<String>,
    /// Page size, 1 to 100. Default: 50.
    limit: Option<u32>,
    /// Whether the response may have `tokenHandle` and `tokenSuffix`. Without them, each request and response
    /// has the whole token, of 14 bytes per conversation. Default: false.
    short_token: Option<bool>,
    /// Whether to list the archived rooms in place of all other conversations. That list has its own tokens.
    /// Default: false.
    archived: Option<bool>,
}

/// A page of a conversation list.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Conversations {
    /// The new and changed conversations: pinned first, then by latest activity.
    conversations: Vec<Conversation>,
    /// The keys of the conversations that are no longer listed.
    removed: Vec<String>,
    /// Whether another page follows. A page can be short or empty before the last.
    more: bool,
    /// Pass as `token` in the next request. It is empty if the response has `tokenSuffix`.
    token: String,
    /// With `shortToken`: append it to the whole token that you have, which gives the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    token_suffix: Option<String>,
    /// With `shortToken`: pass it as the next `token` in place of the whole one. Only this node knows it, so
    /// if that request fails with status 400, repeat it with the whole token.
    #[serde(skip_serializing_if = "Option::is_none")]
    token_handle: Option<String>,
}

/// A direct conversation or a room, from one account's point of view.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Conversation {
    /// Identifies the conversation in `removed`.
    key: String,
    /// Direct conversations: ID of the other account.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<AccountIdentifier>,
    /// Rooms: the room ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<RoomIdentifier>,
    /// Time of the latest activity, in Unix milliseconds.
    unix_millis: i64,
    /// The newest message as edited, or the open friend request. It has at most 256 bytes of text and no
    /// binary data.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Message>,
    /// Number of unread messages, at most 100.
    unread: i32,
    /// Mentions of the account that its read position does not cover, at most 100. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    mentions: Option<i32>,
    /// Number of the newest message that the account has cleared.
    #[serde(skip_serializing_if = "Option::is_none")]
    cleared_number: Option<i64>,
    /// Number of the newest message that the account has read.
    #[serde(skip_serializing_if = "Option::is_none")]
    read_number: Option<i64>,
    /// Direct conversations: number of the newest message that the other account has read.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_read_number: Option<i64>,
    /// Whether the account has pinned the conversation.
    pinned: bool,
    /// Whether the account has turned its notifications off.
    muted: bool,
    /// Direct conversations: `friend`, `incoming` or `outgoing` (an open friend request), `blocked`, `self`
    /// or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    contact: Option<String>,
    /// Rooms: the first 256 bytes of the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// Declared rooms: the backend's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Rooms: the application-defined number.
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<i64>,
    /// Rooms: the application-defined strings, as the smallest entries that fit into 1 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    extend: Option<BTreeMap<String, String>>,
    /// Rooms: set if `extend` lacks entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    extend_truncated: Option<bool>,
    /// Declared rooms: set if the room is archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    archived: Option<bool>,
    /// Rooms: number of members.
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<i32>,
    /// Rooms: whether the account is the founder or a manager.
    #[serde(skip_serializing_if = "Option::is_none")]
    moderator: Option<bool>,
    /// Rooms: whether the room rejects messages and new members.
    #[serde(skip_serializing_if = "Option::is_none")]
    closed: Option<bool>,
    /// Rooms: whether members can read only the messages sent during their membership.
    #[serde(skip_serializing_if = "Option::is_none")]
    history_hidden: Option<bool>,
    /// Rooms: when the account's latest mute ends or ended, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    muted_until_unix_millis: Option<i64>,
    /// Rooms: set if only the founder and the managers can send.
    #[serde(skip_serializing_if = "Option::is_none")]
    announcement: Option<bool>,
    /// Rooms: set if the account is invited and has not answered yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    invited: Option<bool>,
    /// Rooms: ID of the account that has invited it.
    #[serde(skip_serializing_if = "Option::is_none")]
    invited_by: Option<AccountIdentifier>,
}

impl From<TimConversation> for Conversation {
    fn from(item: TimConversation) -> Self {
        let preview = item.preview.map(|message| TimHistoryItem {
            message,
            ..TimHistoryItem::default()
        });
        Self {
            key: item.key,
            peer: item.peer.map(AccountIdentifier::from),
            room: item.room.map(RoomIdentifier::from),
            unix_millis: item.timestamp / NANOS_PER_MILLI,
            preview: preview.map(shown),
            unread: item.unread,
            mentions: item.mentions,
            cleared_number: item.cleared_mid,
            read_number: item.read_mid,
            peer_read_number: item.peer_read_mid,
            pinned: item.pinned,
            muted: item.muted,
            contact: item.contact,
            topic: item.topic,
            name: item.name,
            kind: item.kind,
            extend: item.extend,
            extend_truncated: item.extend_truncated,
            archived: item.archived,
            members: item.members,
            moderator: item.moderator,
            closed: item.closed,
            history_hidden: item.history_hidden,
            muted_until_unix_millis: item.muted_until.map(|nanos| nanos / NANOS_PER_MILLI),
            announcement: item.announcement,
            invited: item.invited,
            invited_by: item.invited_by.map(AccountIdentifier::from),
        }
    }
}

/// Changes to an account's state in a conversation. Omitted fields keep their values.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConversationChange {
    /// Number of the newest message that the account has read. The read position never moves back.
    #[schema(value_type = Option<u64>)]
    read_number: Option<Integer<u64>>,
    /// Whether the conversation is listed first.
    pinned: Option<bool>,
    /// Whether its notifications are off.
    muted: Option<bool>,
    /// Makes the messages up to this number unreadable for the account. This is final.
    #[schema(value_type = Option<u64>)]
    cleared_number: Option<Integer<u64>>,
    /// Takes the conversation off the account's list until it has a message after this number. 0 stands for
    /// the newest message.
    #[schema(value_type = Option<u64>)]
    hidden_number: Option<Integer<u64>>,
}

/// What to search for.
#[derive(Deserialize, ToSchema)]
pub(super) struct SearchQuery {
    /// The substring to find, 1 to 256 bytes. Case is ignored.
    text: String,
    /// Searches only the direct conversation with this account.
    peer: Option<AccountRef>,
    /// Searches only this room.
    room: Option<RoomRef>,
    /// The `token` of the previous page of the same search. Omit for the first page.
    token: Option<String>,
    /// Page size, 1 to 100. Default: 50.
    limit: Option<u32>,
}

/// A page of search results.
#[derive(Serialize, ToSchema)]
pub(super) struct SearchResults {
    /// Newest first.
    messages: Vec<SearchResult>,
    /// Whether another page follows. A page can be short or empty before the last.
    more: bool,
    /// Pass as `token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

/// A message and its conversation.
#[derive(Serialize, ToSchema)]
pub(super) struct SearchResult {
    /// Direct conversations: ID of the other account.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<AccountIdentifier>,
    /// Rooms: the room ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<RoomIdentifier>,
    #[serde(flatten)]
    message: Message,
}

/// Which receipts to return.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct ReceiptQuery {
    /// Page size, 1 to 1000. Default: 100.
    limit: Option<u32>,
    /// The `next` value of the previous page. Omit for the first page.
    token: Option<String>,
}

/// A page of read positions.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Receipts {
    /// One per member that has a read position.
    receipts: Vec<Receipt>,
    /// Pass as `token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// One member's read position.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Receipt {
    /// Account ID.
    account: AccountIdentifier,
    /// Number of the newest message that it has read.
    read_number: i64,
}

fn page_size(limit: Option<u32>, default: u32, max: u32) -> Result<u32, Problem> {
    match limit.unwrap_or(default) {
        limit if (1..=max).contains(&limit) => Ok(limit),
        limit => Err(Problem::field("limit", &format!("{limit}; valid: 1 to {max}"))),
    }
}

/// Lists an account's conversations, or those that have changed since a token.
///
/// It changes nothing. The method is POST because a token can be too long for a URL.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/conversations", tag = "conversations",
    operation_id = "listConversations", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = ConversationQuery,
    responses((status = 200, description = "A page of conversations.", body = Conversations), OrProblem))]
pub(super) async fn list(
    Actor {
        caller,
        principal: actor,
    }: Actor,
    Body(query): Body<ConversationQuery>,
) -> Result<Json<Conversations>, Problem> {
    let limit = page_size(query.limit, 50, lists::PAGE_MAX)?;
    let service = Arc::clone(&caller.service);
    let concerned = Concerned::from(&actor.account);
    let work = async move {
        let query = lists::Query {
            token: query.token.as_deref(),
            limit,
            bytes_max: usize::MAX,
            section: lists::Section::requested(query.archived),
            with_hidden: false,
            allows_partial: false,
            wants_short_token: query.short_token == Some(true),
        };
        Ok(service.lists.conversations(&actor, query).await?)
    };
    // Previews are message content, so the audit log records the read.
    let page = caller.change("list_conversations", concerned, work).await?;
    Ok(Json(Conversations {
        conversations: page
            .conversations
            .into_iter()
            .flatten()
            .map(Conversation::from)
            .collect(),
        removed: page.removed.unwrap_or_default(),
        more: page.more.unwrap_or_default(),
        token: page.token.unwrap_or_default(),
        token_suffix: page.token_suffix,
        token_handle: page.token_handle,
    }))
}

/// Searches the messages that an account can read, except in encrypted conversations.
///
/// It changes nothing. The method is POST so that the text stays out of access logs.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/search", tag = "history",
    operation_id = "searchMessages", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = SearchQuery,
    responses((status = 200, description = "A page of messages.", body = SearchResults), OrProblem))]
pub(super) async fn search(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Body(query): Body<SearchQuery>,
) -> Result<Json<SearchResults>, Problem> {
    let account = caller.account("account", &account).await?;
    let actor = Principal::administered(account, None);
    let limit = page_size(query.limit, 50, 100)?;
    let chat = match (&query.peer, &query.room) {
        (None, None) => None,
        (Some(peer), None) => Some(Chat::Peer(caller.account("peer", peer).await?)),
        (None, Some(room)) => Some(Chat::Room(caller.room("room", room).await?)),
        (Some(_), Some(_)) => return Err(Problem::field("peer", "cannot be combined with room")),
    };
    let service = Arc::clone(&caller.service);
    let concerned = concerned(&actor.account, chat.as_ref());
    let work = async move {
        let page = service.search.page(
            &actor,
            chat,
            &query.text,
            query.token.as_deref(),
            limit,
            usize::MAX,
        );
        Ok(page.await?)
    };
    let page = caller.change("search_messages", concerned, work).await?;
    let result = |mut item: TimHistoryItem| SearchResult {
        peer: item.peer.take().map(AccountIdentifier::from),
        room: item.room.take().map(RoomIdentifier::from),
        message: shown(item),
    };
    Ok(Json(SearchResults {
        messages: page.messages.into_iter().flatten().map(result).collect(),
        more: page.more.unwrap_or_default(),
        token: page.token,
    }))
}

fn concerned(account: &AccountId, chat: Option<&Chat>) -> Concerned {
    let concerned = Concerned::from(account);
    match chat {
        Some(chat) => concerned.chat(chat),
        None => concerned,
    }
}

async fn change(
    caller: &Caller<Operate>,
    account: AccountId,
    chat: Chat,
    change: ConversationChange,
) -> Result<StatusCode, Problem> {
    let actor = Principal::administered(account, None);
    let concerned = concerned(&actor.account, Some(&chat));
    let ConversationChange {
        read_number,
        pinned,
        muted,
        cleared_number,
        hidden_number,
    } = change;
    let has_preferences = pinned.is_some() || muted.is_some();
    if read_number.or(cleared_number).or(hidden_number).is_none() && !has_preferences {
        return Err(Problem::field(
            "readNumber",
            "missing; set readNumber, pinned, muted, clearedNumber or hiddenNumber",
        ));
    }
    let service = Arc::clone(&caller.service);
    let work = async move {
        let [read, clear, hide] = [read_number, cleared_number, hidden_number]
            .map(|given| given.map(|Integer(number)| Mid(number)));
        let change = MemberStateChange {
            read,
            pinned,
            muted,
            clear,
            hide,
            marked_unread: None,
            repeated: None,
        };
        service.change_conversation(&actor, &chat, change).await?;
        Ok(StatusCode::NO_CONTENT)
    };
    caller.change("change_conversation", concerned, work).await
}

/// Sets an account's read position or preferences in a direct conversation, or clears or hides it.
#[utoipa::path(patch, path = "/api/v1/accounts/{account}/conversations/{peer}", tag = "conversations",
    operation_id = "changeConversation", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account.")), request_body = ConversationChange,
    responses((status = 204, description = "The changes are stored."), OrProblem))]
pub(super) async fn change_direct(
    caller: Caller<Operate>,
    Path((account, peer)): Path<(AccountRef, AccountRef)>,
    Body(changes): Body<ConversationChange>,
) -> Result<StatusCode, Problem> {
    let (account, peer) = caller.account_and_peer(&account, &peer).await?;
    let chat = Chat::Peer(peer);
    change(&caller, account, chat, changes).await
}

/// Sets a member's read position or preferences in a room, or clears or hides it.
#[utoipa::path(patch, path = "/api/v1/accounts/{account}/rooms/{room}/conversation", tag = "conversations",
    operation_id = "changeRoomConversation", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID.")), request_body = ConversationChange,
    responses((status = 204, description = "The changes are stored."), OrProblem))]
pub(super) async fn change_room(
    caller: Caller<Operate>,
    Path((account, room)): Path<(AccountRef, RoomRef)>,
    Body(changes): Body<ConversationChange>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let chat = Chat::Room(caller.room("room", &room).await?);
    change(&caller, account, chat, changes).await
}

async fn list_receipts(
    caller: &Caller<Read>,
    account: AccountId,
    chat: Chat,
    query: ReceiptQuery,
) -> Result<Json<Receipts>, Problem> {
    let actor = Principal::administered(account, None);
    let service = &caller.service;
    let limit = page_size(query.limit, 100, receipts::PAGE_MAX)?;
    let work = async {
        Ok(service
            .receipts(&actor, &chat, query.token.as_deref(), limit)
            .await?)
    };
    let page = caller.read("list_receipts", work).await?;
    let receipts = page.receipts.into_iter().flatten().map(|receipt| Receipt {
        account: receipt.account.into(),
        read_number: receipt.mid,
    });
    Ok(Json(Receipts {
        receipts: receipts.collect(),
        next: page.token,
    }))
}

/// Lists the read positions in a direct conversation, as one account sees them.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/conversations/{peer}/receipts", tag = "conversations",
    operation_id = "listReceipts", params(("account" = AccountRef, Path, description = "Account ID."), ("peer" = AccountRef, Path, description = "ID of the other account."), ReceiptQuery),
    responses((status = 200, description = "A page of read positions.", body = Receipts), OrProblem))]
pub(super) async fn direct_receipts(
    caller: Caller<Read>,
    Path((account, peer)): Path<(AccountRef, AccountRef)>,
    Params(query): Params<ReceiptQuery>,
) -> Result<Json<Receipts>, Problem> {
    let (account, peer) = caller.account_and_peer(&account, &peer).await?;
    let chat = Chat::Peer(peer);
    list_receipts(&caller, account, chat, query).await
}

/// Lists the read positions of a room's members. The account must be a member.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/rooms/{room}/receipts", tag = "conversations",
    operation_id = "listRoomReceipts", params(("account" = AccountRef, Path, description = "Account ID."), ("room" = RoomRef, Path, description = "Room ID."), ReceiptQuery),
    responses((status = 200, description = "A page of read positions.", body = Receipts), OrProblem))]
pub(super) async fn room_receipts(
    caller: Caller<Read>,
    Path((account, room)): Path<(AccountRef, RoomRef)>,
    Params(query): Params<ReceiptQuery>,
) -> Result<Json<Receipts>, Problem> {
    let account = caller.account("account", &account).await?;
    let chat = Chat::Room(caller.room("room", &room).await?);
    list_receipts(&caller, account, chat, query).await
}
