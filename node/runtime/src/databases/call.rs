//! Times a call of the store, for the health of requests and for slow requests.

use super::Databases;
use crate::health::requests::{Call, Callee};
use tim_core::id::DatabaseName;
use tim_telemetry::waits::{self, Cause};
use tokio::time::Instant;

#[must_use]
pub(super) struct DatabaseCall<'a> {
    call: Call<'a>,
    _wait: Wait,
}

/// Covers what the task's own connections do not: the backoff between attempts, and batches in other tasks.
struct Wait {
    database: DatabaseName,
    since: Instant,
}

impl Drop for Wait {
    fn drop(&mut self) {
        waits::note(
            Cause::Database,
            self.database.as_str(),
            self.since,
            Instant::now(),
        );
    }
}

impl DatabaseCall<'_> {
    pub(super) fn end(self, is_ok: bool) {
        self.call.end(is_ok);
    }
}

impl Databases {
    pub(super) fn begin_call(&self, database: &DatabaseName) -> DatabaseCall<'_> {
        DatabaseCall {
            call: self.registry.begin_call(Callee::Database(database.clone())),
            _wait: Wait {
                database: database.clone(),
                since: Instant::now(),
            },
        }
    }
}
