//! Repartitions: driven by the leader of the control group, asked for and shown on every node.
//!
//! The pure coordinator (`tim_core::repartition`) decides what comes next; steps run at the databases
//! (`Store::run_step`); progress is kept by the control group, so that whoever leads next goes on.

mod driver;
mod preflight;
mod requests;

pub(crate) use driver::{Driver, drive};
pub(crate) use requests::{Request, cancel, start};

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use tim_core::control::Repartition;
use tim_core::repartition::{Config, OperationId, Progress};

/// Upper bound for a requested write pause limit. After 3 s any node aborts a cut-over as stalled.
const PAUSE_MS_MAX: u64 = 2_000;

/// Returns the coordinator's limits for a repartition.
pub(crate) fn limits(repartition: &Repartition) -> Config {
    let default = Config::default();
    let requested = repartition.options.max_pause_ms;
    Config {
        max_pause_ms: requested.map_or(default.max_pause_ms, |pause| pause.min(PAUSE_MS_MAX)),
        ..default
    }
}

/// Figures of the running repartition that only its driver knows.
#[derive(Debug, Clone, Default)]
pub(crate) struct Figures(Arc<Mutex<Option<Running>>>);

/// See [`Figures`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Running {
    pub(crate) operation: OperationId,
    /// Keys in the change table after the last catch-up.
    pub(crate) changes_pending: u64,
    /// How long writes waited at the last cut-over, in milliseconds.
    pub(crate) write_pause_ms: u64,
    /// Why the last step failed.
    pub(crate) waits_for: Option<String>,
    /// Since when writes wait, if they do.
    pub(crate) closed: Option<Instant>,
    /// Rows copied, updated after every chunk.
    rows_copied: u64,
    rows_estimated: u64,
    rows_verified: u64,
    /// This node has queried the estimate and the checkpoints since it became the coordinator.
    counted: bool,
}

impl Running {
    fn new(operation: &OperationId) -> Self {
        Self {
            operation: operation.clone(),
            changes_pending: 0,
            write_pause_ms: 0,
            waits_for: None,
            closed: None,
            rows_copied: 0,
            rows_estimated: 0,
            rows_verified: 0,
            counted: false,
        }
    }

    /// Continues from the measurements of an earlier coordinator.
    fn resume(progress: &Progress) -> Self {
        Self {
            rows_copied: progress.rows_copied,
            rows_estimated: progress.statistics.rows_estimated,
            rows_verified: progress.statistics.rows_verified,
            write_pause_ms: progress.statistics.write_pause_ms,
            ..Self::new(&progress.plan.operation)
        }
    }

    /// Copies the measurements into `progress`.
    pub(crate) fn record(&self, progress: &mut Progress) {
        progress.rows_copied = self.rows_copied;
        progress.statistics.rows_estimated = self.rows_estimated.max(self.rows_copied);
        progress.statistics.rows_verified = self.rows_verified;
        progress.statistics.write_pause_ms = self.write_pause_ms;
    }
}

impl Figures {
    /// Of the operation that runs here.
    pub(crate) fn of(&self, operation: &OperationId) -> Option<Running> {
        self.0
            .lock()
            .clone()
            .filter(|running| running.operation == *operation)
    }

    /// Whatever runs here.
    pub(crate) fn any(&self) -> Option<Running> {
        self.0.lock().clone()
    }

    fn update(&self, operation: &OperationId, change: impl FnOnce(&mut Running)) {
        let mut running = self.0.lock();
        let entry = running.get_or_insert_with(|| Running::new(operation));
        if entry.operation != *operation {
            *entry = Running::new(operation);
        }
        change(entry);
    }
}
