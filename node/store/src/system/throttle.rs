//! Paces a background job by the health of its database. [`Pace`] decides, and this module samples the
//! database for it.

mod pace;

use std::time::Duration;

use tim_core::journal::Record;
use tokio::time::Instant;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::seal::SEAL_OVERHEAD_BYTES;
use crate::sql::standbys::Standbys;
use crate::sql::store::Database;
use crate::sql::transaction::summary;
use pace::{Health, Pace};

/// Shortest time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// The journal IDs in which a sample looks for changes.
const RECENT_RECORDS: u32 = 256;

// The age in microseconds of the oldest request that any node is running. What is older than the statement
// timeout is no request.
const OLDEST_POSTGRES: &str = "(SELECT (extract(epoch FROM MAX(clock_timestamp() - query_start)) * 1000000)::bigint \
    FROM pg_stat_activity WHERE datname = current_database() AND usename = session_user AND state = 'active' \
    AND pid <> pg_backend_pid() AND xact_start > clock_timestamp() - interval '5 s')";
// MySQL reports whole seconds, and so 1 for any statement that spans the start of a second.
const OLDEST_MYSQL: &str = "(SELECT CAST((MAX(time) - 1) * 1000000 AS SIGNED) FROM information_schema.processlist \
    WHERE db = DATABASE() AND command IN ('Query', 'Execute') AND time BETWEEN 1 AND 5)";

/// The pace of one job at one database: full speed while it is healthy, and at least a quarter of the time
/// otherwise.
#[derive(Debug, Default)]
pub struct Throttle {
    pace: Pace,
    sampled: Option<Instant>,
}

impl Throttle {
    /// Waits after a batch that took `worked`. The caller must not be in a transaction.
    pub async fn pace(&mut self, database: &Database, worked: Duration) {
        let pause = self.pause(database, worked).await;
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns how long [`Self::pace`] would wait.
    #[tim_macros::boxed]
    pub async fn pause(&mut self, database: &Database, worked: Duration) -> Duration {
        if self.sampled.is_none_or(|at| at.elapsed() >= SAMPLE_INTERVAL) {
            let health = sample_health(database).await;
            let health =
                health.inspect_err(|error| tracing::debug!(%error, "cannot sample a database's health"));
            self.pace.observe(health.ok());
            self.sampled = Some(Instant::now());
        }
        self.pace.pause(worked)
    }

    /// Returns whether a standby was far behind in the last sample.
    #[must_use]
    pub fn has_lagging_standby(&self) -> bool {
        self.pace.is_lagging()
    }

    /// Returns how many batches may run at once.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.pace.streams()
    }
}

async fn sample_health(database: &Database) -> Result<Health, StoreError> {
    let oldest = match database.engine() {
        Engine::Postgres => OLDEST_POSTGRES,
        Engine::MySql => OLDEST_MYSQL,
        Engine::Sqlite => "0",
    };
    // A job's own commits add empty records as their receipts.
    let empty = SEAL_OVERHEAD_BYTES + Record::empty_row().len();
    let text = &format!(
        "SELECT (SELECT MAX(id) FROM tim_journal \
         WHERE id > (SELECT MAX(id) FROM tim_journal) - {RECENT_RECORDS} AND LENGTH(sealed) > {empty}), {oldest}"
    );
    let rows = database.read_once(async |transaction| {
        transaction
            .rows_unexplained(summary("SELECT", ""), text, Vec::new())
            .await
    });
    let rows: Vec<(Option<i64>, Option<i64>)> = database.decode_all(&rows.await?)?;
    let (journal, oldest) = rows.first().copied().unwrap_or_default();
    Ok(Health {
        journal,
        commits: database.inner.latency.commits(),
        oldest_request: Duration::from_micros(oldest.unwrap_or(0).max(0).unsigned_abs()),
        standbys: match database.standbys().await? {
            Standbys::Known { written, copied } => Some((written, copied)),
            Standbys::None | Standbys::Unknown => None,
        },
        has_one_writer: database.engine() == Engine::Sqlite,
    })
}
