//! An account's use of its storage budget.

use super::OrProblem;
use super::body::Path;
use crate::access::{AccountRef, Caller, Read};
use crate::problem::Problem;
use axum::Json;
use serde::Serialize;
use utoipa::ToSchema;

/// The database space that an account uses in this data centre. Attachments have their own quota.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct AccountStorage {
    /// Result of the last count, in bytes.
    used_bytes: u64,
    /// `limits.stored_bytes_per_account_max`, or the quota of the account's tenant. 0 is no limit.
    limit_bytes: u64,
    /// False if the count has not finished or has failed, so that `usedBytes` is older. Repeat the request on
    /// the same node.
    current: bool,
}

/// Counts an account's stored data.
///
/// It reads all of the account's conversations, and waits up to 5 s for the result. A node reuses a result
/// for 10 s.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/storage", tag = "accounts",
    operation_id = "getAccountStorage", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The account's usage and limit.", body = AccountStorage), OrProblem))]
pub(super) async fn usage(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<AccountStorage>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = &caller.service;
    let work = async {
        service.accounts.require(&account).await?;
        Ok(service.budgets.usage(&account).await?)
    };
    let usage = caller.read("account_storage", work).await?;
    Ok(Json(AccountStorage {
        used_bytes: usage.bytes,
        limit_bytes: usage.limit,
        current: usage.is_current,
    }))
}
