//! Deleted accounts.

use super::body::{Params, Path};
use super::identifiers::AccountIdentifier;
use super::{OrProblem, blocks};
use crate::access::{AccountRef, Admin, Caller, Read};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::conversation::SentMessages;
use tim_core::id::AccountId;
use tim_node_service::Service;
use tim_node_service::accounts::deletion;
use tim_store::Deletion as Task;
use utoipa::{IntoParams, ToSchema};

/// How to handle the messages that the account sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Messages {
    /// Erases their content and their sender.
    #[default]
    Erase,
    /// Keeps them for their recipients, under the account's ID.
    Keep,
}

impl From<Messages> for SentMessages {
    fn from(messages: Messages) -> Self {
        match messages {
            Messages::Erase => Self::Erased,
            Messages::Keep => Self::Kept,
        }
    }
}

impl From<SentMessages> for Messages {
    fn from(sent: SentMessages) -> Self {
        match sent {
            SentMessages::Erased => Self::Erase,
            SentMessages::Kept => Self::Keep,
        }
    }
}

/// How an account is deleted.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct How {
    /// `erase` (default) or `keep`.
    #[param(inline)]
    messages: Option<Messages>,
}

/// An account deletion in progress.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Deletion {
    /// Account ID.
    account: AccountIdentifier,
    /// Start time, in Unix milliseconds.
    begun_unix_millis: i64,
    /// How the account's sent messages are handled.
    messages: Messages,
}

/// Result of starting an account deletion.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Begun {
    /// The deletion, which continues in the background.
    deletion: Deletion,
    /// Nodes that could not be notified. They pick up the change within a minute.
    untold_nodes: Vec<String>,
}

/// Account deletions in progress.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Deletions {
    /// Ordered by account, at most 1000 per database.
    deletions: Vec<Deletion>,
}

impl From<Task> for Deletion {
    fn from(task: Task) -> Self {
        Self {
            account: AccountIdentifier::from(&task.account),
            begun_unix_millis: task.begun_ms,
            messages: task.sent.into(),
        }
    }
}

async fn begin(
    service: Arc<Service>,
    account: AccountId,
    sent: SentMessages,
) -> Result<deletion::Begun, Problem> {
    service
        .accounts
        .refuse_address(&account, "deleting the account")?;
    let begun = deletion::begin(&service.accounts, &account, sent).await;
    begun
        .map_err(Problem::database)?
        .ok_or_else(Problem::no_such_account)
}

/// Permanently deletes an account.
///
/// Logins are disabled and sessions are closed immediately. The running nodes then erase the account's data
/// in the background, after `accounts.deletion.settle_seconds`.
/// The call is idempotent, and the account ID is never reused.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}", tag = "accounts",
    operation_id = "deleteAccount", params(("account" = AccountRef, Path, description = "Account ID."), How),
    responses((status = 202, description = "The deletion has started.", body = Begun), OrProblem))]
pub(super) async fn delete(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Params(how): Params<How>,
) -> Result<(StatusCode, Json<Begun>), Problem> {
    let account = caller.account("account", &account).await?;
    let sent = how.messages.unwrap_or_default().into();
    let work = begin(Arc::clone(&caller.service), account.clone(), sent);
    let begun = caller.change("delete_account", Some(&account), work).await?;
    let told = Begun {
        deletion: begun.deletion.into(),
        untold_nodes: blocks::names(&begun.untold),
    };
    Ok((StatusCode::ACCEPTED, Json(told)))
}

/// Lists account deletions in progress.
#[utoipa::path(get, path = "/api/v1/deletions", tag = "accounts",
    operation_id = "listDeletions", responses((status = 200, description = "The deletions in progress.", body = Deletions), OrProblem))]
pub(super) async fn list(caller: Caller<Read>) -> Result<Json<Deletions>, Problem> {
    let service = Arc::clone(&caller.service);
    let work = async move { deletion::list(&service.runtime).await.map_err(Problem::database) };
    let mut listed = caller.read("list_deletions", work).await?;
    let accounts = listed.iter().map(|task| task.account.clone()).collect();
    let visible = caller.visible(accounts).await?;
    listed.retain(|task| visible.contains(&task.account));
    let deletions = listed.into_iter().map(Deletion::from).collect();
    Ok(Json(Deletions { deletions }))
}
