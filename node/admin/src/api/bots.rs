//! Bot accounts, their credentials and their webhooks.

use super::OrProblem;
use super::body::{Body, Path};
use super::idempotency::{IdempotencyKey, Replayable};
use super::identifiers::AccountIdentifier;
use crate::access::{AccountRef, Admin, Caller, Read};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::tenant::Tenant;
use tim_node_service::accounts::credentials::LIFETIME_SECONDS_MAX;
use tim_node_service::webhooks::bots::check_url;
use tim_wire::TimUserBean;
use utoipa::ToSchema;

/// A new bot account.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct NewBot {
    /// Login name, 1 to 256 bytes, by which users find the bot.
    name: String,
    /// Namespace of the login name.
    domain: Option<String>,
    /// Display name. Default: `name`.
    nickname: Option<String>,
    /// The profile's `cover`. The chat page shows a base64 `data:` URL of a PNG, JPEG or WebP image.
    picture: Option<String>,
    /// The endpoint that receives the bot's events.
    webhook_url: Option<String>,
}

/// A bot account and its secrets, which cannot be read again.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct CreatedBot {
    /// Account ID.
    account: AccountIdentifier,
    /// The credential of the device `bot`: a bearer token for this API, and a login token for the SDKs.
    token: String,
    /// When it expires, in Unix milliseconds.
    expires_unix_millis: i64,
    /// The key of the webhook's signatures. Present if `webhookUrl` was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_secret: Option<String>,
}

/// A bot's webhook.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewWebhook {
    /// The endpoint, `http://` or `https://`.
    url: String,
}

/// The key of a webhook's signatures.
#[derive(Serialize, ToSchema)]
pub(super) struct WebhookSecret {
    /// It cannot be read again.
    secret: String,
}

/// The state of an account's webhook.
#[derive(Serialize, ToSchema)]
pub(super) struct WebhookState {
    /// The endpoint's scheme, host and port. Null if the account has no webhook.
    origin: Option<String>,
    /// Whether its events are held back, because the bot is blocked or has no valid credential.
    paused: bool,
}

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
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BotCredential {
    /// The bearer token. It cannot be read again.
    token: String,
    /// When it expires, in Unix milliseconds.
    expires_unix_millis: i64,
}

/// Creates a bot account with a credential, and optionally a webhook.
///
/// A refused request creates nothing. If a database fails after the account was created, a repeat with the
/// same `Idempotency-Key` completes the bot.
#[utoipa::path(post, path = "/api/v1/bots", tag = "accounts", operation_id = "createBot", params(IdempotencyKey),
    request_body = NewBot, responses((status = 201, description = "The bot.", body = CreatedBot), OrProblem))]
pub(super) async fn create(
    caller: Caller<Admin>,
    Replayable(replay, given): Replayable<NewBot>,
) -> Result<(StatusCode, Json<CreatedBot>), Problem> {
    if let Some(url) = &given.webhook_url {
        check_url("webhookUrl", url)?;
    }
    let service = Arc::clone(&caller.service);
    let id = operations::id_of(&service, &given.name, given.domain.as_deref());
    // A name without an ID is refused by the creation.
    let wanted = id.clone().zip(given.webhook_url);
    let work = replay.resume(&caller.service, move |begun_ms| async move {
        let tenant = Tenant::new(given.domain.as_deref().unwrap_or_default());
        let webhook = match wanted {
            Some((bot, url)) => Some(service.admit_bot_webhook(&bot, &tenant, url).await?),
            None => None,
        };
        let profile = TimUserBean {
            nick_name: Some(given.nickname.unwrap_or_else(|| given.name.clone())),
            cover: given.picture,
            ..TimUserBean::default()
        };
        let (account, issued) = service
            .accounts
            .create_bot(given.name, given.domain, &profile, begun_ms)
            .await?;
        let webhook_secret = match webhook {
            Some(webhook) => Some(service.store_bot_webhook(&account, webhook).await?),
            None => None,
        };
        Ok(CreatedBot {
            account: AccountIdentifier::from(&account),
            token: issued.token,
            expires_unix_millis: issued.expires_ms,
            webhook_secret,
        })
    });
    let created = caller.change("create_bot", id.as_ref(), work).await?;
    Ok((StatusCode::CREATED, Json(created)))
}

/// Returns the state of a bot account's webhook.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/webhook", tag = "accounts",
    operation_id = "getBotWebhook", params(("account" = AccountRef, Path, description = "Account ID of the bot.")),
    responses((status = 200, description = "The state.", body = WebhookState), OrProblem))]
pub(super) async fn get_webhook(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<WebhookState>, Problem> {
    let account = caller.account("account", &account).await?;
    let work = async { Ok(caller.service.bot_webhook_status(&account).await?) };
    let status = caller.read("get_bot_webhook", work).await?;
    Ok(Json(WebhookState {
        paused: status.as_ref().is_some_and(|status| status.is_paused),
        origin: status.map(|status| status.origin),
    }))
}

/// Sets or replaces a bot account's webhook, with a new signing secret.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/webhook", tag = "accounts",
    operation_id = "setBotWebhook", params(("account" = AccountRef, Path, description = "Account ID of the bot.")),
    request_body = NewWebhook, responses((status = 200, description = "The secret.", body = WebhookSecret), OrProblem))]
pub(super) async fn set_webhook(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Body(given): Body<NewWebhook>,
) -> Result<Json<WebhookSecret>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let bot = account.clone();
    let work = async move { Ok(service.set_bot_webhook(&bot, given.url).await?) };
    let secret = caller.change("set_bot_webhook", &account, work).await?;
    Ok(Json(WebhookSecret { secret }))
}

/// Removes a bot account's webhook.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/webhook", tag = "accounts",
    operation_id = "removeBotWebhook", params(("account" = AccountRef, Path, description = "Account ID of the bot.")),
    responses((status = 204, description = "The account has no webhook."), OrProblem))]
pub(super) async fn remove_webhook(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let bot = account.clone();
    let work = async move { Ok(service.remove_bot_webhook(&bot).await?) };
    caller.change("remove_bot_webhook", &account, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Issues a credential that acts only as this account.
///
/// It is valid on the operations that list the role `bot`, with the permissions and rate limits of an
/// ordinary user. That of a bot account also has the role `botAccount`, and logs in. To revoke it, remove its
/// device. A bot's webhook pauses while the bot has no valid credential.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/bot-credentials", tag = "accounts",
    operation_id = "issueBotCredential", params(("account" = AccountRef, Path, description = "Account ID."), IdempotencyKey),
    request_body = NewBotCredential, responses((status = 201, description = "The credential.", body = BotCredential), OrProblem))]
pub(super) async fn issue(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Replayable(replay, given): Replayable<NewBotCredential>,
) -> Result<(StatusCode, Json<BotCredential>), Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let owner = account.clone();
    let work = async move {
        let seconds = given.seconds.unwrap_or(LIFETIME_SECONDS_MAX);
        let issued =
            service
                .accounts
                .credentials
                .issue_bot_credential(&owner, given.domain, &given.device, seconds);
        let issued = issued.await?;
        Ok(BotCredential {
            token: issued.token,
            expires_unix_millis: issued.expires_ms,
        })
    };
    let work = replay.once(&caller.service, work);
    let credential = caller.change("issue_bot_credential", &account, work).await?;
    Ok((StatusCode::CREATED, Json(credential)))
}
