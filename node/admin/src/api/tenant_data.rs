//! Counts, exports and erases the data of one tenant.

use super::OrProblem;
use super::body::{Body, Params};
use crate::access::{AccountRef, Admin, Caller, Concerned, Read, RoomRef};
use crate::operations::rooms;
use crate::problem::Problem;
use axum::Json;
use futures::future::join;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::Mid;
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_import_format::VERSION;
use tim_store::account_index::Kind;
use utoipa::{IntoParams, ToSchema};

/// A tenant.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SummaryQuery {
    /// The tenant; empty for the default one. Required unless the token has a tenant.
    domain: Option<String>,
}

/// A page of an export.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ExportQuery {
    /// The tenant; empty for the default one. Required unless the token has a tenant.
    domain: Option<String>,
    /// `next` of the previous page.
    after: Option<String>,
    /// The expected format. Only the summary's `exportVersion` is accepted, which is the default.
    version: Option<u64>,
}

/// A piece of an exported message's file.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct FileQuery {
    /// The record's `from`, if it has `to`.
    account: Option<AccountRef>,
    /// The record's `to`.
    peer: Option<AccountRef>,
    /// The record's `room`, if it has no `to`. Write a name as `name:NAME`, and add the parameter `domain`.
    room: Option<RoomRef>,
    /// The record's `id`.
    number: u64,
    /// The first byte. Default: 0.
    offset: Option<u64>,
}

/// A step of an erasure.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct TenantErasure {
    /// The tenant; empty for the default one. Required unless the token has a tenant.
    domain: Option<String>,
    /// The tenant's domain again.
    confirm: String,
    /// Only checks that the step would be accepted. Default: false.
    dry_run: Option<bool>,
}

/// The size of a tenant in this data centre.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct TenantSummary {
    /// Accounts other than bots.
    accounts: u64,
    /// Bots.
    bots: u64,
    /// Rooms.
    rooms: u64,
    /// Accounts whose deletion is in progress.
    deletions: u64,
    /// Its own valid invitation codes.
    invitation_codes: usize,
    /// Whether a rewind is unconfirmed, so that data may be missing and return later.
    rewind_unconfirmed: bool,
    /// The version of the format that an export has.
    export_version: u64,
    /// The same as `exportVersion`.
    export_version_max: u64,
}

/// A page of an export.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct TenantExport {
    /// JSON Lines, as in docs/reference/import.md. May be empty although more pages follow.
    lines: String,
    /// The number of things that an import would not restore as they are, by their description.
    warnings: BTreeMap<String, u64>,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// The result of a step of an erasure.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct TenantErasureStep {
    /// The number of deletions that it has begun.
    begun: usize,
}

fn tenant(domain: Option<&str>) -> Result<Tenant, Problem> {
    domain
        .map(Tenant::new)
        .ok_or_else(|| Problem::field("domain", "is missing; an empty one is the default tenant"))
}

/// Counts a tenant's accounts, bots, rooms and deletions in progress.
#[utoipa::path(get, path = "/api/v1/tenants/summary", tag = "tenants", operation_id = "summarizeTenant", params(SummaryQuery),
    responses((status = 200, description = "The counts.", body = TenantSummary), OrProblem))]
pub(super) async fn summary(
    caller: Caller<Read>,
    Params(query): Params<SummaryQuery>,
) -> Result<Json<TenantSummary>, Problem> {
    let tenant = tenant(query.domain.as_deref())?;
    let account_index = &caller.service.account_index;
    let work = async {
        let counts = account_index.count([Kind::People, Kind::Bots, Kind::Rooms, Kind::Deletions], &tenant);
        let (counts, codes) = join(counts, caller.service.accounts.invitation_codes(Some(&tenant))).await;
        let [accounts, bots, rooms, deletions] = counts?;
        Ok(TenantSummary {
            accounts,
            bots,
            rooms,
            deletions,
            invitation_codes: codes?.len(),
            rewind_unconfirmed: !caller.service.runtime.databases.trusts_absence(),
            export_version: VERSION,
            export_version_max: VERSION,
        })
    };
    Ok(Json(caller.read("summarize_tenant", work).await?))
}

/// Exports a page of a tenant's accounts with their password hashes, relations, rooms and messages.
///
/// The audit log records every page. `tim tenants export` also saves the files.
#[utoipa::path(get, path = "/api/v1/tenants/export", tag = "tenants", operation_id = "exportTenant", params(ExportQuery),
    responses((status = 200, description = "One page.", body = TenantExport), OrProblem))]
pub(super) async fn export(
    caller: Caller<Admin>,
    Params(query): Params<ExportQuery>,
) -> Result<Json<TenantExport>, Problem> {
    let service = Arc::clone(&caller.service);
    let tenant = tenant(query.domain.as_deref())?;
    let concerned = Concerned::default().tenant(&tenant);
    if query.version.is_some_and(|version| version != VERSION) {
        let reason = format!(
            "only format {VERSION} is written; omit the parameter, and import into a cluster that reads that format"
        );
        return Err(Problem::field("version", &reason));
    }
    let work = async move { Ok(service.export_page(&tenant, query.after.as_deref()).await?) };
    let page = caller.change("export_tenant", concerned, work).await?;
    Ok(Json(TenantExport {
        lines: page.lines,
        warnings: page
            .warnings
            .into_iter()
            .map(|(what, count)| (what.to_owned(), count))
            .collect(),
        next: page.next,
    }))
}

/// Returns up to 4 MiB of an exported message's file.
#[utoipa::path(get, path = "/api/v1/tenants/export/file", tag = "tenants", operation_id = "exportFile", params(FileQuery),
    responses((status = 200, description = "The piece; empty at the end of the file.", body = String,
        content_type = "application/octet-stream"), OrProblem))]
pub(super) async fn file(
    caller: Caller<Admin>,
    Params(query): Params<FileQuery>,
) -> Result<Vec<u8>, Problem> {
    let service = Arc::clone(&caller.service);
    let (conversation, concerned) = match (&query.account, &query.peer, &query.room) {
        (Some(account), Some(peer), None) => {
            let (account, peer) = caller.account_and_peer(account, peer).await?;
            // No administrator can read the conversation of two deleted accounts.
            if service.accounts.require(&account).await.is_err() {
                service.accounts.require(&peer).await?;
            }
            (
                placement::direct_conversation(&account, &peer),
                Concerned::from(&account).account(peer.as_str()),
            )
        }
        (None, None, Some(room)) => {
            let room = caller.room("room", room).await?;
            rooms::find(&service, &room).await?;
            (placement::room_conversation(&room), Concerned::from(&room))
        }
        _ => return Err(Problem::field("room", "give either room, or account and peer")),
    };
    let mid = Mid(query.number);
    let offset = query.offset.unwrap_or(0);
    let work = async move { Ok(service.export_file(&conversation, mid, offset).await?) };
    caller.change("export_file", concerned, work).await
}

/// Permanently deletes up to 100 of a tenant's accounts with their messages and up to 100 of its declared
/// rooms, and revokes its invitation codes.
///
/// Repeat it until `begun` is 0. The tenant is erased once its summary has no deletions.
#[utoipa::path(post, path = "/api/v1/tenants/erasure", tag = "tenants", operation_id = "eraseTenant", request_body = TenantErasure,
    responses((status = 200, description = "The deletions continue in the background.", body = TenantErasureStep), OrProblem))]
pub(super) async fn erase(
    caller: Caller<Admin>,
    Body(given): Body<TenantErasure>,
) -> Result<Json<TenantErasureStep>, Problem> {
    let service = Arc::clone(&caller.service);
    let tenant = tenant(given.domain.as_deref())?;
    if given.confirm != tenant.as_str() {
        return Err(Problem::field("confirm", "must repeat the tenant's domain"));
    }
    if given.dry_run == Some(true) {
        let work = async { Ok(service.account_index.admit_erasure()?) };
        caller.read("check_tenant_erasure", work).await?;
        return Ok(Json(TenantErasureStep { begun: 0 }));
    }
    // The log names the accounts even if the step fails after deleting some.
    let accounts = service.account_index.next_to_erase(&tenant).await;
    let concerned = Concerned::from(accounts.as_deref().unwrap_or_default()).tenant(&tenant);
    let work = async move {
        let accounts = accounts?;
        service.account_index.admit_erasure()?;
        service.accounts.revoke_invitation_codes_of(&tenant).await?;
        let rooms = service.erase_declared_rooms(&tenant).await?;
        service.account_index.erase(&accounts).await?;
        Ok(TenantErasureStep {
            begun: accounts.len() + rooms,
        })
    };
    Ok(Json(caller.change("erase_tenant", concerned, work).await?))
}
