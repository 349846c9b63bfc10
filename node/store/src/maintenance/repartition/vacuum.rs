//! Updates PostgreSQL's visibility maps while a verification compares a table's rows, so that its check of
//! the keys reads only the indexes.
//!
//! Nothing waits for a vacuum. If it fails or is late, that check reads more pages, with the same result. A
//! vacuum also frees the space of the rows that a cleanup has deleted.

use std::time::Duration;

use super::Move;
use crate::sql::connection::{Speed, run_ddl};
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::schema::Table;
use crate::sql::store::Database;

/// Longer than `deadlock_timeout`, after which an autovacuum of the same table gives way.
const LOCK_WAIT: Duration = Duration::from_secs(5);

impl Move<'_> {
    pub(super) fn start_vacuums(&self, table: &'static Table) {
        let speed = if self.streams > 1 {
            Speed::Full
        } else {
            Speed::Autovacuum
        };
        for database in self.target.iter().chain(&self.source) {
            if database.engine() == Engine::Postgres {
                // Truncating would lock the table.
                let text = format!(
                    "VACUUM (TRUNCATE off, PROCESS_TOAST off, PARALLEL 0) {}",
                    table.name
                );
                tokio::spawn(vacuum(database.clone(), text, speed));
            }
        }
    }
}

/// Returns whether the space of deleted rows becomes available again only through [`reclaim_space`].
#[must_use]
pub fn needs_vacuum(database: &Database) -> bool {
    database.engine() == Engine::Postgres
}

/// Vacuums the tables of a PostgreSQL database, and returns whether that has succeeded for all.
pub async fn reclaim_space(database: Database) -> bool {
    let mut has_succeeded = true;
    // On a full disk, one table's vacuum can fail, which would end a statement for all.
    for table in MOVING {
        let text = format!("VACUUM (PARALLEL 0) {}", table.name);
        has_succeeded &= vacuum(database.clone(), text, Speed::Autovacuum).await;
    }
    has_succeeded
}

/// Starts to return the space of deleted rows to the file system, which [`reclaim_space`] does only on
/// PostgreSQL. It rebuilds the tables, so the database should be empty.
pub fn shrink_files(database: &Database) {
    let statements = match database.engine() {
        Engine::Postgres => return,
        Engine::Sqlite => ["VACUUM", "PRAGMA wal_checkpoint(TRUNCATE)"]
            .map(str::to_owned)
            .to_vec(),
        Engine::MySql => MOVING
            .map(|table| format!("ALTER TABLE {} FORCE", table.name))
            .to_vec(),
    };
    let database = database.clone();
    tokio::spawn(async move {
        for text in statements {
            vacuum(database.clone(), text, Speed::Full).await;
        }
    });
}

async fn vacuum(database: Database, text: String, speed: Speed) -> bool {
    let inner = &database.inner;
    let _turn = inner.vacuum.lock().await;
    let lineage = inner.timeline.lineage(database.engine());
    let result = run_ddl(&inner.dsn.target, lineage, inner.limits, LOCK_WAIT, speed, &text).await;
    if let Err(error) = &result {
        tracing::info!(database = %database.name(), statement = text, %error, "a vacuum failed");
    }
    result.is_ok()
}
