//! Rewinds: the accounts that one has hit, its acknowledgement, and the announcement of a switchover.

use super::OrProblem;
use super::body::Body;
use super::identifiers::{AccountIdentifier, identifiers};
use crate::access::{Admin, Caller, Concerned, Operate, Read};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use futures::future::join;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_node_service::accounts::blocks;
use tim_node_service::rewinds::{self, Refused};
use utoipa::ToSchema;

const SWITCHOVER_SECONDS: u32 = 600;

/// The accounts that rewinds have hit. Each list is sorted, and has at most 100,000 IDs per database.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RewoundAccounts {
    /// Missing accounts with conversations in other databases. They are hidden, and deleted once the rewind
    /// is confirmed.
    lost: Vec<AccountIdentifier>,
    /// Accounts that are blocked because their name had another owner on an old copy.
    contested: Vec<AccountIdentifier>,
}

/// The rewind to acknowledge.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RewindAcknowledgement {
    /// The epoch of the latest rewind, from `tim status` or `/status`.
    epoch: u64,
}

/// A planned switchover.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Switchover {
    /// Database name.
    database: String,
    /// How long the announcement holds. Defaults to 600, and is at most 3600. 0 withdraws it.
    seconds: Option<u32>,
}

/// An announced switchover.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct AnnouncedSwitchover {
    /// When the announcement expires, in Unix milliseconds.
    until_unix_millis: i64,
}

fn problem(refusal: Refused) -> Problem {
    match refusal {
        Refused::Invalid(field, observed) => Problem::field(field, &observed),
        Refused::Database(report) => Problem::database(report),
    }
}

/// Lists the accounts that rewinds have hit.
///
/// The lists are complete once the repair is.
#[utoipa::path(get, path = "/api/v1/cluster/rewind/accounts", tag = "cluster", operation_id = "listRewoundAccounts",
    responses((status = 200, description = "The accounts.", body = RewoundAccounts), OrProblem))]
pub(super) async fn accounts(caller: Caller<Read>) -> Result<Json<RewoundAccounts>, Problem> {
    let runtime = Arc::clone(&caller.service.runtime);
    let work = async move {
        let (lost, contested) = join(runtime.databases.list_lost(), blocks::list_contested(&runtime)).await;
        let lost = identifiers(&lost.map_err(Problem::database)?);
        let contested = identifiers(&contested.map_err(Problem::database)?);
        Ok(RewoundAccounts { lost, contested })
    };
    Ok(Json(caller.read("list_rewound_accounts", work).await?))
}

/// Accepts the losses of all rewinds so far.
///
/// The nodes then delete the lost accounts' friendships, memberships and files, which cannot be undone. Safe
/// to repeat.
#[utoipa::path(post, path = "/api/v1/cluster/rewind/acknowledge", tag = "cluster", operation_id = "acknowledgeRewind",
    request_body = RewindAcknowledgement,
    responses((status = 204, description = "The rewinds are confirmed."), OrProblem))]
pub(super) async fn acknowledge(
    caller: Caller<Admin>,
    Body(request): Body<RewindAcknowledgement>,
) -> Result<StatusCode, Problem> {
    let runtime = Arc::clone(&caller.service.runtime);
    let work = async move {
        rewinds::acknowledge(&runtime, request.epoch)
            .await
            .map_err(problem)
    };
    caller
        .change("acknowledge_rewind", Concerned::default(), work)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Announces a switchover that loses no commits.
///
/// The database's next change of server then does not count as a rewind, unless the nodes find that commits
/// are missing.
#[utoipa::path(post, path = "/api/v1/cluster/switchover", tag = "cluster", operation_id = "announceSwitchover",
    request_body = Switchover,
    responses((status = 200, description = "The switchover can begin.", body = AnnouncedSwitchover), OrProblem))]
pub(super) async fn switchover(
    caller: Caller<Operate>,
    Body(request): Body<Switchover>,
) -> Result<Json<AnnouncedSwitchover>, Problem> {
    let runtime = Arc::clone(&caller.service.runtime);
    let seconds = request.seconds.unwrap_or(SWITCHOVER_SECONDS);
    let work = async move {
        let announced = rewinds::announce_switchover(&runtime, &request.database, seconds).await;
        announced.map_err(problem)
    };
    let until_unix_millis = caller
        .change("announce_switchover", Concerned::default(), work)
        .await?;
    Ok(Json(AnnouncedSwitchover { until_unix_millis }))
}
