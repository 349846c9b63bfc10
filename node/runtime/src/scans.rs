//! Schedules a periodic scan of each database on the node that is responsible for it.
//!
//! Only a complete scan starts the interval. A scan that could not begin, was interrupted or failed is repeated sooner.

use crate::{Runtime, random};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tokio::time::Instant;

/// The delay between calls of [`Schedule::due`], and the first backoff.
pub const POLL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Next {
    at: Instant,
    /// The incomplete scans in a row.
    failures: u32,
}

/// When this node next scans each database for one job.
#[derive(Debug)]
pub struct Schedule {
    duty: fn(&DatabaseName) -> Duty<'_>,
    interval_ms: u64,
    next: BTreeMap<DatabaseName, Next>,
}

impl Schedule {
    /// `interval_ms` is the mean delay after a complete scan.
    pub fn new(duty: fn(&DatabaseName) -> Duty<'_>, interval_ms: u64) -> Self {
        Self {
            duty,
            interval_ms,
            next: BTreeMap::new(),
        }
    }

    /// Returns whether this node is responsible for the database.
    pub fn owns(&self, runtime: &Runtime, database: &DatabaseName) -> bool {
        runtime.owns((self.duty)(database))
    }

    /// Returns the databases that this node should scan now.
    pub fn due(&self, runtime: &Runtime) -> Vec<DatabaseName> {
        let (mut databases, now) = (runtime.databases.migrated(), Instant::now());
        databases
            .retain(|name| self.next.get(name).is_none_or(|next| next.at <= now) && self.owns(runtime, name));
        databases
    }

    /// Records the end of a scan. The backoff after an incomplete one doubles up to the interval.
    pub fn record(&mut self, database: DatabaseName, is_complete: bool) {
        let interval = Duration::from_millis(random::jittered_ms(self.interval_ms));
        let backoff = Backoff {
            min: POLL,
            max: interval,
        };
        let failures = self.next.get(&database).map_or(0, |next| next.failures);
        let (delay, failures) = match is_complete {
            true => (interval, 0),
            false => (backoff.delay(failures), failures.saturating_add(1)),
        };
        let at = Instant::now() + delay;
        self.next.insert(database, Next { at, failures });
    }
}
