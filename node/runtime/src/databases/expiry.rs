//! The time by which each database's data expires. [`tim_core::expiry`] has the rule.

use super::Databases;
use crate::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tim_catalogue::{Report, node::CLOCK_JUMP};
use tim_core::expiry::{RecordedTime, agree};
use tim_core::id::{AccountId, DatabaseName};
use tim_store::expiry;
use tokio::time::Instant;

/// How long a node counts on before it renews a database's record.
const RENEWAL_MS: i64 = 600_000;

#[derive(Debug, Default)]
pub(super) struct ExpiryClocks {
    grace_ms: i64,
    /// The time that this node last recorded in each database, and when.
    recorded: Mutex<BTreeMap<DatabaseName, (i64, Instant)>>,
}

impl Databases {
    /// Applies `storage.retention.clock_grace_seconds`.
    #[must_use]
    pub fn with_clock_grace(mut self, seconds: u32) -> Self {
        self.expiry.grace_ms = i64::from(seconds) * 1_000;
        self
    }

    /// Returns the time to delete by, in Unix milliseconds. It is never later than the system clock.
    #[crate::boxed]
    pub async fn expiry_ms(&self, name: &DatabaseName) -> Result<i64, Report> {
        let wall_ms = clock::wall_ms();
        let now = Instant::now();
        let grace_ms = self.expiry.grace_ms;
        let previous = self.expiry.recorded.lock().get(name).copied();
        let counted =
            previous.map(|(previous_ms, at)| (previous_ms, now.duration_since(at).as_millis() as i64));
        if let Some((previous_ms, elapsed_ms @ ..RENEWAL_MS)) = counted {
            let counted_ms = previous_ms.saturating_add(elapsed_ms);
            let is_believed = grace_ms == 0 || agree(counted_ms, wall_ms);
            return Ok(if is_believed {
                wall_ms
            } else {
                counted_ms.min(wall_ms)
            });
        }
        let database = self.database(name)?;
        let stored = expiry::recorded_time(&database)
            .await
            .map_err(|error| error.report())?;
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
