//! Reads whether a server flushes its commits before it acknowledges them.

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

impl Database {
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
