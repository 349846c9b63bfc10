//! Cleanup: deletes the source's rows after a completed move, and the target's after a cancelled one.

use tim_core::repartition::Done;

use super::checkpoint::delete_checkpoints;
use super::compatibility::{check_known_copies, check_known_schema};
use super::delete::{delete_batch, delete_range};
use super::rewind::end_retention;
use super::sweep::Budget;
use super::verified::Verified;
use super::{Move, fence_at, hold_at, raise_at, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::scan::Position;
use crate::sql::schema::CHANGE;
use crate::system::migration;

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
                let fence = hold_at(transaction, self.plan.from).await?;
                let fence = self.checked_source(fence)?;
                if !self.has_moved(&fence) || fence.copying {
                    return Err(refuse(source.name(), "the source has not moved the range"));
                }
                check_known_schema(transaction, self.range()).await?;
                end_retention(transaction, fence.epoch).await?;
                let finished = delete_range(transaction, self.range(), fence.epoch, self.streams).await?;
                Ok(Done::Cleaned { finished })
            })
            .await
    }

    /// Stops the source from accepting the reverse copy. The target's fence must show the rollback window as
    /// closed, and a closed window never reopens.
    async fn release_retained_rows(&self) -> Result<(), StoreError> {
        let target = fence_at(self.target()?, self.plan.from).await?;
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

    /// Target: deletes a batch of the copied rows, and with the last one the fence row and the checkpoints.
    /// Deletes nothing unless the range is `incoming` for this operation.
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
                let fence = raise_at(transaction, self.plan.from).await?;
                let Some(fence) = fence.filter(|fence| self.is_incoming(fence)) else {
                    return Ok(Done::Cleaned { finished: true });
                };
                self.check_term(target.name(), &fence)?;
                check_known_copies(transaction, &self.plan.operation.0).await?;
                let finished = delete_range(transaction, self.range(), fence.epoch, self.streams).await?;
                if finished {
                    delete_checkpoints(transaction, &self.plan.operation.0).await?;
                    Verified::delete(transaction, fence.epoch).await?;
                    transaction.delete_fence(fence.from).await?;
                }
                Ok(Done::Cleaned { finished })
            })
            .await
    }

    /// Returns whether the target was prepared for this operation. It may have no schema, or belong to
    /// another cluster.
    async fn target_has_copy(&self) -> Result<bool, StoreError> {
        let found = self
            .target()?
            .transact(Access::Read, async |transaction| {
                let is_bound = migration::has_table(transaction, "tim_binding").await?
                    && migration::check_binding(transaction).await?;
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
                let fence = hold_at(transaction, self.plan.from).await?;
                if fence.is_none_or(|fence| fence.copying || fence.to < self.plan.until) {
                    return Ok(None);
                }
                Ok(delete_batch(transaction, scan, &position).await?.1)
            });
            next = purge.await?;
        }
        Ok(())
    }
}
