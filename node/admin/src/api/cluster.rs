//! The cluster overview, which the web console displays.

use super::OrProblem;
use crate::access::{AdminState, Caller, Read};
use crate::overview::ClusterOverview;
use crate::problem::Problem;
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use tim_catalogue::node::STARTING;

/// Returns the cluster's nodes, slot map and latest repartition.
///
/// The node queries its peers with a timeout of 2 s and caches the result for 1 s.
#[utoipa::path(get, path = "/api/v1/cluster", tag = "cluster", operation_id = "getCluster",
    responses((status = 200, description = "The cluster as this node sees it.", body = ClusterOverview), OrProblem))]
pub(super) async fn overview(
    caller: Caller<Read>,
    State(state): State<AdminState>,
) -> Result<impl IntoResponse, Problem> {
    let work = async {
        let source = state.overview.get().ok_or_else(|| {
            let observed = "the node is starting; see /readyz";
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, &STARTING, observed)
        })?;
        Ok(source.overview().await)
    };
    let overview = caller.read("get_cluster", work).await?;
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(overview)))
}
