//! Reads how far a database's standbys are.

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::store::Database;
use crate::sql::transaction::summary;

/// Returns the number of standbys whose position is hidden, the server's position, and that of the slowest
/// standby. Without `pg_read_all_stats`, only a replication slot shows a position. A base backup's slot is no
/// standby. Aurora's replicas share their storage.
const POSTGRES: &str = "SELECT \
    (SELECT count(*) FROM pg_stat_replication r WHERE state IS NULL \
        AND NOT EXISTS (SELECT 1 FROM pg_replication_slots WHERE active_pid = r.pid)), \
    CASE WHEN to_regproc('aurora_version') IS NULL THEN (pg_current_wal_flush_lsn() - '0/0')::bigint ELSE 0 END, \
    (SELECT min(lsn - '0/0')::bigint FROM ( \
        SELECT coalesce(flush_lsn, '0/0') AS lsn FROM pg_stat_replication r WHERE state IN ('catchup', 'streaming') \
            AND NOT EXISTS (SELECT 1 FROM pg_replication_slots WHERE active_pid = r.pid) \
        UNION ALL SELECT restart_lsn FROM pg_replication_slots \
            WHERE slot_type = 'physical' AND NOT (temporary AND starts_with(slot_name, 'pg_basebackup'))) standbys)";
/// A server with a binary log may have replicas, and does not know their positions.
const MYSQL: &str = "SELECT CAST(@@log_bin AS SIGNED), CAST(0 AS SIGNED), CAST(NULL AS SIGNED)";

/// What a server reports about its standbys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standbys {
    /// It knows of none. One that is disconnected and has no replication slot does not show.
    None,
    /// It has or may have some, at an unknown position.
    Unknown,
    /// Positions in its log.
    Known {
        /// The end of its commits.
        written: u64,
        /// What all standbys have.
        copied: u64,
    },
}

impl Database {
    /// Returns how far the standbys are. A server that refuses the query has [`Standbys::Unknown`].
    #[tim_macros::boxed]
    pub async fn standbys(&self) -> Result<Standbys, StoreError> {
        let text = match self.engine() {
            Engine::Sqlite => return Ok(Standbys::None),
            Engine::Postgres => POSTGRES,
            Engine::MySql => MYSQL,
        };
        let rows = self.read_once(async |transaction| {
            transaction
                .rows_unexplained(summary("SELECT", ""), text, Vec::new())
                .await
        });
        let rows = match rows.await {
            Err(StoreError::AccessDenied { .. } | StoreError::Engine { .. }) => Vec::new(),
            rows => rows?,
        };
        let Some(row) = rows.first() else {
            return Ok(Standbys::Unknown);
        };
        Ok(match self.decode::<(u64, Option<u64>, Option<i64>)>(row)? {
            (0, _, None) => Standbys::None,
            (0, Some(written), Some(copied)) => Standbys::Known {
                written,
                copied: copied.unsigned_abs(),
            },
            _ => Standbys::Unknown,
        })
    }
}
