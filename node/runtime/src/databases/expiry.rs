//! The time by which each database's data expires. [`tim_core::expiry`] has the rule.

use super::Databases;
use crate::clock::{
    self,
    guard::{self, ClockGuard},
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tim_catalogue::{Report, node::CLOCK_JUMP};
use tim_core::expiry::{RecordedTime, agree};
use tim_core::id::{AccountId, DatabaseName};
use tim_store::{Database, StoreError, expiry};
use tokio::time::Instant;

/// How long a node counts on before it renews a database's record.
const RENEWAL_MS: i64 = 600_000;
/// The same while it ignores the system clock, because each renewal looks for evidence against that.
const DISPUTED_RENEWAL_MS: i64 = 60_000;
/// Time limit for checking the clock against the databases at the start.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct ExpiryClocks {
    grace_ms: i64,
    guard: ClockGuard,
    /// The time that this node last recorded in each database, and when.
    recorded: Mutex<BTreeMap<DatabaseName, (i64, Instant)>>,
}

impl Databases {
    /// Applies `storage.retention.clock_grace_seconds` and, unless that is 0, starts guarding the node's
    /// clock.
    #[must_use]
    pub fn with_clock_grace(mut self, seconds: u32, data_directory: &Path) -> Self {
        self.expiry.grace_ms = i64::from(seconds) * 1_000;
        if seconds > 0 {
            self.expiry.guard = ClockGuard::start(data_directory);
        }
        self
    }

    pub fn clock_guard(&self) -> &ClockGuard {
        &self.expiry.guard
    }

    /// Checks the system clock against the open databases, before the node dates anything. If that fails, the
    /// next renewal of their recorded time does it.
    #[crate::boxed]
    pub async fn check_clock(&self) {
        let check = async {
            for name in self.migrated() {
                if self.error_at(&name).is_none()
                    && let Ok(database) = self.database(&name)
                {
                    let _ = self.compare_record(&database).await;
                }
            }
        };
        let _ = tokio::time::timeout(CHECK_TIMEOUT, check).await;
    }

    /// Returns a database's record, after passing the guard what it shows about the system clock.
    #[crate::boxed]
    async fn compare_record(&self, database: &Database) -> Result<Option<RecordedTime>, StoreError> {
        let Some(record) = expiry::recorded_time(database).await? else {
            return Ok(None);
        };
        if agree(record.now_ms, clock::wall_ms()) {
            self.expiry.guard.confirm();
        }
        // The record alone proves nothing, because it also falls behind while all nodes are stopped.
        if !agree(record.now_ms, guard::system_ms()) {
            let server_ms = expiry::server_clock_ms(database).await?;
            if agree(record.now_ms, server_ms) {
                self.expiry.guard.witness(server_ms);
            }
        }
        Ok(Some(record))
    }

    /// Returns the time to delete by, in Unix milliseconds. It is never later than the system clock.
    #[crate::boxed]
    pub async fn expiry_ms(&self, name: &DatabaseName) -> Result<i64, Report> {
        let now = Instant::now();
        let is_disputed = self.expiry.guard.ignored_ms().is_some();
        let renewal_ms = if is_disputed {
            DISPUTED_RENEWAL_MS
        } else {
            RENEWAL_MS
        };
        let grace_ms = self.expiry.grace_ms;
        let previous = self.expiry.recorded.lock().get(name).copied();
        let counted =
            previous.map(|(previous_ms, at)| (previous_ms, now.duration_since(at).as_millis() as i64));
        if let Some((previous_ms, elapsed_ms)) = counted
            && elapsed_ms < renewal_ms
        {
            let wall_ms = clock::wall_ms();
            let counted_ms = previous_ms.saturating_add(elapsed_ms);
            let is_believed = grace_ms == 0 || agree(counted_ms, wall_ms);
            return Ok(if is_believed {
                wall_ms
            } else {
                counted_ms.min(wall_ms)
            });
        }
        let database = self.database(name)?;
        let stored = self
            .compare_record(&database)
            .await
            .map_err(|error| error.report())?;
        let wall_ms = clock::wall_ms();
        let time = RecordedTime::next(stored, counted, wall_ms, grace_ms);
        // Retention must still run on a full disk.
        if let Err(error) = expiry::record_time(&database, time).await {
            tracing::debug!(database = %name, %error, "failed to record the time");
        }
        self.expiry
            .recorded
            .lock()
            .insert(name.clone(), (time.now_ms, now));
        if time.now_ms < wall_ms {
            tracing::warn!(
                code = CLOCK_JUMP.code,
                database = %name,
                seconds = wall_ms.saturating_sub(time.now_ms) / 1_000,
                "the clock is ahead of the recorded time, or the cluster was stopped; data expires by the clock after \
                 storage.retention.clock_grace_seconds, so correct it if it is wrong"
            );
        }
        Ok(time.now_ms.min(wall_ms))
    }

    /// [`Self::expiry_ms`] for an account's database.
    #[crate::boxed]
    pub async fn expiry_ms_of(&self, account: &AccountId) -> Result<i64, Report> {
        let (name, _) = self.place(account.as_bytes());
        self.expiry_ms(&name).await
    }
}
