//! Joins two adjacent fences of one database. No row moves.
//!
//! The new epoch is higher than both, so a node with an older map is refused and reads the fences again. A
//! transaction that waited for the upper fence finds it gone, reloads the layout and takes the joined one.

use tim_core::id::Slot;
use tim_core::repartition::Done;

use super::{Move, raise_at, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::transaction::Transaction;

impl Move<'_> {
    /// Target: replaces the plan's fence and the one below it with a single fence.
    pub(super) async fn join(&self) -> Result<Done, StoreError> {
        self.target()?
            .transact(Access::Write, async |transaction| {
                self.join_fences(transaction).await?;
                Ok(Done::Ok)
            })
            .await
    }

    async fn join_fences(&self, transaction: &mut Transaction) -> Result<(), StoreError> {
        let plan = self.plan;
        let epoch = self.plan.joined_epoch();
        // In ascending order, as writers take them.
        let lower = raise_at(transaction, Slot(plan.from.0.saturating_sub(1))).await?;
        let upper = raise_at(transaction, plan.from).await?;
        for fence in lower.iter().chain(&upper) {
            self.check_term(&plan.target, fence)?;
        }
        if upper.as_ref().is_some_and(|fence| fence.epoch >= epoch) {
            return Ok(());
        }
        let is_idle = |fence: &Fence| fence.state == FenceState::Open && !fence.copying;
        let (Some(lower), Some(upper)) = (lower.filter(is_idle), upper.filter(is_idle)) else {
            return Err(refuse(
                &plan.target,
                "both ranges must be open here and not being copied",
            ));
        };
        if (lower.to, upper.from, upper.to) != (plan.from, plan.from, plan.until) || lower.epoch >= epoch {
            return Err(refuse(&plan.target, "the ranges to join do not match the plan"));
        }
        let recorded = upper.moving.filter(|moving| moving.operation == plan.operation.0);
        let joined = Fence {
            to: plan.until,
            epoch,
            moving: Some(recorded.unwrap_or_else(|| self.moving(&plan.source))),
            term: self.term,
            closings: 0,
            ..lower
        };
        transaction.delete_fence(upper.from).await?;
        transaction.write_fence(&joined).await
    }
}
