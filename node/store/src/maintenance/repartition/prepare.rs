//! Prepares the target: an `incoming` fence over a range in which it has no rows.

use tim_core::id::Slot;
use tim_core::repartition::Done;

use super::abandoned::is_recorded_in_source;
use super::checkpoint::delete_checkpoints;
use super::compatibility::check_known_copies;
use super::delete::{delete_range, restart_cleanups};
use super::rewind::first_table_with_rows;
use super::verified::Verified;
use super::{Move, raise_at, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState, MAX_OPERATION_BYTES};
use crate::sql::rows::SlotRange;
use crate::sql::transaction::Transaction;
use crate::system::migration;

impl Move<'_> {
    /// Migrates and binds the target, and creates its `incoming` fence. Returns an unfinished
    /// [`Done::Cleaned`] while it deletes an abandoned copy.
    pub(super) async fn prepare_target(&self) -> Result<Done, StoreError> {
        let target = self.target()?;
        if self.plan.operation.0.len() > MAX_OPERATION_BYTES {
            return Err(refuse(target.name(), "the name of the repartition is too long"));
        }
        migration::prepare(target).await?;
        target
            .transact(Access::Write, async |transaction| {
                self.prepare_fence(transaction).await
            })
            .await
    }

    /// Fails if [`Self::prepare_target`] would find foreign data. Changes nothing.
    pub(super) async fn check_target_empty(&self) -> Result<(), StoreError> {
        self.target()?
            .transact(Access::Read, async |transaction| {
                let fences = self.overlapping(transaction).await?;
                let mut foreign = fences.iter().filter(|fence| !self.is_ours(fence));
                foreign.try_for_each(|fence| self.check_replaceable(fence))?;
                let is_copy = |fence: &Fence| self.is_ours(fence) || fence.state == FenceState::Incoming;
                if !fences.iter().any(is_copy) {
                    self.check_no_rows(transaction).await?;
                }
                Ok(())
            })
            .await
    }

    async fn prepare_fence(&self, transaction: &mut Transaction) -> Result<Done, StoreError> {
        let plan = self.plan;
        let mut replaced = Vec::new();
        for seen in self.overlapping(transaction).await? {
            let fence = raise_at(transaction, seen.from).await?;
            if fence.is_none() && seen.state == FenceState::Incoming {
                // The leader has just deleted this abandoned copy.
                return Ok(Done::Cleaned { finished: false });
            }
            let Some(mut fence) = fence.filter(|fence| (fence.from, fence.to) == (seen.from, seen.to)) else {
                return Err(refuse(&plan.target, "the target's fence has changed"));
            };
            let is_prepared = self.is_ours(&fence)
                && (fence.from, fence.to, fence.epoch) == (plan.from, plan.until, plan.target_epoch);
            if !is_prepared {
                self.check_replaceable(&fence)?;
            }
            self.check_term(&plan.target, &fence)?;
            if is_prepared {
                fence.term = self.term;
                transaction.write_fence(&fence).await?;
                return Ok(Done::Ok);
            }
            replaced.push(fence);
        }
        for fence in replaced
            .iter()
            .filter(|fence| fence.state == FenceState::Incoming)
        {
            if !self.delete_abandoned_copy(transaction, fence).await? {
                return Ok(Done::Cleaned { finished: false });
            }
        }
        self.check_no_rows(transaction).await?;
        for fence in replaced {
            carve(transaction, fence, plan.from, plan.until).await?;
        }
        // Left by an earlier repartition of the same name, they would make the copy skip rows.
        delete_checkpoints(transaction, &plan.operation.0).await?;
        Verified::delete(transaction, plan.target_epoch).await?;
        restart_cleanups(transaction).await?;
        let incoming = Fence {
            from: plan.from,
            to: plan.until,
            epoch: plan.target_epoch,
            state: FenceState::Incoming,
            moving: Some(self.moving(&plan.source)),
            copying: false,
            term: self.term,
            closings: 0,
        };
        transaction.write_fence(&incoming).await?;
        Ok(Done::Ok)
    }

    /// Deletes a batch of the plan's range under another repartition's `incoming` fence; true when no row is
    /// left.
    ///
    /// This step may be the late one, and the other repartition the running one. Its source is therefore
    /// checked while the fence is held exclusively: without a mark there, it has either ended or copied
    /// nothing.
    async fn delete_abandoned_copy(
        &self,
        transaction: &Transaction,
        fence: &Fence,
    ) -> Result<bool, StoreError> {
        let Some(other) = &fence.moving else {
            return Ok(true);
        };
        if is_recorded_in_source(self.store, fence).await? {
            return Err(self.not_empty(format!("the copy of repartition {}", other.operation)));
        }
        check_known_copies(transaction, &other.operation).await?;
        let overlap = SlotRange {
            from: fence.from.max(self.plan.from),
            until: fence.to.min(self.plan.until),
        };
        let finished = delete_range(transaction, overlap, fence.epoch, self.streams).await?;
        if finished {
            delete_checkpoints(transaction, &other.operation).await?;
        }
        Ok(finished)
    }

    async fn overlapping(&self, transaction: &Transaction) -> Result<Vec<Fence>, StoreError> {
        let mut fences = transaction.all_fences().await?;
        fences.retain(|fence| fence.from < self.plan.until && self.plan.from < fence.to);
        Ok(fences)
    }

    fn check_replaceable(&self, fence: &Fence) -> Result<(), StoreError> {
        let is_replaceable = match fence.state {
            FenceState::Incoming => true,
            FenceState::Moved(_) => !fence.copying && fence.epoch < self.plan.target_epoch,
            FenceState::Open | FenceState::Closing(_) => false,
        };
        if is_replaceable {
            return Ok(());
        }
        Err(self.not_empty(format!("a fence for slots {} to {}", fence.from, fence.to)))
    }

    async fn check_no_rows(&self, transaction: &Transaction) -> Result<(), StoreError> {
        let table = first_table_with_rows(transaction, self.range()).await?;
        table.map_or(Ok(()), |name| Err(self.not_empty(format!("rows of {name}"))))
    }

    fn not_empty(&self, found: String) -> StoreError {
        StoreError::TargetNotEmpty {
            database: self.plan.target.clone(),
            found,
        }
    }
}

/// Cuts `[from, until)` out of a fence that is held exclusively. The remainders on both sides keep pointing
/// to their slots' new database.
async fn carve(
    transaction: &mut Transaction,
    fence: Fence,
    from: Slot,
    until: Slot,
) -> Result<(), StoreError> {
    if fence.to > until {
        let right = Fence {
            from: until,
            ..fence.clone()
        };
        transaction.write_fence(&right).await?;
    }
    if fence.from < from {
        transaction.write_fence(&Fence { to: from, ..fence }).await
    } else {
        transaction.delete_fence(fence.from).await
    }
}
