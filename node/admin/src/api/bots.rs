//! Credentials for bots.

use super::OrProblem;
use super::body::{Body, Path};
use crate::access::{Admin, Caller};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_node_service::accounts::credentials::LIFETIME_SECONDS_MAX;
use utoipa::ToSchema;

/// A bot that acts as an account.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewBotCredential {
    /// The bot's device ID, 1 to 64 bytes. The new credential replaces this device's earlier one.
    device: String,
    /// Lifetime in seconds. Default and maximum: ten years.
    seconds: Option<u64>,
    /// The domain in the sender's address of the bot's messages.
    domain: Option<String>,
}

/// A bot's credential.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BotCredential {
    /// The bearer token. It cannot be read again.
    token: String,
    /// When it expires, in Unix milliseconds.
    expires_unix_millis: i64,
}

/// Issues a credential that acts only as this account.
///
/// It is valid on the operations that list the role `bot`, with the permissions and rate limits of an ordinary user.
/// To revoke it, remove its device.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/bot-credentials", tag = "accounts", security(("token" = ["admin"])),
    operation_id = "issueBotCredential", params(("account" = String, Path, description = "Account ID.")),
    request_body = NewBotCredential, responses((status = 201, description = "The credential.", body = BotCredential), OrProblem))]
pub(super) async fn issue(
    caller: Caller<Admin>,
    Path(account): Path<String>,
    Body(given): Body<NewBotCredential>,
) -> Result<(StatusCode, Json<BotCredential>), Problem> {
    let account = operations::account("account", &account)?;
    let (service, owner) = (Arc::clone(&caller.service), account.clone());
    let work = async move {
        let seconds = given.seconds.unwrap_or(LIFETIME_SECONDS_MAX);
        let issued = service
            .accounts
            .issue_bot_credential(&owner, given.domain, &given.device, seconds);
        Ok(issued.await?)
    };
    let issued = caller.change("issue_bot_credential", &account, work).await?;
    let credential = BotCredential {
        token: issued.token,
        expires_unix_millis: issued.expires_ms,
    };
    Ok((StatusCode::CREATED, Json(credential)))
}
