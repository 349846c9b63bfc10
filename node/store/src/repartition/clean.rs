//! Cleanup: deletes the source's rows after a completed move, and the target's after a cancelled one.

use tim_core::repartition::Done;

use super::sweep::Budget;
use super::verified::Verified;
use super::{Move, refuse};
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::CHANGE;
use crate::sql::scan::Position;

impl Move<'_> {
    /// Source: deletes a batch of the moved rows. The fence stays and points to their new database.
    pub(super) async fn clean_source(&self) -> Result<Done, StoreError> {
        let source = self.source()?;
        let fence = self.announce_term(source).await?;
        let Some(fence) = fence.filter(|fence| self.has_moved(fence)) else {
            return Err(refuse(source.name(), "the source has not moved the range"));
        };
        if fence.copying {
            self.release_retained_rows().await?;
        }
        self.check_cleanup().await?;
        source
            .transact(Access::Write, async |transaction| {
                let fence = transaction.hold_at(self.plan.from).await?;
                let fence = self.checked_source(fence)?;
                if !self.has_moved(&fence) || fence.copying {
                    return Err(refuse(source.name(), "the source has not moved the range"));
                }
                transaction.check_known_schema(self.range()).await?;
                transaction.end_retention(fence.epoch).await?;
                let finished = transaction
                    .delete_range(self.range(), fence.epoch, self.streams)
                    .await?;
                Ok(Done::Cleaned { finished })
            })
            .await
    }

    /// Stops the source from accepting the reverse copy. The target's fence must show the rollback window as closed, and a
    /// closed window never reopens.
    async fn release_retained_rows(&self) -> Result<(), StoreError> {
        let target = self.target()?.fence_at(self.plan.from).await?;
        let is_closed = target.is_some_and(|fence| {
            let is_reverse = fence.moving.as_ref().is_some_and(|moving| moving.reverse);
            !self.is_ours(&fence) || (fence.is_serving() && !is_reverse)
        });
        if !is_closed {
            return Err(refuse(&self.plan.source, "the rows are retained for a rollback"));
        }
        self.source()?
            .transact(Access::Write, async |transaction| {
                let mut fence = self.raised_source(transaction).await?;
                if self.has_moved(&fence) {
                    fence.copying = false;
                    transaction.write_fence(&fence).await?;
                }
                Ok(())
            })
            .await
    }

    /// Target: deletes a batch of the copied rows, and with the last one the fence row and the checkpoints. Deletes
    /// nothing unless the range is `incoming` for this operation.
    pub(super) async fn clean_target(&self) -> Result<Done, StoreError> {
        if self.moved_fence().await?.is_some() {
            let reason = "the range has moved, the target's rows are in use";
            return Err(refuse(&self.plan.source, reason));
        }
        if !self.target_has_copy().await? {
            return Ok(Done::Cleaned { finished: true });
        }
        let target = self.target()?;
        self.announce_term(target).await?;
        target
            .transact(Access::Write, async |transaction| {
                let fence = transaction.raise_at(self.plan.from).await?;
                let Some(fence) = fence.filter(|fence| self.is_incoming(fence)) else {
                    return Ok(Done::Cleaned { finished: true });
                };
                self.check_term(target.name(), &fence)?;
                transaction.check_known_copies(&self.plan.operation.0).await?;
                let finished = transaction
                    .delete_range(self.range(), fence.epoch, self.streams)
                    .await?;
                if finished {
                    transaction.delete_checkpoints(&self.plan.operation.0).await?;
                    Verified::delete(transaction, fence.epoch).await?;
                    transaction.delete_fence(fence.from).await?;
                }
                Ok(Done::Cleaned { finished })
            })
            .await
    }

    /// Returns whether the target was prepared for this operation. It may have no schema, or belong to another cluster.
    async fn target_has_copy(&self) -> Result<bool, StoreError> {
        let found = self
            .target()?
            .transact(Access::Read, async |transaction| {
                let is_bound =
                    transaction.has_table("tim_binding").await? && transaction.check_binding().await?;
                let has_copy =
                    is_bound && (transaction.all_fences().await?.iter()).any(|fence| self.is_incoming(fence));
                Ok(has_copy)
            })
            .await;
        match found {
            Err(
                StoreError::ForeignCluster { .. }
                | StoreError::ForeignName { .. }
                | StoreError::RestoreUnfinished { .. }
                | StoreError::WrongStorageKey { .. },
            ) => Ok(false),
            found => found,
        }
    }

    /// Deletes the change records of an unmarked source, in batches that do not block its writers.
    pub(super) async fn purge_changes(&self) -> Result<(), StoreError> {
        let source = self.source()?;
        let scan = Budget::new(1).scan(&CHANGE, self.range());
        let mut next = Some(Position::Start);
        while let Some(position) = next {
            let purge = source.transact(Access::Write, async |transaction| {
                let fence = transaction.hold_at(self.plan.from).await?;
                if fence.is_none_or(|fence| fence.copying || fence.to < self.plan.until) {
                    return Ok(None);
                }
                Ok(transaction.delete_batch(scan, &position).await?.1)
            });
            next = purge.await?;
        }
        Ok(())
    }
}
