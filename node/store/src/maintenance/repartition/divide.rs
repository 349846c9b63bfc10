//! Cuts a fence in two. No row moves.
//!
//! The lower part keeps its epoch, as after a split. The upper part gets a new one, so a node with an older
//! map is refused there and reads the fences again.

use tim_core::repartition::Done;

use super::{Move, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};

impl Move<'_> {
    /// Source: gives the plan's slots a fence of their own.
    pub(super) async fn divide(&self) -> Result<Done, StoreError> {
        let plan = self.plan;
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = self.raised_source(transaction).await?;
                if fence.epoch >= plan.target_epoch {
                    return Ok(Done::Ok);
                }
                if fence.state != FenceState::Open || fence.copying {
                    return Err(refuse(
                        &plan.source,
                        "the range must be open here and not being copied",
                    ));
                }
                if fence.from == plan.from || (fence.to, fence.epoch) != (plan.until, plan.source_epoch) {
                    return Err(refuse(&plan.source, "the source range does not match the plan"));
                }
                let lower = Fence {
                    to: plan.from,
                    moving: None,
                    term: self.term,
                    closings: 0,
                    ..fence
                };
                let upper = Fence {
                    from: plan.from,
                    to: plan.until,
                    epoch: plan.target_epoch,
                    ..lower.clone()
                };
                transaction.write_fence(&lower).await?;
                transaction.write_fence(&upper).await?;
                Ok(Done::Ok)
            })
            .await
    }
}
