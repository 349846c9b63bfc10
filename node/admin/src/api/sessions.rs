//! Online status and forced logout.

use super::OrProblem;
use super::blocks::{Page, names};
use super::body::{Params, Path};
use super::identifiers::AccountIdentifier;
use crate::access::{AccountRef, Caller, Operate, Read};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_node_service::accounts::online::Devices;
use tim_node_service::accounts::{named_devices, online};
use utoipa::ToSchema;

/// An account's online status.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Sessions {
    /// Whether the account has at least one session.
    online: bool,
    /// The account's sessions.
    sessions: Vec<Session>,
}

/// A session.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Session {
    /// Data centre that holds the connection. Omitted if it is this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    data_center: Option<String>,
    /// Node that holds the connection.
    node: String,
    /// Device class (`termtyp`).
    device_class: i8,
    /// Login time, in Unix milliseconds. Near-simultaneous logins are given slightly increasing times.
    logged_in_unix_millis: u64,
}

/// An online account.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Online {
    /// Account ID.
    account: AccountIdentifier,
    /// Device classes (`termtyp`) of the account's sessions, grouped by node.
    device_classes: BTreeMap<String, Vec<i8>>,
}

/// A page of online accounts.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct WhoIsOnline {
    /// Each account appears once, in an unspecified order.
    accounts: Vec<Online>,
    /// Cursor for the next page. Omitted on the last page. The next page is empty if all remaining accounts
    /// have gone offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// Nodes that did not respond. Their sessions are not listed.
    missing_nodes: Vec<String>,
}

/// Result of a forced logout.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Ended {
    /// Number of sessions logged out.
    sessions: u64,
    /// Nodes that did not respond. Their sessions may still be open.
    missing_nodes: Vec<String>,
}

fn shown((account, devices): (tim_core::id::AccountId, Devices)) -> Online {
    let device_classes = devices.into_iter().map(|(service, devices)| {
        let classes = devices.iter().map(|device| device.termtyp.unwrap_or_default());
        (service.as_str().to_owned(), classes.collect())
    });
    Online {
        account: AccountIdentifier::from(&account),
        device_classes: device_classes.collect(),
    }
}

/// Returns an account's online status and sessions.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/sessions", tag = "sessions",
    operation_id = "listSessions", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The account's sessions on all nodes.", body = Sessions), OrProblem))]
pub(super) async fn of_account(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<Sessions>, Problem> {
    let account = caller.account("account", &account).await?;
    let work = operations::sessions(&caller.service, &account);
    let mut found = caller.read("look_up_account", work).await?;
    // Two gateways may have registered the same session.
    let mut seen = std::collections::HashSet::new();
    found.retain(|entry| seen.insert(entry.origin_id()));
    let classes: Vec<_> = found.iter().map(|entry| (&account, entry.class)).collect();
    let termtyps = named_devices::termtyps(&caller.service.runtime, &classes).await;
    let data_centers = caller.service.runtime.data_centers.as_deref();
    let sessions: Vec<Session> = found
        .into_iter()
        .zip(termtyps)
        .map(|(entry, termtyp)| Session {
            data_center: Option::zip(data_centers, entry.foreign.as_deref())
                .map(|(data_centers, foreign)| data_centers.name_of(foreign.data_center)),
            node: entry.foreign.map_or(entry.node, |foreign| foreign.node).into(),
            device_class: termtyp.0,
            logged_in_unix_millis: entry.logged_in_ms,
        })
        .collect();
    Ok(Json(Sessions {
        online: !sessions.is_empty(),
        sessions,
    }))
}

/// Closes an account's sessions on all nodes.
///
/// Other data centres close theirs when the logout reaches them; the response does not count those.
/// Clients are instructed not to reconnect automatically (ack 20). The account can still log in.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/sessions", tag = "sessions",
    operation_id = "endSessions", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The number of sessions closed.", body = Ended), OrProblem))]
pub(super) async fn end(
    caller: Caller<Operate>,
    Path(account): Path<AccountRef>,
) -> Result<Json<Ended>, Problem> {
    let account = caller.account("account", &account).await?;
    let work = operations::log_out(Arc::clone(&caller.service), account.clone());
    let ended = caller.change("end_sessions", Some(&account), work).await?;
    Ok(Json(Ended {
        sessions: ended.sessions,
        missing_nodes: names(&ended.missing),
    }))
}

/// Lists online accounts across the cluster.
#[utoipa::path(get, path = "/api/v1/sessions", tag = "sessions", params(Page),
    operation_id = "listOnline", responses((status = 200, description = "A page of accounts.", body = WhoIsOnline), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Params(page): Params<Page>,
) -> Result<Json<WhoIsOnline>, Problem> {
    let (limit, after) = page.bounds()?;
    let after = after
        .map(|after| operations::account("cursor", &after))
        .transpose()?;
    let service = &caller.service;
    let listed = caller.read("list_online", async {
        // The extra account shows whether another page follows.
        Ok(online::list(&service.runtime, after.as_ref(), limit + 1).await)
    });
    let mut page = listed.await?;
    // Each node's response is bounded, so a short page is not necessarily the last.
    let more = page.more || page.accounts.len() > limit;
    page.accounts.truncate(limit);
    let accounts: Vec<Online> = page.accounts.into_iter().map(shown).collect();
    let next = accounts
        .last()
        .filter(|_| more)
        .map(|last| last.account.as_str().to_owned());
    Ok(Json(WhoIsOnline {
        accounts,
        next,
        missing_nodes: names(&page.missing),
    }))
}
