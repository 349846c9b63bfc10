//! Times a call of the store, for the health of requests and for slow requests.

use super::Databases;
use crate::health::requests::{Call, Callee};
use tim_core::id::DatabaseName;
use tim_telemetry::waits::{self, Cause, Wait};
use tokio::time::Instant;

#[must_use]
pub(super) struct DatabaseCall<'a> {
    call: Call<'a>,
    _wait: Waiting<'a>,
}

/// Covers what the task's own connections do not: the backoff between attempts, and batches in other tasks.
struct Waiting<'a> {
    databases: &'a Databases,
    database: DatabaseName,
    since: Instant,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        if now.saturating_duration_since(self.since) >= waits::WAIT_MIN {
            waits::note(Cause::Database, self.database.as_str(), self.since, now);
            waits::note_all(self.databases.outages(&self.database, self.since));
        }
    }
}

impl DatabaseCall<'_> {
    pub(super) fn end(self, is_ok: bool) {
        self.call.end(is_ok);
    }
}

impl Databases {
    /// Returns the parts of a wait for a database, from `since` until now, in which it could not be reached.
    pub fn outages(&self, database: &DatabaseName, since: Instant) -> Vec<Wait> {
        let found = self.store().database(database).ok();
        let outages = found.map(|found| found.outages()).unwrap_or_default();
        let place = database.as_str();
        outages
            .into_iter()
            .filter(|outage| outage.end > since)
            .map(|outage| Wait::new(Cause::Unreachable, place, outage.start.max(since), outage.end))
            .collect()
    }

    pub(super) fn begin_call(&self, database: &DatabaseName) -> DatabaseCall<'_> {
        DatabaseCall {
            call: self.registry.begin_call(Callee::Database(database.clone())),
            _wait: Waiting {
                databases: self,
                database: database.clone(),
                since: Instant::now(),
            },
        }
    }
}
