//! What the fences that a transaction holds allow it to do.

use tim_core::id::{Epoch, Slot};
use tim_core::placement;

use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::transaction::Transaction;

/// The result of a step that deletes rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// All rows are deleted.
    Done,
    /// One page is deleted. There may be more.
    Some,
    /// A repartition is cutting over. Retry later.
    Copying,
}

impl Transaction {
    /// Returns the fence over a slot, if this transaction has taken it.
    pub(crate) fn held_fence(&self, slot: Slot) -> Option<&Fence> {
        self.fences.iter().find(|fence| fence.covers(slot))
    }

    /// Takes the fence of an ID for writing, and returns whether rows of its range may be deleted.
    pub(crate) async fn may_remove(&mut self, id: &[u8], epoch: Epoch) -> Result<bool, StoreError> {
        self.admit_one(id, epoch, Access::Write).await?;
        Ok(self.may_delete(placement::slot(id)))
    }

    /// Returns whether rows of a slot, whose fence must be held, may be deleted.
    pub(crate) fn may_delete(&self, slot: Slot) -> bool {
        self.held_fence(slot)
            .is_some_and(|fence| fence.state == FenceState::Open)
    }

    /// Returns whether no repartition is in progress in a slot's range, whose fence must be held.
    pub(crate) fn is_quiet(&self, slot: Slot) -> bool {
        let fence = self.held_fence(slot);
        fence.is_some_and(|fence| fence.state == FenceState::Open && !fence.copying)
    }

    /// Returns the held fence of a slot, if it accepts writes.
    pub(crate) fn writable_fence(&self, slot: Slot) -> Option<&Fence> {
        let fence = self.held_fence(slot);
        fence.filter(|fence| fence.admits(slot, fence.epoch, Access::Write).is_ok())
    }

    /// Whether a range is being copied from or to this database. A backfill leaves no change records, so it
    /// must pause.
    ///
    /// Holds all fences until the transaction ends, so no copy from this database can begin meanwhile.
    pub(crate) async fn is_being_repartitioned(&mut self) -> Result<bool, StoreError> {
        let slots: Vec<Slot> = self.all_fences().await?.iter().map(|fence| fence.from).collect();
        self.take(&slots).await?;
        Ok(self
            .fences
            .iter()
            .any(|fence| fence.copying || fence.state == FenceState::Incoming))
    }
}
