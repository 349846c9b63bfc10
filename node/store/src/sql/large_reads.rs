//! Limits how many transactions of a database hold large rows at once.
//!
//! A reader learns a row's length first, and reserves it before it reads the row. Beyond [`FREE_BYTES`], the
//! transaction needs one of the database's permits and keeps it until it ends. It never needs a second one,
//! so readers cannot deadlock.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::transaction::Transaction;

/// Transactions per database that may exceed [`FREE_BYTES`].
pub(crate) const PERMITS: usize = 2;
/// The size of an ordinary page.
const FREE_BYTES: usize = 1 << 20;
/// Shorter than the time after which a server ends an idle transaction.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The large rows that one transaction has read.
#[derive(Debug)]
pub(crate) struct LargeReads {
    /// A writer holds locks, so it must not wait for readers. It reads one large row at a time instead.
    is_writer: bool,
    bytes: AtomicUsize,
    permit: OnceLock<OwnedSemaphorePermit>,
}

impl LargeReads {
    pub(crate) fn new(access: Access) -> Self {
        Self {
            is_writer: matches!(access, Access::Write),
            bytes: AtomicUsize::new(0),
            permit: OnceLock::new(),
        }
    }

    /// Whether it has reserved more than an ordinary page.
    pub(crate) fn has_large_rows(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > FREE_BYTES
    }

    /// Returns `false` if no permit has become free in time.
    async fn reserve(&self, permits: &Arc<Semaphore>, bytes: usize) -> bool {
        let earlier = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if self.is_writer || earlier.saturating_add(bytes) <= FREE_BYTES || self.permit.get().is_some() {
            return true;
        }
        let permit = tokio::time::timeout(WAIT_MAX, Arc::clone(permits).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else { return false };
        self.permit.get_or_init(|| permit);
        true
    }
}

impl Transaction {
    /// Waits until this transaction may read large rows of `bytes` in total.
    ///
    /// # Errors
    /// [`StoreError::Overloaded`] after 2 s.
    #[tim_macros::boxed]
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<(), StoreError> {
        let permits = &self.database.inner.large_reads;
        if self.large_reads.reserve(permits, bytes).await {
            Ok(())
        } else {
            Err(StoreError::Overloaded {
                database: self.database.name().clone(),
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_reader_beyond_a_page_needs_a_permit_and_keeps_it_until_it_ends() {
        let permits = Arc::new(Semaphore::new(1));
        let [holder, other] = [Access::Read; 2].map(LargeReads::new);
        for _ in 0..2 {
            assert!(holder.reserve(&permits, 2 * FREE_BYTES).await);
        }
        assert!(other.reserve(&permits, FREE_BYTES).await);
        assert!(!other.reserve(&permits, 1).await);
        let writer = LargeReads::new(Access::Write);
        assert!(writer.reserve(&permits, 2 * FREE_BYTES).await);
        drop(holder);
        assert!(other.reserve(&permits, 1).await);
    }
}
