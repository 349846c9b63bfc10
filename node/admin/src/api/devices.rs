//! An account's named devices.

use super::OrProblem;
use super::body::Path;
use crate::access::{AccountRef, Caller, Operate, Read};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_catalogue::protocol;
use tim_core::device::credential::Purpose;
use tim_node_service::accounts::device_lists;
use utoipa::ToSchema;

/// An account's named devices.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Devices {
    /// Most recent login first.
    devices: Vec<Device>,
}

/// A device with its own delivery cursors.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Device {
    /// Device ID.
    id: String,
    /// Device class (`termtyp`) of its latest login.
    device_class: i8,
    /// `resource` of its latest login.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<String>,
    /// Time of its latest login, in Unix milliseconds. Updated at most once a day.
    last_login_unix_millis: i64,
    /// Whether it has a session.
    online: bool,
    /// When its credential expires, in Unix milliseconds. Absent without a valid credential.
    #[serde(skip_serializing_if = "Option::is_none")]
    credential_expires_unix_millis: Option<i64>,
    /// Whether it has a bot's credential.
    bot: bool,
}

/// Lists an account's named devices.
///
/// An account and its address have one list.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/devices", tag = "sessions",
    operation_id = "listDevices", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The account's devices.", body = Devices), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<Devices>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = &caller.service;
    let work = async {
        service.accounts.require(&account).await?;
        let list = device_lists::list(&service.runtime, &account).await;
        let list = list.map_err(Problem::database)?;
        let holders: BTreeSet<_> = list
            .iter()
            .flat_map(|device| &device.classes)
            .map(|(holder, _)| holder)
            .collect();
        let mut online = Vec::new();
        for holder in holders {
            let sessions = service.runtime.look_up(holder).await;
            online.extend(sessions.iter().map(|session| (holder.clone(), session.class)));
        }
        Ok((list, online))
    };
    let (list, online) = caller.read("list_devices", work).await?;
    let devices = list.into_iter().map(|device| {
        let credential = device.credential.as_ref();
        Device {
            online: device.classes.iter().any(|class| online.contains(class)),
            id: device.identity.id,
            device_class: device.identity.termtyp.0,
            resource: device.identity.resource,
            last_login_unix_millis: device.login_ms,
            credential_expires_unix_millis: credential
                .and_then(|credential| service.accounts.credentials.credential_expiry_ms(credential)),
            bot: credential.is_some_and(|credential| credential.purpose == Purpose::Bot),
        }
    });
    Ok(Json(Devices {
        devices: devices.collect(),
    }))
}

/// Removes a named device and logs it out.
///
/// Its credential is revoked, and its login token no longer resumes a session. It can log in again with the
/// account's password, as a new device.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/devices/{device}", tag = "sessions",
    operation_id = "removeDevice",
    params(("account" = AccountRef, Path, description = "Account ID."), ("device" = String, Path, description = "Device ID.")),
    responses((status = 204, description = "The device is removed."), OrProblem))]
pub(super) async fn remove(
    caller: Caller<Operate>,
    Path((account, device)): Path<(AccountRef, String)>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let owner = account.clone();
    let work = async move {
        if service.accounts.remove_device(&owner, &device, None).await? {
            return Ok(StatusCode::NO_CONTENT);
        }
        let observed = "the account has no device with this ID";
        Err(Problem::new(
            StatusCode::NOT_FOUND,
            &protocol::NO_SUCH_OBJECT,
            observed,
        ))
    };
    caller.change("remove_device", Some(&account), work).await
}
