//! Limits how often a warning that clients can trigger is logged.

use parking_lot::Mutex;
use std::time::Duration;
use tim_catalogue::Report;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(60);

/// Logs one report a minute as a warning, and the others at debug level.
#[derive(Debug, Default)]
pub struct LogLimit {
    last_warning: Mutex<Option<Instant>>,
}

impl LogLimit {
    pub fn warn(&self, report: &Report) {
        let code = report.cause().code;
        let name = report.cause().name;
        let mut last = self.last_warning.lock();
        if last.is_some_and(|last| last.elapsed() < INTERVAL) {
            tracing::debug!(code, error.type = name, "{report}");
        } else {
            *last = Some(Instant::now());
            tracing::warn!(code, error.type = name, "{report}");
        }
    }
}
