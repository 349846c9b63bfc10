//! The cutover: `open` → `closing(n)` → `moved`, all in the source's fence row.

use tim_core::id::Slot;
use tim_core::repartition::Done;

use super::changes::changes_left;
use super::compatibility::check_known_schema;
use super::rewind::set_retained;
use super::{Move, raise_at};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

impl Move<'_> {
    /// `open` → `closing(attempt)`.
    pub(super) async fn close(&self, attempt: u64) -> Result<Done, StoreError> {
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = self.raised_source(transaction).await?;
                if self.has_moved(&fence) {
                    return Ok(Done::Ok);
                }
                if self.is_window_closed(&fence) {
                    return Ok(Done::WindowClosed);
                }
                self.check_marked(&fence)?;
                // Another node or a later step has aborted this attempt. Its `Move` step will fail, and the
                // next attempt has a new number.
                if attempt < fence.closings {
                    return Ok(Done::Ok);
                }
                let state = FenceState::Closing(attempt);
                let closing = Fence {
                    state,
                    closings: attempt,
                    term: self.term,
                    ..fence
                };
                transaction.write_fence(&closing).await?;
                Ok(Done::Ok)
            })
            .await
    }

    /// `closing(attempt)` → `moved`, if nothing is left to copy and the target still has the copy.
    pub(super) async fn move_source(&self, attempt: u64) -> Result<Done, StoreError> {
        let retained = self.check_cutover(attempt).await?;
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = self.raised_source(transaction).await?;
                if self.has_moved(&fence) {
                    return Ok(Done::Moved(true));
                }
                let closing = fence.state == FenceState::Closing(attempt) && self.is_ours(&fence);
                if !closing || changes_left(transaction, self.range()).await? > 0 {
                    return Ok(Done::Moved(false));
                }
                // The fence is held exclusively, so no newer node can write to the range after this check.
                check_known_schema(transaction, self.range()).await?;
                let Some(retained) = &retained else {
                    return Ok(Done::Moved(false));
                };
                if self.plan.is_reversible() {
                    retained.write(transaction).await?;
                }
                self.write_moved(transaction, fence).await?;
                Ok(Done::Moved(true))
            })
            .await
    }

    async fn write_moved(&self, transaction: &mut Transaction, fence: Fence) -> Result<(), StoreError> {
        let plan = self.plan;
        let retains_rows = (fence.moving.as_ref()).is_some_and(|moving| moving.reversible && !moving.reverse);
        let moved = Fence {
            from: plan.from,
            epoch: plan.target_epoch,
            state: FenceState::Moved(plan.target.clone()),
            copying: retains_rows,
            term: self.term,
            ..fence.clone()
        };
        if fence.from < plan.from {
            // The slots that stay keep their epoch, so operations on them are not refused.
            let rest = Fence {
                to: plan.from,
                state: FenceState::Open,
                moving: None,
                copying: false,
                closings: 0,
                term: self.term,
                ..fence
            };
            transaction.write_fence(&rest).await?;
        }
        set_retained(transaction, moved.epoch).await?;
        transaction.written.resets_readers = true;
        transaction.write_fence(&moved).await
    }

    /// `closing(attempt)` → `open`. Returns [`Done::Moved`] if the range has already moved.
    pub(super) async fn reopen(&self, attempt: u64) -> Result<Done, StoreError> {
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = self.raised_source(transaction).await?;
                if self.has_moved(&fence) {
                    return Ok(Done::Moved(true));
                }
                if self.is_ours(&fence) {
                    let state = match fence.state {
                        FenceState::Closing(number) if number == attempt => FenceState::Open,
                        other => other,
                    };
                    // Rejects a delayed `close` of this attempt.
                    let closings = fence.closings.max(attempt + 1);
                    let open = Fence {
                        state,
                        closings,
                        term: self.term,
                        ..fence
                    };
                    transaction.write_fence(&open).await?;
                }
                Ok(Done::Ok)
            })
            .await
    }

    pub(super) async fn raised_source(&self, transaction: &mut Transaction) -> Result<Fence, StoreError> {
        let fence = raise_at(transaction, self.plan.from).await?;
        self.checked_source(fence)
    }
}

/// Aborts a cutover that has blocked writes for too long. Any node may call it, so a failed coordinator
/// cannot block them for good. Returns whether it aborted the attempt `number`.
pub async fn reopen_closing(database: &Database, slot: Slot, number: u64) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let fence = raise_at(transaction, slot).await?;
            let Some(fence) = fence.filter(|fence| fence.state == FenceState::Closing(number)) else {
                return Ok(false);
            };
            let open = Fence {
                state: FenceState::Open,
                closings: number + 1,
                ..fence
            };
            transaction.write_fence(&open).await?;
            Ok(true)
        })
        .await
}
