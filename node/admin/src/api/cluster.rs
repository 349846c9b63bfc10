//! The cluster overview, which the web console displays, session rebalancing, and refills.

use super::OrProblem;
use super::body::Body;
use crate::access::{Admin, AdminState, Caller, Concerned, Operate, Read};
use crate::overview::{ClusterOverview, OverviewSource, RebalanceOverview, Traffic};
use crate::problem::Problem;
use crate::refill::{RefillProgress, RefillRequest};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use tim_catalogue::node::STARTING;
use tim_catalogue::storage::BACKUP_STORE;

/// Returns the cluster's nodes, slot map and latest repartition.
///
/// The node queries its peers with a timeout of 2 s and caches the result for 1 s.
#[utoipa::path(get, path = "/api/v1/cluster", tag = "cluster", operation_id = "getCluster",
    responses((status = 200, description = "The cluster as this node sees it.", body = ClusterOverview), OrProblem))]
pub(super) async fn overview(
    caller: Caller<Read>,
    State(state): State<AdminState>,
) -> Result<impl IntoResponse, Problem> {
    let work = async { Ok(source(&state)?.overview().await) };
    let overview = caller.read("get_cluster", work).await?;
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(overview)))
}

/// Returns the last hour's message rate and latency.
///
/// Each node keeps its own part in memory, and loses it when it stops.
#[utoipa::path(get, path = "/api/v1/cluster/traffic", tag = "cluster", operation_id = "getTraffic",
    responses((status = 200, description = "Up to 360 points.", body = Traffic), OrProblem))]
pub(super) async fn traffic(
    caller: Caller<Read>,
    State(state): State<AdminState>,
) -> Result<Json<Traffic>, Problem> {
    let work = async { Ok(source(&state)?.traffic().await) };
    Ok(Json(caller.read("get_traffic", work).await?))
}

/// Returns the progress of session rebalancing.
#[utoipa::path(get, path = "/api/v1/cluster/rebalance", tag = "cluster", operation_id = "getRebalance",
    responses((status = 200, description = "The current or last run.", body = RebalanceOverview), OrProblem))]
pub(super) async fn rebalance_progress(
    caller: Caller<Read>,
    State(state): State<AdminState>,
) -> Result<Json<RebalanceOverview>, Problem> {
    Ok(Json(caller.read("get_rebalance", forward(state, false)).await?))
}

/// Spreads the sessions over the nodes once.
///
/// Clients of the fullest nodes reconnect, until every node is within 15% of the mean. The request is safe to
/// repeat. It expires after an hour, and can be lost when a node joins or leaves.
#[utoipa::path(post, path = "/api/v1/cluster/rebalance", tag = "cluster", operation_id = "rebalance",
    responses((status = 200, description = "The run has been requested.", body = RebalanceOverview), OrProblem))]
pub(super) async fn rebalance(
    caller: Caller<Operate>,
    State(state): State<AdminState>,
) -> Result<Json<RebalanceOverview>, Problem> {
    let progress = caller.change("rebalance", Concerned::default(), forward(state, true));
    Ok(Json(progress.await?))
}

/// Returns this node's running or last refill.
#[utoipa::path(get, path = "/api/v1/cluster/refill", tag = "cluster", operation_id = "getRefill",
    responses((status = 200, description = "The refill.", body = RefillProgress), OrProblem))]
pub(super) async fn refill_progress(
    caller: Caller<Read>,
    State(state): State<AdminState>,
) -> Result<Json<RefillProgress>, Problem> {
    let work = async { Ok(source(&state)?.refill_progress()) };
    Ok(Json(caller.read("get_refill", work).await?))
}

/// Starts to refill a lost database from a backup, or accepts its loss.
///
/// The other databases keep serving, and one that is not lost is never written. The request is safe to
/// repeat, and then continues an interrupted refill. A node runs one refill at a time.
#[utoipa::path(post, path = "/api/v1/cluster/refill", tag = "cluster", operation_id = "refill",
    request_body = RefillRequest,
    responses((status = 200, description = "The refill.", body = RefillProgress), OrProblem))]
pub(super) async fn refill(
    caller: Caller<Admin>,
    State(state): State<AdminState>,
    Body(request): Body<RefillRequest>,
) -> Result<Json<RefillProgress>, Problem> {
    let work = async move {
        if request.accept_loss && request.from.is_some() {
            return Err(Problem::field("from", "must be absent with acceptLoss"));
        }
        let progress = source(&state)?.refill(request).await;
        progress.map_err(|report| {
            if *report.cause() == BACKUP_STORE {
                Problem::of(StatusCode::SERVICE_UNAVAILABLE, report)
            } else {
                Problem::of(StatusCode::CONFLICT, report)
            }
        })
    };
    Ok(Json(caller.change("refill", Concerned::default(), work).await?))
}

async fn forward(state: AdminState, start: bool) -> Result<RebalanceOverview, Problem> {
    let progress = source(&state)?.rebalance(start).await;
    progress.map_err(|report| Problem::of(StatusCode::SERVICE_UNAVAILABLE, report))
}

fn source(state: &AdminState) -> Result<&dyn OverviewSource, Problem> {
    let source = state.overview.get().ok_or_else(|| {
        let observed = "the node is starting; see /readyz";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, &STARTING, observed)
    })?;
    Ok(source.as_ref())
}
