//! An account's total of unread messages, for a badge or a reminder.

use super::OrProblem;
use crate::access::{AccountRef, Actor, Read};
use crate::problem::Problem;
use axum::Json;
use serde::Serialize;
use std::collections::BTreeMap;
use tim_node_service::{Principal, Service, lists};
use utoipa::ToSchema;

/// The sums over an account's conversation list. Each conversation counts at most 100 messages.
#[derive(Debug, Default, Serialize, ToSchema)]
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
/// It reads the whole conversation list, so its cost grows with the number of conversations.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/unread", tag = "conversations", operation_id = "countUnread",
    params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The totals.", body = UnreadTotal), OrProblem))]
pub(super) async fn total(Actor { caller, principal }: Actor<Read>) -> Result<Json<UnreadTotal>, Problem> {
    let work = count(&caller.service, &principal);
    Ok(Json(caller.read("count_unread", work).await?))
}

/// The request's timeout ends it if the list keeps changing.
#[crate::boxed]
async fn count(service: &Service, principal: &Principal) -> Result<UnreadTotal, Problem> {
    // A conversation that changes between two pages is listed again.
    let mut counts = BTreeMap::new();
    let mut token = None;
    loop {
        let query = lists::Query {
            token: token.as_deref(),
            limit: lists::PAGE_MAX,
            bytes_max: usize::MAX,
            with_hidden: false,
            allows_partial: false,
            wants_short_token: false,
        };
        let page = service.lists.conversations(principal, query).await?;
        for item in page.conversations.into_iter().flatten() {
            counts.insert(item.key, (item.unread, item.mentions.unwrap_or(0), item.muted));
        }
        for key in page.removed.iter().flatten() {
            counts.remove(key);
        }
        if page.more != Some(true) {
            break;
        }
        token = page.token;
    }
    let mut total = UnreadTotal::default();
    for (unread, mentions, is_muted) in counts.into_values() {
        total.mentions += i64::from(mentions);
        if is_muted {
            total.muted_messages += i64::from(unread);
        } else {
            total.messages += i64::from(unread);
            total.conversations += i64::from(unread > 0);
        }
    }
    Ok(total)
}
