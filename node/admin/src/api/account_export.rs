//! Exports the data of one account.

use super::OrProblem;
use super::body::{Params, Path};
use crate::access::{AccountRef, Admin, Caller};
use crate::problem::Problem;
use axum::Json;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// A page of an account's export.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct AccountExportQuery {
    /// `next` of the previous page.
    after: Option<String>,
}

/// A page of an account's export.
#[derive(Serialize, ToSchema)]
pub(super) struct AccountExport {
    /// JSON Lines, as in docs/reference/export.md. May be empty although more pages follow.
    lines: String,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// Exports a page of an account's profile, devices, relations, reports and sent content.
///
/// It includes the rooms that the account has left. The audit log records every page.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/export", tag = "accounts",
    operation_id = "exportAccount", params(("account" = AccountRef, Path, description = "Account ID."), AccountExportQuery),
    responses((status = 200, description = "One page.", body = AccountExport), OrProblem))]
pub(super) async fn export(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Params(query): Params<AccountExportQuery>,
) -> Result<Json<AccountExport>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let id = account.clone();
    let shows_suspended = caller.tenant().is_none();
    let work = async move {
        let after = query.after.as_deref();
        Ok(service.export_account(&id, after, shows_suspended).await?)
    };
    let page = caller.change("export_account", Some(&account), work).await?;
    Ok(Json(AccountExport {
        lines: page.lines,
        next: page.next,
    }))
}
