//! Erases the rooms that were deleted before their deletion did that.

use super::OrProblem;
use super::body::Params;
use crate::access::{Admin, Caller, Concerned};
use crate::problem::Problem;
use axum::Json;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use utoipa::{IntoParams, ToSchema};

/// A step of the scan for deleted rooms.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct RoomErasureQuery {
    /// The `next` of the previous step.
    after: Option<String>,
}

/// The result of one step.
#[derive(Serialize, ToSchema)]
pub(super) struct RoomErasureStep {
    /// Number of rooms whose erasure this step has begun.
    begun: usize,
    /// Cursor for the next step. Omitted after the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// Permanently erases the content of the rooms that were deleted below feature level 8.
///
/// A step scans about 5,000 rooms of this data centre. Repeat it with `after` until `next` is omitted.
#[utoipa::path(post, path = "/api/v1/deleted-rooms/erasure", tag = "rooms", operation_id = "eraseDeletedRooms",
    params(RoomErasureQuery),
    responses((status = 200, description = "The erasure continues in the background.", body = RoomErasureStep), OrProblem))]
pub(super) async fn erase(
    caller: Caller<Admin>,
    Params(query): Params<RoomErasureQuery>,
) -> Result<Json<RoomErasureStep>, Problem> {
    let from: Option<u32> = query.after.map_or(Some(0), |after| after.parse().ok());
    let from = from
        .filter(|slot| *slot < SLOT_COUNT)
        .ok_or_else(|| Problem::field("after", "not the next of a previous step; omit it to start again"))?;
    let service = Arc::clone(&caller.service);
    let work = async move { Ok(service.erase_earlier_rooms(Slot(from)).await?) };
    let (begun, next) = caller
        .change("erase_deleted_rooms", Concerned::default(), work)
        .await?;
    let next = next.map(|slot| slot.0.to_string());
    Ok(Json(RoomErasureStep { begun, next }))
}
