//! The reserve on MySQL and MariaDB, whose temporary tables are on another disk or never return their space.
//!
//! It is an ordinary table that an `ALTER TABLE` enlarges. If that does not fit, the server deletes the new
//! file. An `INSERT` would need a rollback instead, which on a full disk can abort MariaDB.

use std::time::Duration;

use super::{BYTES_MIN, SIZE_DIVISOR, STEP_BYTES, open};
use crate::sql::connection::{Limits, Session};
use crate::sql::dsn::Engine;
use crate::sql::error::DriverError;
use crate::sql::store::Database;

/// Lower than on PostgreSQL, because one statement writes it.
const BYTES_MAX: u64 = 256 << 20;
const STATEMENT_LIMIT: Duration = Duration::from_secs(60);

/// Returns no row if tables have no files of their own.
const SIZE: &str = "SELECT CAST(COALESCE(SUM(data_length + index_length), 0) AS CHAR) \
    FROM information_schema.tables WHERE table_schema = DATABASE() HAVING @@innodb_file_per_table";
const COUNT: &str = "SELECT CAST(COUNT(*) AS CHAR) FROM information_schema.tables \
    WHERE table_schema = DATABASE() AND table_name = 'tim_space_reserve'";
/// Fails if the table or its file is missing.
const READ: &str = "SELECT id FROM tim_space_reserve LIMIT 1";
const CREATE: &str = "CREATE TABLE tim_space_reserve (id INT PRIMARY KEY) ENGINE = InnoDB";
/// They fit in the table's first page, so inserting them needs no space.
const ROWS: u64 = 256;
/// Takes four pages in each row, and so [`STEP_BYTES`] in all. With a constant default, the server needs no
/// temporary file.
const FILLER: &str = "LONGBLOB NOT NULL DEFAULT (REPEAT('x', 65000))";
/// Unlike `DROP` and `TRUNCATE`, this deletes the file without needing any space.
const DISCARD: &str = "ALTER TABLE tim_space_reserve DISCARD TABLESPACE";
const DROP: &str = "DROP TABLE IF EXISTS tim_space_reserve";
/// A commit for which the binary log has no space does not fail, but waits.
const STALLED_COMMITS: &str = "SELECT CAST(COUNT(*) AS CHAR) FROM information_schema.processlist \
    WHERE state LIKE '%free space%' OR (db = DATABASE() AND info = 'COMMIT' AND time >= 3)";

#[derive(Default)]
pub(super) struct Table {
    /// Set once the table may exist.
    database: Option<Database>,
    is_complete: bool,
}

impl Table {
    /// Creates the table unless it is intact. `bytes` keeps its size for the next time.
    #[tim_macros::boxed]
    pub(super) async fn keep(
        &mut self,
        database: &Database,
        bytes: &mut Option<u64>,
    ) -> Result<(), DriverError> {
        let limits = Limits {
            statement: STATEMENT_LIMIT,
            ..database.inner.limits
        };
        let Some(mut session) = open(database, limits).await? else {
            return Ok(());
        };
        // Stalled commits get the space. If they needed it, the new table does not fit.
        let is_intact = self.is_complete
            && session.run(READ).await.is_ok()
            && session.run(STALLED_COMMITS).await? == Some(0);
        if !is_intact && let Some(size) = session.run(SIZE).await? {
            self.is_complete = false;
            self.database = Some(database.clone());
            let bytes = *bytes.get_or_insert((size / SIZE_DIVISOR).clamp(BYTES_MIN, BYTES_MAX));
            drop_table(&mut session).await?;
            for statement in [CREATE, &insert(), &enlarge(bytes)] {
                session.run(statement).await?;
            }
            self.is_complete = true;
        }
        session.close().await;
        Ok(())
    }

    /// Starts to drop the table. If that fails, the leader finds it later.
    pub(super) fn release(self) {
        if let Some(database) = self.database {
            tokio::spawn(async move { release_leftover_reserve(&database).await });
        }
    }
}

fn insert() -> String {
    let rows = Vec::from_iter((0..ROWS).map(|id| format!("({id})")));
    format!("INSERT INTO tim_space_reserve VALUES {}", rows.join(", "))
}

fn enlarge(bytes: u64) -> String {
    let add = |number| format!("ADD filler{number} {FILLER}");
    let columns = Vec::from_iter((0..bytes / STEP_BYTES).map(add));
    format!("ALTER TABLE tim_space_reserve {}, FORCE", columns.join(", "))
}

async fn drop_table(session: &mut Session) -> Result<(), DriverError> {
    if session.run(COUNT).await? == Some(1) {
        // It fails if the file is gone already. Any other cause makes the next statement fail too.
        let _ = session.run(DISCARD).await;
        session.run(DROP).await?;
    }
    Ok(())
}

/// Releases a database's reserve if it is of the kind that outlasts a coordinator. Returns whether none is
/// left.
#[tim_macros::boxed]
pub async fn release_leftover_reserve(database: &Database) -> bool {
    if database.engine() != Engine::MySql {
        return true;
    }
    let release = async {
        if let Some(mut session) = open(database, database.inner.limits).await? {
            drop_table(&mut session).await?;
            session.close().await;
        }
        Ok::<_, DriverError>(())
    };
    let result = release.await.map_err(|error| database.driver_error(error));
    if let Err(error) = &result {
        tracing::info!(database = %database.name(), %error, "a reserve has not been released yet");
    }
    result.is_ok()
}
