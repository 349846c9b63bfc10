//! Measures the statements of a future, for the test that bounds the batches of background jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

tokio::task_local! {
    static METER: RowMeter;
}

/// The most rows that one statement has returned or changed. Deferred writes are not counted.
#[derive(Debug, Clone, Default)]
pub struct RowMeter(Arc<AtomicU64>);

impl RowMeter {
    /// Includes the statements that `work` runs on its own task.
    pub fn measure<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        METER.scope(self, work)
    }

    #[must_use]
    pub fn largest(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn record(rows: u64) {
        let _ = METER.try_with(|meter| meter.0.fetch_max(rows, Ordering::Relaxed));
    }
}
