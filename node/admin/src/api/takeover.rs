//! The statement that this cluster replaces its original.

use super::OrProblem;
use crate::access::{Admin, Caller, Concerned};
use crate::problem::Problem;
use axum::http::StatusCode;
use std::sync::Arc;

/// Makes this cluster replace its original.
///
/// It becomes the owner of its attachment store, and the former owner stops writing and deleting there. A
/// restored copy also turns on webhooks, push notifications and its links to other clusters. Safe to repeat.
#[utoipa::path(post, path = "/api/v1/cluster/takeover", tag = "cluster", operation_id = "takeOver",
    responses((status = 204, description = "The cluster has taken over."), OrProblem))]
pub(super) async fn take_over(caller: Caller<Admin>) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let work = async move { service.take_over().await.map_err(Problem::database) };
    caller.change("take_over", Concerned::default(), work).await?;
    Ok(StatusCode::NO_CONTENT)
}
