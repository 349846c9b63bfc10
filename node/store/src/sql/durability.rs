//! Reads whether a server flushes its commits before it acknowledges them, and how far it has flushed.

use std::time::Duration;

use tim_core::repartition::LogFlush;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::store::Database;
use crate::sql::transaction::summary;

/// The nodes' sessions override `synchronous_commit = off`.
const POSTGRES: &str = "SELECT CASE WHEN current_setting('fsync') = 'off' THEN 'fsync = off' ELSE '' END";
/// With a binary log, crash recovery rolls back the prepared transactions that the log lacks.
const MYSQL: &str = "SELECT CAST(CONCAT_WS(', ', \
    IF(@@innodb_flush_log_at_trx_commit IN (0, 2), CONCAT('innodb_flush_log_at_trx_commit = ', @@innodb_flush_log_at_trx_commit), NULL), \
    IF(@@log_bin AND @@sync_binlog <> 1, CONCAT('sync_binlog = ', @@sync_binlog), NULL)) AS CHAR)";
/// Needs no privilege. MariaDB has the first two variables, and MySQL the next two since 8.0.30.
const LOG_STATUS: &str = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Innodb_lsn_current', 'Innodb_lsn_flushed', \
    'Innodb_redo_log_current_lsn', 'Innodb_redo_log_flushed_to_disk_lsn', 'Uptime')";
const FLUSH_INTERVAL: &str = "SELECT CAST(@@innodb_flush_log_at_timeout AS SIGNED)";

impl Database {
    /// Returns whether acknowledged commits reach the disk later, at a time that [`Self::log_flush`] shows.
    /// That excludes PostgreSQL with `fsync = off`, which never flushes.
    pub async fn flushes_late(&self) -> Result<bool, StoreError> {
        Ok(self.engine() == Engine::MySql && self.unsafe_flush_settings().await?.is_some())
    }

    /// Returns how far a MySQL or MariaDB server has flushed its log.
    #[tim_macros::boxed]
    pub async fn log_flush(&self) -> Result<LogFlush, StoreError> {
        let read = self.read_once(async |transaction| {
            let status = transaction.rows_unexplained(summary("SHOW", ""), LOG_STATUS, Vec::new());
            let status = status.await?;
            let interval = transaction.rows_unexplained(summary("SELECT", ""), FLUSH_INTERVAL, Vec::new());
            Ok((status, interval.await?))
        });
        let (status, interval) = read.await?;
        let status: Vec<(String, String)> = self.decode_all(&status)?;
        let interval: Vec<u64> = self.decode_all(&interval)?;
        let number = |wanted: &str| {
            let (_, value) = status
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
            value.parse::<u64>().ok()
        };
        let mariadb = number("Innodb_lsn_current").zip(number("Innodb_lsn_flushed"));
        let mysql = number("Innodb_redo_log_current_lsn").zip(number("Innodb_redo_log_flushed_to_disk_lsn"));
        Ok(LogFlush {
            positions: mariadb.or(mysql),
            interval: Duration::from_secs(interval.first().copied().unwrap_or(1)),
            uptime: number("Uptime").map_or(Duration::MAX, Duration::from_secs),
        })
    }

    /// Checks a database before it gets slots, unless an administrator has accepted the loss of commits.
    ///
    /// # Errors
    /// [`StoreError::Unflushed`], or the settings cannot be read.
    pub async fn require_flush(&self) -> Result<(), StoreError> {
        let Some(settings) = self.unsafe_flush_settings().await? else {
            return Ok(());
        };
        let database = self.name().clone();
        Err(StoreError::Unflushed { database, settings })
    }

    /// Returns the server's settings under which a crash loses acknowledged commits, with their values.
    #[tim_macros::boxed]
    pub async fn unsafe_flush_settings(&self) -> Result<Option<String>, StoreError> {
        let text = match self.engine() {
            Engine::Sqlite => return Ok(None),
            Engine::Postgres => POSTGRES,
            Engine::MySql => MYSQL,
        };
        let rows = self.read_once(async |transaction| {
            transaction
                .rows_unexplained(summary("SELECT", ""), text, Vec::new())
                .await
        });
        let settings: Vec<String> = self.decode_all(&rows.await?)?;
        Ok(settings.into_iter().find(|settings| !settings.is_empty()))
    }
}
