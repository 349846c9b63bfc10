//! Connections to a SQLite file: one writer and a few readers.

use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use sea_orm::{DatabaseConnection, SqlxSqliteConnector};
use sqlx::ConnectOptions as _;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};

use super::{LIFETIME_MAX, STATEMENT_CACHE};
use crate::sql::fence::Access;
use crate::sql::usage::PoolSize;

/// Reading connections per file, besides the one writer. Each is a thread.
pub(super) const MAX_SQLITE_READERS: u32 = 4;

/// Longest wait for a connection, in particular the only writer. Only this node's requests queue for it.
const SQLITE_TURN_LIMIT: Duration = Duration::from_secs(10);

/// SQLite's busy timeout. It is short, because the store retries with jitter and without blocking a thread.
const SQLITE_BUSY_WAIT: Duration = Duration::from_millis(2);

/// Size to which SQLite truncates its write-ahead log after a checkpoint.
const SQLITE_LOG_BYTES: &str = "67108864";

/// Result rows that SQLite's thread buffers before it waits for the reader. Each wait costs two context
/// switches.
const SQLITE_ROWS_BUFFERED: usize = 1_024;

/// The writer's page cache, allocated on demand. A negative value is in KiB. With the default of 2 MiB, a
/// busy file's index pages are read again for every batch.
const SQLITE_WRITER_CACHE: &str = "-16384";

/// Each reader's page cache. It is small, because the operating system caches the same pages.
const SQLITE_READER_CACHE: &str = "-128";

/// Pages in the write-ahead log that trigger a checkpoint. It is above the default of 1,000, because each
/// checkpoint costs extra syncs under load.
const SQLITE_CHECKPOINT_PAGES: &str = "4000";

/// The pools of one file.
#[derive(Debug)]
pub(crate) struct SqlitePools {
    path: PathBuf,
    /// Readers, then the writer: the order in which they are closed.
    pools: RwLock<[DatabaseConnection; 2]>,
}

impl SqlitePools {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            pools: RwLock::new([open(path, false), open(path, true)]),
        }
    }

    /// Returns the pool for reading or for writing.
    pub(crate) fn of(&self, access: Access) -> DatabaseConnection {
        let [readers, writer] = &*self.pools.read().unwrap_or_else(PoisonError::into_inner);
        match access {
            Access::Read => readers.clone(),
            Access::Write => writer.clone(),
        }
    }

    pub(crate) fn size(&self) -> PoolSize {
        let mut size = PoolSize::default();
        for connection in [self.of(Access::Read), self.of(Access::Write)] {
            let pool = connection.get_sqlite_connection_pool();
            let open = u64::from(pool.size());
            let idle = open.min(pool.num_idle() as u64);
            size.used += open - idle;
            size.idle += idle;
            size.limit += u64::from(pool.options().get_max_connections());
        }
        size
    }

    pub(super) fn retire(&self) {
        let fresh = [open(&self.path, false), open(&self.path, true)];
        let mut pools = self.pools.write().unwrap_or_else(PoisonError::into_inner);
        tokio::spawn(close(std::mem::replace(&mut *pools, fresh)));
    }

    pub(super) async fn close(&self) {
        close([self.of(Access::Read), self.of(Access::Write)]).await;
    }
}

async fn close(pools: [DatabaseConnection; 2]) {
    for pool in pools {
        if let Err(error) = pool.close().await {
            tracing::debug!(%error, "failed to close SQLite connections");
        }
    }
}

fn open(path: &Path, writes: bool) -> DatabaseConnection {
    let options = SqliteConnectOptions::new()
        .filename(path)
        .create_if_missing(writes)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Full)
        // On Apple's systems, only this flushes the drive's cache. It covers checkpoints too.
        .pragma("fullfsync", "ON")
        .busy_timeout(SQLITE_BUSY_WAIT)
        .statement_cache_capacity(STATEMENT_CACHE)
        .pragma("journal_size_limit", SQLITE_LOG_BYTES)
        .pragma("wal_autocheckpoint", SQLITE_CHECKPOINT_PAGES)
        .pragma(
            "cache_size",
            if writes {
                SQLITE_WRITER_CACHE
            } else {
                SQLITE_READER_CACHE
            },
        )
        // Overwrites deleted data. Ciphertext would otherwise stay in free pages until they are reused, and
        // the storage key decrypts it. It costs 4 % of the message throughput.
        .pragma("secure_delete", "ON")
        // Keeps statement journals in memory. Otherwise every commit writes a temporary file.
        .pragma("temp_store", "MEMORY")
        .row_buffer_size(SQLITE_ROWS_BUFFERED)
        .pragma("query_only", if writes { "OFF" } else { "ON" })
        .disable_statement_logging();
    let connections = if writes { 1 } else { MAX_SQLITE_READERS };
    SqlxSqliteConnector::from_sqlx_sqlite_pool(limits(connections).connect_lazy_with(options))
}

/// Idle connections stay open. In sqlx 0.9.0, the task that closes them can miscount and then spin for ever,
/// blocking a runtime thread (transact-rs/sqlx#3645, fixed after that version). Without an idle timeout and a
/// maximum lifetime, that task is not started.
fn limits(connections: u32) -> SqlitePoolOptions {
    SqlitePoolOptions::new()
        .max_connections(connections)
        .acquire_timeout(SQLITE_TURN_LIMIT)
        .idle_timeout(None)
        .max_lifetime(None)
        .test_before_acquire(false)
        .before_acquire(|_, metadata| Box::pin(async move { Ok(metadata.age <= LIFETIME_MAX) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_options_start_no_reaper_task() {
        let options = limits(1);
        assert_eq!(
            (options.get_idle_timeout(), options.get_max_lifetime()),
            (None, None)
        );
    }
}
