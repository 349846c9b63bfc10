//! Blocked accounts.

use super::OrProblem;
use super::body::{Body, Params, Path};
use super::identifiers::AccountIdentifier;
use crate::access::{AccountRef, Caller, Operate, Read};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::NodeName;
use tim_node_runtime::clock;
use utoipa::{IntoParams, ToSchema};

/// Default and maximum page size.
const PAGE_DEFAULT: u32 = 100;
const PAGE_MAX: u32 = 1_000;

/// Duration of a block. Set exactly one field.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BlockUntil {
    /// Expiry time, in Unix seconds.
    until_unix_seconds: Option<i64>,
    /// Duration from now, in seconds.
    seconds: Option<u32>,
}

/// Paging parameters.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct Page {
    /// Page size, 1 to 1000. Default: 100.
    pub(super) limit: Option<u32>,
    /// The `next` value of the previous page. Omit for the first page.
    pub(super) cursor: Option<String>,
}

/// An active block.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Block {
    /// Account ID.
    account: AccountIdentifier,
    /// Expiry time, in Unix milliseconds.
    until_unix_millis: i64,
}

/// A page of blocks.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Blocks {
    /// Ordered by account.
    blocks: Vec<Block>,
    /// Cursor for the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// Result of notifying the nodes of a change.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ToldNodes {
    /// Nodes that could not be notified. They pick up the change within a minute.
    untold_nodes: Vec<String>,
}

impl Page {
    /// Returns the validated page size and the cursor.
    pub(super) fn bounds(self) -> Result<(usize, Option<String>), Problem> {
        let limit = self.limit.unwrap_or(PAGE_DEFAULT);
        if !(1..=PAGE_MAX).contains(&limit) {
            return Err(Problem::field(
                "limit",
                &format!("{limit}; valid: 1 to {PAGE_MAX}"),
            ));
        }
        Ok((limit as usize, self.cursor))
    }
}

impl BlockUntil {
    fn until_ms(&self) -> Result<i64, Problem> {
        let now = clock::wall_ms() / 1_000;
        match (self.until_unix_seconds, self.seconds) {
            (Some(until), None) => operations::block_end("untilUnixSeconds", until),
            (None, Some(seconds)) => operations::block_end("seconds", now + i64::from(seconds)),
            _ => Err(Problem::field(
                "untilUnixSeconds",
                "exactly one of untilUnixSeconds and seconds is required",
            )),
        }
    }
}

/// Converts node names for a response.
pub(super) fn names(nodes: &[NodeName]) -> Vec<String> {
    nodes.iter().map(|name| name.as_str().to_owned()).collect()
}

/// Blocks an account from logging in and closes its sessions on all nodes.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/block", tag = "blocks",
    operation_id = "blockAccount", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = BlockUntil,
    responses((status = 200, description = "The account is blocked.", body = ToldNodes), OrProblem))]
pub(super) async fn block(
    caller: Caller<Operate>,
    Path(account): Path<AccountRef>,
    Body(given): Body<BlockUntil>,
) -> Result<Json<ToldNodes>, Problem> {
    let account = caller.account("account", &account).await?;
    let work = operations::block(Arc::clone(&caller.service), account.clone(), given.until_ms()?);
    let untold = caller.change("block_account", Some(&account), work).await?;
    let untold_nodes = names(&untold);
    Ok(Json(ToldNodes { untold_nodes }))
}

/// Unblocks an account. Has no effect if the account is not blocked.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/block", tag = "blocks",
    operation_id = "unblockAccount", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The account is not blocked.", body = ToldNodes), OrProblem))]
pub(super) async fn unblock(
    caller: Caller<Operate>,
    Path(account): Path<AccountRef>,
) -> Result<Json<ToldNodes>, Problem> {
    let account = caller.account("account", &account).await?;
    let work = operations::block(Arc::clone(&caller.service), account.clone(), 0);
    let untold = caller.change("unblock_account", Some(&account), work).await?;
    let untold_nodes = names(&untold);
    Ok(Json(ToldNodes { untold_nodes }))
}

/// Lists blocked accounts.
#[utoipa::path(get, path = "/api/v1/blocks", tag = "blocks", params(Page),
    operation_id = "listBlocks", responses((status = 200, description = "A page of blocks.", body = Blocks), OrProblem))]
pub(super) async fn list(caller: Caller<Read>, Params(page): Params<Page>) -> Result<Json<Blocks>, Problem> {
    let (limit, after) = page.bounds()?;
    let all = caller
        .read("list_blocks", operations::blocks(&caller.service))
        .await?;
    let ends = BTreeMap::from_iter(all);
    let accounts = Vec::from_iter(ends.keys().cloned());
    let (visible, next) = caller.visible_page(&accounts, after.as_deref(), limit).await?;
    let blocks = visible
        .iter()
        .map(|account| Block {
            account: account.into(),
            until_unix_millis: ends[account],
        })
        .collect();
    Ok(Json(Blocks { blocks, next }))
}

/// The state of an account.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct AccountState {
    /// Its login domain; empty for the default one.
    domain: String,
    /// Null for an external user who has never logged in.
    created_unix_millis: Option<i64>,
    /// Null unless it is blocked.
    blocked_until_unix_millis: Option<i64>,
}

/// Returns an account's domain, creation time and block.
#[utoipa::path(get, path = "/api/v1/accounts/{account}", tag = "accounts",
    operation_id = "readAccount", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The account.", body = AccountState), OrProblem))]
pub(super) async fn state(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<AccountState>, Problem> {
    let account = caller.account("account", &account).await?;
    let databases = &caller.service.runtime.databases;
    let work = async {
        caller.service.accounts.require(&account).await?;
        let found = databases
            .find_account(&account)
            .await
            .map_err(Problem::database)?;
        let blocked_until = databases
            .blocked_until(&account)
            .await
            .map_err(Problem::database)?;
        Ok(AccountState {
            created_unix_millis: found.as_ref().map(|found| found.created_ns / 1_000_000),
            domain: found.and_then(|found| found.domain).unwrap_or_default(),
            blocked_until_unix_millis: blocked_until,
        })
    };
    Ok(Json(caller.read("read_account", work).await?))
}
