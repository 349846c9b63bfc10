//! Keeps the receipts of this process's commits; see [`tim_core::rewind::continuity`].

use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use tim_core::journal::{Query, Row};
use tim_core::rewind::HighWaterMark;
use tim_core::rewind::continuity::{Position, Receipt, Receipts};
use tim_core::time::Moment;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::{Database, Shared};
use crate::sql::timeline::Seen;
use crate::sql::transaction::Transaction;

/// A commit in flight. Its outcome is unknown if it is dropped between [`Self::sent`] and [`Self::finish`].
pub(crate) struct PendingReceipt {
    database: Database,
    began: Position,
    mark: HighWaterMark,
    lowest_id: u64,
    /// The tag for one of its journal rows.
    pub(crate) tag: u64,
    is_in_doubt: bool,
}

impl PendingReceipt {
    /// Called just before `COMMIT`, when a queued check has read the high-water mark too.
    pub(crate) fn sent(mut self, transaction: &Transaction) -> Self {
        let checked = HighWaterMark(transaction.written.checked_mark.load(Ordering::Relaxed));
        self.mark = self.mark.max(checked);
        self.is_in_doubt = true;
        self
    }

    /// `checked` is the high-water mark that the commit's guard has read.
    pub(crate) fn finish(mut self, result: &Result<(), StoreError>, checked: Option<HighWaterMark>) {
        self.is_in_doubt = matches!(result, Err(StoreError::CommitInDoubt { .. }));
        if result.is_ok() {
            let inner = &self.database.inner;
            let receipt = Receipt {
                tag: self.tag,
                mark: checked.unwrap_or(self.mark),
                marked_ms: inner.timeline.marked_ms(),
                lowest_id: self.lowest_id,
                at: Some(inner.shared.now()),
            };
            inner.timeline.receipts().add(self.began, receipt);
        }
    }
}

impl Drop for PendingReceipt {
    fn drop(&mut self) {
        let inner = &self.database.inner;
        inner
            .timeline
            .receipts()
            .end(self.tag, self.is_in_doubt.then(|| inner.shared.now()));
    }
}

/// Returns a random number that fits a `BIGINT`.
pub(crate) fn new_tag() -> u64 {
    rand::random::<u64>() >> 1
}

impl Shared {
    /// Returns the time since the store was created.
    pub(crate) fn now(&self) -> Moment {
        Moment(self.created.elapsed().as_millis() as u64)
    }
}

impl Seen {
    pub(crate) fn receipts(&self) -> MutexGuard<'_, Receipts> {
        self.receipts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Database {
    /// Returns whether this store is a node's, and so takes part in the proof.
    #[must_use]
    pub fn keeps_receipts(&self) -> bool {
        self.inner.shared.timelines.writer.get().is_some()
    }

    fn is_in_doubt(&self) -> bool {
        self.inner
            .timeline
            .receipts()
            .is_in_doubt(self.inner.shared.now())
    }

    /// Gets a receipt after a retry that has rolled back, because it may have found the rows of a commit that
    /// has none.
    #[tim_macros::boxed]
    pub(crate) async fn cover_doubted_commits(&self) -> Result<(), StoreError> {
        if !self.is_in_doubt() {
            return Ok(());
        }
        self.transact(Access::Write, async |transaction| {
            transaction.check_timeline().await
        })
        .await
    }
}

impl Transaction {
    /// Starts the receipt of a transaction that has checked the high-water mark and changed a row. Called
    /// before the commit.
    pub(crate) fn begin_receipt(&self) -> Result<Option<PendingReceipt>, StoreError> {
        let database = &self.database;
        let mark = match self.written.checked_mark.load(Ordering::Relaxed) {
            0 if self.fences.is_empty() => return Ok(None),
            // The check of its assumed fences is still queued.
            0 => self.mark,
            mark => HighWaterMark(mark),
        };
        let has_changes = || self.written.has_changes.load(Ordering::Relaxed) || database.is_in_doubt();
        if self.written.needs_no_receipt || !database.keeps_receipts() || !has_changes() {
            return Ok(None);
        }
        let tag = new_tag();
        let (began, lowest_id) = {
            let mut receipts = database.inner.timeline.receipts();
            (receipts.begin(tag), receipts.next_id(mark))
        };
        let pending = PendingReceipt {
            database: database.clone(),
            began,
            mark,
            lowest_id,
            tag,
            is_in_doubt: false,
        };
        if database.inner.timeline.is_closed.load(Ordering::SeqCst) {
            return Err(database.server_changed());
        }
        Ok(Some(pending))
    }

    /// Records the journal rows that this transaction has read, if the store is a node's.
    pub(crate) fn note_journal_read(&self, query: &Query, rows: &[Row]) {
        let inner = &self.database.inner;
        if inner.shared.timelines.writer.get().is_none() {
            return;
        }
        let newest = rows.iter().max_by_key(|row| row.id).map(|row| Receipt {
            tag: row.tag,
            mark: self.mark,
            marked_ms: inner.timeline.marked_ms(),
            lowest_id: row.id,
            at: Some(inner.shared.now()),
        });
        let tags = rows.iter().map(|row| row.tag);
        inner
            .timeline
            .receipts()
            .note_page(query.from.unwrap_or(0), tags, newest);
    }
}
