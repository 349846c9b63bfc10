//! An account's total of unread messages, for a badge or a reminder.

use super::OrProblem;
use crate::access::{AccountRef, Actor, Read};
use crate::problem::Problem;
use axum::Json;
use serde::Serialize;
use utoipa::ToSchema;

/// The sums over an account's conversation list. Each conversation counts at most 100 messages.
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
    let total = caller.read("count_unread", work).await?;
    Ok(Json(UnreadTotal {
        messages: total.messages,
        conversations: total.conversations,
        muted_messages: total.muted_messages,
        mentions: total.mentions,
    }))
}
