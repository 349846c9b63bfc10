//! Finds out, without writing, whether a database is empty or a dump is still being loaded into it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use super::bind::check_binding;
use super::steps::STEPS;
use super::{has_table, pending_steps};
use crate::sql::dsn::{Engine, Target};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

/// What a DSN leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// It is bound to no cluster.
    Empty,
    /// It is bound, but this table of its schema is missing or not completely loaded.
    Partial(&'static str),
    /// It is complete, with an older schema.
    Outdated,
    /// It is complete and migrated.
    Current,
}

/// Makes a new handle refuse every fence until [`crate::migration::prepare`] has succeeded. The DSN may lead
/// to another database.
#[must_use]
pub fn unchecked(database: Database) -> Database {
    database.inner.is_unchecked.store(true, Ordering::Relaxed);
    database
}

/// Returns [`StoreError::Empty`]. `found` is the predicate of its sentence.
#[must_use]
pub fn empty(database: &Database, found: &str) -> StoreError {
    StoreError::Empty {
        database: database.name().clone(),
        place: database.place().to_owned(),
        found: found.to_owned(),
    }
}

/// Returns whether it is a SQLite file that the first query would create.
pub(crate) fn is_missing_file(database: &Database) -> bool {
    let Target::Sqlite(path) = &database.inner.dsn.target else {
        return false;
    };
    let is_missing = |error: std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
    std::fs::metadata(path).map_or_else(is_missing, |file| file.len() == 0)
}

/// Returns what the database holds. It does not create a missing SQLite file.
///
/// # Errors
/// Those of [`crate::migration::prepare`] for a database of another cluster, name or key.
#[tim_macros::boxed]
pub async fn content(database: &Database) -> Result<Content, StoreError> {
    if is_missing_file(database) {
        return Ok(Content::Empty);
    }
    database
        .transact(Access::Read, async |transaction| content_in(transaction).await)
        .await
}

async fn content_in(transaction: &Transaction) -> Result<Content, StoreError> {
    if !has_table(transaction, "tim_binding").await? || !check_binding(transaction).await? {
        return Ok(Content::Empty);
    }
    let pending = pending_steps(transaction).await?;
    if pending.len() == STEPS.len() {
        return Ok(Content::Partial("tim_migration"));
    }
    let loaded = loaded_tables(transaction).await?;
    let applied = STEPS
        .iter()
        .filter(|step| pending.iter().all(|other| other.name != step.name));
    let missing = applied
        .flat_map(|step| step.statements(transaction.engine()))
        .filter_map(|statement| {
            statement
                .strip_prefix("CREATE TABLE IF NOT EXISTS ")?
                .split(' ')
                .next()
        })
        .find(|table| !loaded.contains(*table));
    Ok(match missing {
        Some(table) => Content::Partial(table),
        None if pending.is_empty() => Content::Current,
        None => Content::Outdated,
    })
}

/// A PostgreSQL dump creates all tables first, and each one's indexes after its rows. The others load one
/// table at a time. A subscription copies each table separately before it follows the commits.
async fn loaded_tables(transaction: &Transaction) -> Result<BTreeSet<String>, StoreError> {
    let text = match transaction.engine() {
        Engine::Sqlite => "SELECT name FROM sqlite_master WHERE type = 'table'",
        Engine::Postgres => {
            "SELECT c.relname::text FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
             WHERE n.nspname = current_schema() AND c.relhasindex \
             AND c.oid NOT IN (SELECT srrelid FROM pg_catalog.pg_subscription_rel WHERE srsubstate NOT IN ('s', 'r'))"
        }
        Engine::MySql => {
            "SELECT CAST(table_name AS CHAR) FROM information_schema.tables WHERE table_schema = DATABASE()"
        }
    };
    let rows = transaction
        .rows_unexplained(summary("SELECT", ""), text, Vec::new())
        .await?;
    transaction.database.decode_all(&rows).map(BTreeSet::from_iter)
}
