//! The wait between two chunks of copy, verification or cleanup, which leaves capacity for chat traffic.

use super::{Config, Settings};
use crate::time::Moment;

/// Longest duty-cycle wait. A step that stalled did not load the database in proportion to its duration.
const MAX_IDLE_MS: u64 = 2_000;

/// A finished chunk. The wait is computed from it on demand, so a new rate limit applies to a wait in progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct Chunk {
    pub(super) started: Moment,
    pub(super) finished: Moment,
    /// The rows that it copied; `None` for verification and cleanup.
    pub(super) copied: Option<u64>,
}

impl Chunk {
    /// Returns when the next chunk may start.
    pub(super) fn next_start(&self, config: &Config, settings: &Settings) -> Moment {
        match self.copied {
            Some(rows) if settings.rows_per_second > 0 => self
                .started
                .plus_ms(rows.saturating_mul(1_000).div_ceil(settings.rows_per_second)),
            _ => {
                let duty = config.duty_percent.clamp(1, 100);
                let idle = self.finished.since_ms(self.started).saturating_mul(100 - duty) / duty;
                self.finished.plus_ms(idle.min(MAX_IDLE_MS))
            }
        }
    }
}
