//! Disk space that a copy or another bulk job leaves for the chat on the disk that it writes to.
//!
//! PostgreSQL does not report its free space, and deleting rows returns none before a vacuum. So the
//! job's node occupies some space with a temporary table. The server deletes that table when the connection
//! closes or the server restarts, which needs no statement on a full disk. MySQL and MariaDB need an ordinary
//! [`table`].

mod table;

use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use crate::sql::connection::{Limits, Session};
use crate::sql::dsn::{Engine, Target};
use crate::sql::error::{DriverError, StoreError};
use crate::sql::store::Database;

pub use table::release_leftover_reserve;

/// The reserve is the database's size divided by this, within the limits below.
const SIZE_DIVISOR: u64 = 20;
const BYTES_MIN: u64 = 64 << 20;
const BYTES_MAX: u64 = 1 << 30;
/// What [`GROW`] adds: 2,048 pages with one row each.
const STEP_BYTES: u64 = 16 << 20;
/// How often a complete reserve is checked and frozen, and a missing one is retried.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const UNUSED_MAX: Duration = Duration::from_mins(10);

const SIZE: &str = "SELECT pg_database_size(current_database())::text";
const CREATE: &str = "CREATE TEMPORARY TABLE space_reserve (filler text) WITH (fillfactor = 10)";
const GROW: &str = "INSERT INTO space_reserve SELECT repeat('x', 1000) FROM generate_series(1, 2048)";
/// No other session can vacuum a temporary table, so it would hold back the database's oldest transaction ID.
/// This skips the pages that are already frozen.
const FREEZE: &str = "VACUUM (FREEZE, TRUNCATE off) space_reserve";

/// Returns whether `bytes` fit beside the smallest reserve, if the disk of `path` reports its size.
fn fits(path: &Path, bytes: u64) -> Option<bool> {
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize) >= BYTES_MIN.saturating_add(bytes))
}

/// Returns whether a file of `bytes` leaves 64 MiB free on a directory's disk, which a database may share.
/// The directory need not exist. A disk of unknown size counts as large enough.
#[tim_macros::boxed]
pub async fn leaves_reserve(directory: &Path, bytes: u64) -> bool {
    let directory = directory.to_owned();
    // A network file system can stall.
    let checked = tokio::task::spawn_blocking(move || {
        let existing = directory.ancestors().find(|path| path.exists())?;
        fits(existing, bytes)
    });
    checked.await.ok().flatten().unwrap_or(true)
}

/// The reserve in one database. On MySQL and MariaDB, it needs [`Self::release`] before it is dropped.
#[derive(Default)]
pub struct Reserve {
    /// The session that has the temporary table, and the table's size.
    held: Option<(Session, u64)>,
    table: table::Table,
    /// The size that it should have. A reserve that was lost gets the same one again.
    bytes: Option<u64>,
    /// Nothing needs to be done before this time.
    next_check: Option<Instant>,
    /// The last call of [`Self::keep`].
    used: Option<Instant>,
}

impl Reserve {
    /// Creates, enlarges or checks the reserve. Returns `false` if it needs a further call.
    ///
    /// For SQLite, it checks the free space instead. There is no reserve behind a PostgreSQL pooler, or for a
    /// role that may not create its table.
    ///
    /// # Errors
    /// [`StoreError::DiskFull`] if it does not fit, and [`StoreError::Unreachable`] during an outage.
    #[tim_macros::boxed]
    pub async fn keep(&mut self, database: &Database) -> Result<bool, StoreError> {
        self.used = Some(Instant::now());
        if let Target::Sqlite(path) = &database.inner.dsn.target
            && fits(path.as_path(), 0) == Some(false)
        {
            return Err(StoreError::DiskFull {
                database: database.name().clone(),
                place: database.place().to_owned(),
            });
        }
        if self.next_check.is_some_and(|time| Instant::now() < time) {
            return Ok(true);
        }
        let was_held = self.held.is_some();
        let advanced = match database.engine() {
            Engine::Sqlite => return Ok(true),
            Engine::Postgres => self.advance(database).await,
            Engine::MySql => self.table.keep(database, &mut self.bytes).await.map(|()| true),
        };
        match advanced.map_err(|error| database.driver_error(error)) {
            Ok(false) => return Ok(false),
            Ok(true) => {}
            Err(error @ StoreError::DiskFull { .. }) => return Err(error),
            // Its session has ended, perhaps in a crash that the full disk has caused.
            Err(StoreError::Unreachable { .. }) if was_held => return Ok(false),
            Err(error @ StoreError::Unreachable { .. }) if self.bytes.is_some() => return Err(error),
            // The server is still running an earlier attempt, or a full disk has stalled its commits.
            Err(error @ (StoreError::Timeout { .. } | StoreError::Contention { .. }))
                if database.engine() == Engine::MySql =>
            {
                return Err(error);
            }
            Err(error) => {
                tracing::info!(database = %database.name(), %error, "bulk writes continue without a disk reserve");
            }
        }
        self.next_check = Some(Instant::now() + CHECK_INTERVAL);
        Ok(true)
    }

    /// Makes the next call of [`Self::keep`] check that the server still has the reserve.
    pub fn recheck(&mut self) {
        self.next_check = None;
    }

    /// Starts to release the space.
    pub fn release(&mut self) {
        std::mem::take(self).table.release();
    }

    /// Releases the reserve if nothing has called [`Self::keep`] for a while, as during a pause. It would
    /// otherwise not be frozen, nor be released when chat needs it. The next call creates it again.
    pub fn release_if_unused(&mut self) {
        if self.used.is_some_and(|used| used.elapsed() >= UNUSED_MAX) {
            self.held = None;
            std::mem::take(&mut self.table).release();
            self.next_check = None;
        }
    }

    /// Returns whether nothing is left to do. An error or a cancellation closes the session.
    async fn advance(&mut self, database: &Database) -> Result<bool, DriverError> {
        let Some((mut session, mut size)) = self.held.take() else {
            return self.create(database).await;
        };
        let is_complete = Some(size) >= self.bytes;
        if !is_complete {
            session.run(GROW).await?;
            size += STEP_BYTES;
        }
        session.run(FREEZE).await?;
        self.held = Some((session, size));
        Ok(is_complete)
    }

    async fn create(&mut self, database: &Database) -> Result<bool, DriverError> {
        let Some(mut session) = open(database, database.inner.limits).await? else {
            return Ok(true);
        };
        let size = session.run(SIZE).await?.unwrap_or(0);
        session.run(CREATE).await?;
        self.bytes
            .get_or_insert((size / SIZE_DIVISOR).clamp(BYTES_MIN, BYTES_MAX));
        self.held = Some((session, 0));
        Ok(false)
    }
}

async fn open(database: &Database, limits: Limits) -> Result<Option<Session>, DriverError> {
    let inner = &database.inner;
    let Target::Server(server) = &inner.dsn.target else {
        return Ok(None);
    };
    Session::open(server, inner.timeline.lineage(database.engine()), limits).await
}

#[cfg(test)]
mod tests {
    use super::leaves_reserve;

    #[tokio::test]
    async fn file_must_fit_on_the_disk_of_a_directory_that_does_not_exist_yet() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("backups/monday");
        assert!(leaves_reserve(&directory, 1).await);
        assert!(!leaves_reserve(&directory, u64::MAX).await);
    }
}
