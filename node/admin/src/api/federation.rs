//! The space that other clusters use.

use super::OrProblem;
use super::identifiers::AccountIdentifier;
use crate::access::{Caller, Read};
use crate::problem::Problem;
use axum::Json;
use serde::Serialize;
use tim_node_runtime::databases::Consumer;
use utoipa::ToSchema;

/// The usage of a cluster, or of one account or conversation at it.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RemoteConsumer {
    /// The ID of the cluster that delivered the data.
    cluster: String,
    /// The address for which the cluster signed the events.
    #[serde(skip_serializing_if = "Option::is_none")]
    account: Option<AccountIdentifier>,
    /// The ID of the conversation whose events the cluster relayed, or whose participants it named.
    #[serde(skip_serializing_if = "Option::is_none")]
    conversation: Option<String>,
    /// Estimated database space.
    bytes: u64,
}

/// The usage of the disk quotas for other clusters. A limit of 0 means none.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RemoteStorage {
    /// False without federation, and until the node has measured the usage.
    enforced: bool,
    /// Estimated database space of all other clusters.
    bytes: u64,
    /// `federation.limits.stored_bytes_total`.
    total_limit: u64,
    /// `federation.limits.stored_bytes_per_peer`.
    peer_limit: u64,
    /// `federation.limits.stored_bytes_per_account`.
    account_limit: u64,
    /// The 100 largest clusters, largest first.
    peers: Vec<RemoteConsumer>,
    /// The 100 largest accounts and conversations, largest first.
    accounts: Vec<RemoteConsumer>,
}

fn consumers(all: Vec<Consumer>) -> Vec<RemoteConsumer> {
    let convert = |one: Consumer| RemoteConsumer {
        cluster: one.cluster,
        account: one.account.map(AccountIdentifier::from),
        conversation: one.conversation,
        bytes: one.bytes,
    };
    all.into_iter().map(convert).collect()
}

/// Returns how much other clusters store here.
///
/// The node measures all databases every 10 s, or less often if that takes longer than 0.2 s.
#[utoipa::path(get, path = "/api/v1/federation/storage", tag = "cluster",
    operation_id = "getRemoteStorage",
    responses((status = 200, description = "The last measurement.", body = RemoteStorage), OrProblem))]
pub(super) async fn storage(caller: Caller<Read>) -> Result<Json<RemoteStorage>, Problem> {
    let databases = &caller.service.runtime.databases;
    let usage = databases.remote_storage.usage().borrow().clone();
    let enforced = usage.is_some();
    let usage = usage.unwrap_or_default();
    let storage = RemoteStorage {
        enforced,
        bytes: usage.total,
        total_limit: usage.limits.total,
        peer_limit: usage.limits.peer,
        account_limit: usage.limits.account,
        peers: consumers(usage.peers),
        accounts: consumers(usage.accounts),
    };
    caller
        .read("get_remote_storage", async { Ok(Json(storage)) })
        .await
}
