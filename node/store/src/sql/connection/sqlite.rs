//! Connections to a SQLite file: one writer and a few readers.

use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use sea_orm::{DatabaseConnection, SqlxSqliteConnector};
use sqlx::ConnectOptions as _;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};

use super::{LIFETIME_MAX, STATEMENT_CACHE};
use crate::fence::Access;

/// Connections that read a SQLite file; one more writes. Each is a thread.
const MAX_SQLITE_READERS: u32 = 4;

/// Longest wait for the turn at a SQLite file's only writing connection; what waits there is this node's own.
const SQLITE_TURN_LIMIT: Duration = Duration::from_secs(10);

/// SQLite's own waiting for a busy file, short, since we wait ourselves with jitter and without holding a thread.
const SQLITE_BUSY_WAIT: Duration = Duration::from_millis(2);

/// Size to which SQLite cuts its write-ahead log after a checkpoint.
const SQLITE_LOG_BYTES: &str = "67108864";

/// Rows of an answer that SQLite's thread makes before it waits for whoever reads them: each wait is two switches of threads.
const SQLITE_ROWS_BUFFERED: usize = 1_024;

/// Page cache of the connection that writes, in KiB, negative as SQLite wants it; taken as it is needed. With its
/// default of 2 MiB, a busy file's index pages are read again for every batch.
const SQLITE_WRITER_CACHE: &str = "-16384";

/// Page cache of each connection that reads: small, as what it holds the system's cache holds, too.
const SQLITE_READER_CACHE: &str = "-128";

/// Pages of the write-ahead log after which SQLite copies them into the file. Larger than its default of 1,000: a
/// checkpoint under load costs syncs of its own.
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

    /// The pool for this kind of work.
    pub(crate) fn of(&self, access: Access) -> DatabaseConnection {
        let [readers, writer] = &*self.pools.read().unwrap_or_else(PoisonError::into_inner);
        match access {
            Access::Read => readers.clone(),
            Access::Write => writer.clone(),
        }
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
        // What goes is overwritten, also in pages that fall free: sealed text would stay in them until somebody needs the page, and
        // opens with the storage key. It costs 4 % of the messages per second.
        .pragma("secure_delete", "ON")
        // What a statement may have to undo stays in memory: it went through a file of its own in every commit.
        .pragma("temp_store", "MEMORY")
        .row_buffer_size(SQLITE_ROWS_BUFFERED)
        .pragma("query_only", if writes { "OFF" } else { "ON" })
        .disable_statement_logging();
    let connections = if writes { 1 } else { MAX_SQLITE_READERS };
    SqlxSqliteConnector::from_sqlx_sqlite_pool(limits(connections).connect_lazy_with(options))
}

/// Connections that nobody uses stay: the task of sqlx 0.9.0 that would close them can miscount, and then spins for ever on
/// a thread that other tasks wait for (transact-rs/sqlx#3645, mended behind that version). Without idle time and life time
/// there is no such task.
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
    fn no_pool_has_the_task_that_may_never_end() {
        let options = limits(1);
        assert_eq!(
            (options.get_idle_timeout(), options.get_max_lifetime()),
            (None, None)
        );
    }
}
