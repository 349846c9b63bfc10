//! Lets a transaction on PostgreSQL start from the fences that an earlier one has read, instead of waiting
//! for them.
//!
//! They are still locked and read ahead of its first statement, in the same round trip. If they differ, that
//! statement fails, the transaction rolls back, and its next attempt waits for the fences.

use std::sync::{MutexGuard, PoisonError};

use sea_orm::QueryResult;
use tim_core::id::{Epoch, Slot};

use super::{Access, FLAG_COPYING, Fence, FenceState, STATE_CLOSING, STATE_OPEN};
use crate::sql::error::StoreError;
use crate::sql::store::Database;
use crate::sql::transaction::{Reader, Transaction};

impl Database {
    fn cached_fences(&self) -> MutexGuard<'_, Vec<Fence>> {
        self.inner.fences.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps fences that were just read, in place of those that they overlap.
    pub(super) fn cache_fences(&self, fences: &[Fence]) {
        let mut cached = self.cached_fences();
        for fence in fences {
            if !cached.contains(fence) {
                cached.retain(|old| old.to <= fence.from || fence.to <= old.from);
                cached.push(fence.clone());
            }
        }
    }
}

impl Transaction {
    /// Returns the cached fences over the slots that no held fence covers, in order. `None` unless all are
    /// served.
    pub(super) fn cached_fences(&self, slots: &[Slot]) -> Option<Vec<Fence>> {
        let cached = self.database.cached_fences();
        let mut found: Vec<Fence> = Vec::new();
        for slot in slots {
            if !self.fences.iter().chain(&found).any(|fence| fence.covers(*slot)) {
                let fence = cached
                    .iter()
                    .find(|fence| fence.covers(*slot) && fence.is_serving());
                found.push(fence?.clone());
            }
        }
        found.sort_unstable_by_key(|fence| fence.from);
        Some(found)
    }

    /// Holds the cached fences if they admit every use. Only the database may refuse one.
    pub(super) async fn assume_fences(
        &mut self,
        slots: &[Slot],
        uses: &[(Slot, Epoch)],
        access: Access,
    ) -> Result<(), StoreError> {
        let assumed = self.cached_fences(slots).unwrap_or_default();
        let refuses = |fence: &Fence| {
            let mut covered = uses.iter().filter(|(slot, _)| fence.covers(*slot));
            covered.any(|(slot, epoch)| fence.admits(*slot, *epoch, access).is_err())
        };
        if !assumed.is_empty() && !assumed.iter().any(refuses) {
            self.hold_shared(&starts(&assumed)).await?;
            self.fences.extend_from_slice(&assumed);
            self.check_fences_later(assumed);
        }
        Ok(())
    }

    /// Queues the query that [`Self::confirms`] checks.
    pub(crate) fn check_fences_later(&self, assumed: Vec<Fence>) {
        if let Some(query) = self.fence_query(&starts(&assumed)) {
            self.pipeline.require_check();
            self.pipeline
                .push(query.statement(&self.database), Reader::FenceCheck(assumed));
        }
    }

    /// Returns whether the rows of a fence query show what the transaction has assumed. If they show an
    /// error, such as a rewind, the next attempt reports it.
    pub(crate) fn confirms(&self, assumed: &[Fence], rows: &[QueryResult]) -> bool {
        #[cfg(feature = "planted-bugs")]
        if self.database.skips_fence_check(self.is_unlocked) {
            return true;
        }
        let Ok((fences, active_key)) = self.read_fences(rows) else {
            return false;
        };
        active_key == self.active_key && assumed.iter().all(|fence| fences.contains(fence))
    }
}

/// Returns the SQL for the parts of a fence on which a writer decides.
pub(crate) fn decisive_columns() -> String {
    format!(
        "from_slot, to_slot, epoch, state, copying & {FLAG_COPYING}, \
         CASE WHEN operation IS NULL THEN -1 ELSE moving_from END"
    )
}

/// Returns the values of [`decisive_columns`] for a fence that is served.
pub(crate) fn decisive_values(fence: &Fence) -> [i64; 6] {
    let state = match fence.state {
        FenceState::Closing(_) => STATE_CLOSING,
        _ => STATE_OPEN,
    };
    [
        i64::from(fence.from.0),
        i64::from(fence.to.0),
        fence.epoch.0.cast_signed(),
        i64::from(state),
        i64::from(fence.copying),
        fence
            .moving
            .as_ref()
            .map_or(-1, |moving| i64::from(moving.from.0)),
    ]
}

fn starts(fences: &[Fence]) -> Vec<Slot> {
    fences.iter().map(|fence| fence.from).collect()
}
