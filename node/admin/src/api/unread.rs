//! An account's total of unread messages, for a badge or a reminder.

use super::OrProblem;
use crate::access::{AccountRef, Actor, Read};
use crate::problem::Problem;
use axum::Json;
use serde::Serialize;
use utoipa::ToSchema;

/// The sums over an account's conversation list, without archived rooms. Each conversation counts at most 100
/// messages.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct UnreadTotal {
    /// Unread messages in the conversations that the account has not muted.
    messages: i64,
    /// How many of those conversations have unread messages.
    conversations: i64,
    /// Unread messages in muted conversations.
    muted_messages: i64,
    /// Mentions of the account that its read positions do not cover, at most 100 per conversation.
    mentions: i64,
    /// The same sums for each `kind` of room that has unread messages or mentions, in ascending order.
    /// Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    kinds: Option<Vec<UnreadOfKind>>,
}

/// The sums over an account's rooms of one kind.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct UnreadOfKind {
    /// The rooms' `kind`.
    kind: i64,
    /// Unread messages in the rooms that the account has not muted.
    messages: i64,
    /// How many of those rooms have unread messages.
    conversations: i64,
    /// Unread messages in muted rooms.
    muted_messages: i64,
    /// Mentions of the account that its read positions do not cover.
    mentions: i64,
}

/// Counts an account's unread messages.
///
/// For an account with 256 conversations or more, a node reads only those that have changed since its last
/// count, or that have unseen mentions.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/unread", tag = "conversations", operation_id = "countUnread",
    params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The totals.", body = UnreadTotal), OrProblem))]
pub(super) async fn total(Actor { caller, principal }: Actor<Read>) -> Result<Json<UnreadTotal>, Problem> {
    let work = async { Ok(caller.service.lists.unread_total(&principal).await?) };
    let totals = caller.read("count_unread", work).await?;
    let kinds = Vec::from_iter(totals.by_kind.into_iter().map(|(kind, total)| UnreadOfKind {
        kind,
        messages: total.messages,
        conversations: total.conversations,
        muted_messages: total.muted_messages,
        mentions: total.mentions,
    }));
    let total = totals.all;
    Ok(Json(UnreadTotal {
        messages: total.messages,
        conversations: total.conversations,
        muted_messages: total.muted_messages,
        mentions: total.mentions,
        kinds: Some(kinds).filter(|kinds| !kinds.is_empty()),
    }))
}
