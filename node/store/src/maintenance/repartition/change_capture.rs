//! Starts and stops the recording of changes in the source.

use tim_core::repartition::Done;

use super::{Move, raise_at, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState, Moving};

impl Move<'_> {
    /// Source: makes all writers record their changes. The fence is taken exclusively, so no earlier writer
    /// is still running.
    pub(super) async fn mark_source(&self) -> Result<Done, StoreError> {
        self.check_compatible().await?;
        // A leftover record with a high version would hide later changes of its row.
        self.purge_changes().await?;
        self.source()?
            .transact(Access::Write, async |transaction| {
                let mut fence = self.raised_source(transaction).await?;
                if self.has_moved(&fence) {
                    return Ok(Done::Ok);
                }
                self.check_source(&fence)?;
                if !fence.copying {
                    fence.moving = Some(self.moving(&self.plan.target));
                    fence.copying = true;
                    fence.closings = 0;
                }
                fence.term = self.term;
                transaction.write_fence(&fence).await?;
                Ok(Done::Ok)
            })
            .await
    }

    /// Checks that the source holds the range as planned, and that no other move is in progress.
    fn check_source(&self, fence: &Fence) -> Result<(), StoreError> {
        let plan = self.plan;
        let reason = if fence.epoch != plan.source_epoch || fence.to != plan.until {
            "the source range does not match the plan"
        } else if !fence.is_serving() {
            "the source does not hold the range"
        } else if fence.copying && !self.is_ours(fence) {
            "another move of the range is under way"
        } else if !fence.copying && self.is_ours(fence) {
            "this repartition has already moved the range here"
        } else {
            return Ok(());
        };
        Err(refuse(&plan.source, reason))
    }

    /// Source: stops recording changes, resumes writes and empties the change table. On a reversed plan this
    /// closes the rollback window. Does not need the target.
    pub(super) async fn unmark_source(&self) -> Result<Done, StoreError> {
        self.note_losses_in_window().await?;
        let done = self
            .source()?
            .transact(Access::Write, async |transaction| {
                let Some(fence) = raise_at(transaction, self.plan.from).await? else {
                    return Ok(Done::Ok);
                };
                self.check_term(&self.plan.source, &fence)?;
                if self.has_moved(&fence) {
                    return Ok(Done::Moved(true));
                }
                if self.is_incoming(&fence) {
                    return Err(refuse(&self.plan.source, "the range is not open here yet"));
                }
                transaction.write_fence(&self.unmarked(fence)).await?;
                Ok(Done::Ok)
            })
            .await?;
        if done == Done::Ok {
            self.purge_changes().await?;
        }
        Ok(done)
    }

    fn unmarked(&self, fence: Fence) -> Fence {
        let term = self.term;
        if !self.is_marked(&fence) {
            return Fence { term, ..fence };
        }
        // After a rollback window the fence keeps recording how the range arrived.
        let arrival = fence.moving.filter(|moving| moving.reverse);
        Fence {
            state: FenceState::Open,
            moving: arrival.map(|moving| Moving {
                reverse: false,
                ..moving
            }),
            copying: false,
            term,
            closings: 0,
            ..fence
        }
    }
}
