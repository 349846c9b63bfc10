//! Push registrations, for backends whose clients cannot send `registerPush`.

use super::OrProblem;
use super::body::{Body, Path};
use crate::access::{AccountRef, Caller, Operate, Read};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_catalogue::protocol;
use tim_config::Cursors;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_service::Service;
use tim_store::push::DeviceId;
use utoipa::ToSchema;

/// An account's push registrations in this data centre.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PushRegistrations {
    /// At most one per device.
    registrations: Vec<PushRegistration>,
}

/// A device that receives push notifications. Its address is not returned.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct PushRegistration {
    /// Device ID, or the `termtyp` of clients that do not name their device.
    device: String,
    /// `web`, `apns` or `fcm`.
    provider: String,
    /// When it ends unless it is renewed, in Unix milliseconds.
    expires_unix_millis: i64,
    /// When the next notification or retry is due, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_unix_millis: Option<i64>,
}

/// Where to send a device's push notifications.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PushAddress {
    /// `web`, `apns` or `fcm`.
    provider: String,
    /// Web Push endpoint, APNs device token or FCM registration.
    address: String,
}

/// Lists an account's push registrations.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/push", tag = "sessions",
    operation_id = "listPushRegistrations", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The registrations.", body = PushRegistrations), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<PushRegistrations>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = &caller.service;
    let work = async {
        service.accounts.require(&account).await?;
        let found = service.push_registrations(&account).await?;
        let list = service.runtime.databases.device_list(&account).await;
        Ok((found, list.map_err(Problem::database)?))
    };
    let (found, list) = caller.read("list_push", work).await?;
    let registrations = found.into_iter().map(|(device, registration)| PushRegistration {
        device: list
            .identity_of(device.class)
            .map_or_else(|| device.class.to_string(), |identity| identity.id.clone()),
        provider: registration.provider.name().to_owned(),
        expires_unix_millis: registration.expires_ms(),
        due_unix_millis: registration.pending.map(|pending| pending.due_ms),
    });
    Ok(Json(PushRegistrations {
        registrations: registrations.collect(),
    }))
}

/// Registers a device for push notifications.
///
/// It replaces the device's registration, and lasts 60 days unless it is repeated.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/push/{device}", tag = "sessions",
    operation_id = "registerPush", request_body = PushAddress,
    params(("account" = AccountRef, Path, description = "Account ID."),
        ("device" = String, Path, description = "Device ID, or the `termtyp` of clients that do not name their device.")),
    responses((status = 204, description = "The device is registered."), OrProblem))]
pub(super) async fn register(
    caller: Caller<Operate>,
    Path((account, device)): Path<(AccountRef, String)>,
    Body(body): Body<PushAddress>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let owner = account.clone();
    let work = async move {
        let device = find_device(&service, owner, &device).await?;
        service
            .register_push(&device, &body.provider, &body.address)
            .await?;
        Ok(StatusCode::NO_CONTENT)
    };
    caller.change("register_push", Some(&account), work).await
}

/// Deletes a device's push registration.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/push/{device}", tag = "sessions",
    operation_id = "unregisterPush",
    params(("account" = AccountRef, Path, description = "Account ID."),
        ("device" = String, Path, description = "Device ID, or the `termtyp` of clients that do not name their device.")),
    responses((status = 204, description = "The device has no registration."), OrProblem))]
pub(super) async fn unregister(
    caller: Caller<Operate>,
    Path((account, device)): Path<(AccountRef, String)>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let owner = account.clone();
    let work = async move {
        service
            .unregister_push(find_device(&service, owner, &device).await?)
            .await?;
        Ok(StatusCode::NO_CONTENT)
    };
    caller.change("unregister_push", Some(&account), work).await
}

/// Resolves a device ID, or else a `termtyp` whose clients are not named devices.
async fn find_device(service: &Service, account: AccountId, name: &str) -> Result<DeviceId, Problem> {
    service.accounts.require(&account).await?;
    let list = service.runtime.databases.device_list(&account).await;
    let list = list.map_err(Problem::database)?;
    let has_unnamed = service.runtime.config.sessions.cursors != Cursors::PerDevice;
    let termtyp = name.parse().ok().map(DeviceClass);
    let termtyp = termtyp.filter(|class| has_unnamed && list.identity_of(*class).is_none());
    let class = list.class_of(name).or(termtyp).ok_or_else(|| {
        let observed = "the account has no device with this ID, and no unnamed client can have it as its termtyp; \
                        GET /api/v1/accounts/{account}/devices lists the IDs";
        Problem::new(StatusCode::NOT_FOUND, &protocol::NO_SUCH_OBJECT, observed)
    })?;
    Ok(DeviceId { account, class })
}
