//! Declares a rewind, advances the mark, and records the repair; see [`tim_core::rewind`].

mod scan;

use std::sync::atomic::Ordering;

use sea_orm::QueryResult;
use tim_core::id::Slot;
use tim_core::rewind::{Known, Rewind};

use crate::error::StoreError;
use crate::fence::Access;
use crate::sql::timeline::TABLE;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

pub use scan::{ChangedConversation, ScanPosition, ScannedPage};

fn now_ms() -> i64 {
    tim_environment::clock::unix_time().as_millis() as i64
}

impl Database {
    /// Returns whether the last probe found that the timeline lacks news of the other databases, or of its server.
    #[must_use]
    pub fn is_timeline_outdated(&self) -> bool {
        self.inner.timeline.is_outdated.load(Ordering::Relaxed)
    }

    /// Makes the database usable again after [`StoreError::ServerChanged`], and gives it the cluster's rewind epoch. A new epoch aborts
    /// its repartitions. Returns the rewind if this call has declared one. Safe to repeat.
    pub async fn settle_timeline(&self, is_in_map: bool) -> Result<Option<Rewind>, StoreError> {
        let (before, after) = self
            .transact(Access::Write, async |transaction| {
                let (before, server) = transaction.timeline(transaction.row_lock()).await?;
                let known = Known {
                    has_fences: !transaction.all_fences().await?.is_empty(),
                    is_in_map,
                    ..transaction.known()
                };
                let after = before.settled(&server, &known);
                if after.mark.epoch() != before.mark.epoch() {
                    Box::pin(transaction.abort_repartitions()).await?;
                    transaction.continue_journal().await?;
                }
                transaction.write_timeline(&after).await?;
                Ok((before.rewind, after))
            })
            .await?;
        let declared = after.rewind.filter(|_| after.rewind != before);
        self.adopt_timeline(after);
        self.inner.timeline.is_outdated.store(false, Ordering::Relaxed);
        Ok(declared)
    }

    /// Raises the mark if this store has written to the database since the last call.
    pub async fn advance_mark(&self) -> Result<(), StoreError> {
        if !self.inner.timeline.has_writes.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        let advanced = self.transact(Access::Write, async |transaction| {
            transaction.check_timeline().await?;
            let text = "UPDATE tim_timeline SET mark = mark + 1, marked_ms = ? WHERE id = 1";
            transaction
                .run(summary("UPDATE", TABLE), text, vec![now_ms().into()])
                .await
        });
        if let Err(error) = advanced.await {
            self.inner.timeline.has_writes.store(true, Ordering::Relaxed);
            return Err(error);
        }
        // Only a committed mark may become known.
        self.load_timeline().await
    }

    /// Records the progress of an epoch's repair, or with `None` its completion. Safe to repeat.
    pub async fn record_repair(&self, epoch: u64, scanned: Option<Slot>) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            let (mut row, server) = transaction.timeline(transaction.row_lock()).await?;
            if !row.is_intact(&server, transaction.mark) || row.repair.epoch != epoch {
                return Err(self.server_changed());
            }
            match scanned {
                Some(slot) => row.repair.scanned = slot,
                None => row.repair.completed = epoch,
            }
            transaction.write_timeline(&row).await
        })
        .await?;
        self.load_timeline().await
    }
}

impl Transaction {
    fn known(&self) -> Known {
        Known {
            mark: self.mark,
            repair: self.database.inner.shared.timelines.summary().repair,
            has_fences: true,
            is_in_map: true,
            now_ms: now_ms(),
        }
    }

    /// Adopts the row, or fails with [`StoreError::ServerChanged`].
    pub(crate) fn probe_timeline(&self, row: &QueryResult) -> Result<(), StoreError> {
        let (row, server) = self.decode_timeline(row)?;
        if !row.is_intact(&server, self.mark) {
            return Err(self.database.server_changed());
        }
        let is_outdated = row.settled(&server, &self.known()) != row;
        self.database
            .inner
            .timeline
            .is_outdated
            .store(is_outdated, Ordering::Relaxed);
        self.database.adopt_timeline(row);
        Ok(())
    }
}
