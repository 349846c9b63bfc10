//! Finds out, without writing, whether a database is empty or a dump is still being loaded into it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use super::steps::STEPS;
use crate::dsn::{Engine, Target};
use crate::error::StoreError;
use crate::fence::Access;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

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

impl Database {
    /// Makes a new handle refuse every fence until [`Self::prepare`] has succeeded. The DSN may lead to another database.
    #[must_use]
    pub fn unchecked(self) -> Self {
        self.inner.is_unchecked.store(true, Ordering::Relaxed);
        self
    }

    /// Returns [`StoreError::Empty`]. `found` is the predicate of its sentence.
    #[must_use]
    pub fn empty(&self, found: &str) -> StoreError {
        StoreError::Empty {
            database: self.name().clone(),
            place: self.place().to_owned(),
            found: found.to_owned(),
        }
    }

    /// Returns whether it is a SQLite file that the first query would create.
    pub(crate) fn is_missing_file(&self) -> bool {
        let Target::Sqlite(path) = &self.inner.dsn.target else {
            return false;
        };
        let is_missing = |error: std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
        std::fs::metadata(path).map_or_else(is_missing, |file| file.len() == 0)
    }

    /// Returns what the database holds. It does not create a missing SQLite file.
    ///
    /// # Errors
    /// Those of [`Self::prepare`] for a database of another cluster, name or key.
    #[tim_macros::boxed]
    pub async fn content(&self) -> Result<Content, StoreError> {
        if self.is_missing_file() {
            return Ok(Content::Empty);
        }
        self.transact(Access::Read, async |transaction| transaction.content().await)
            .await
    }
}

impl Transaction {
    async fn content(&self) -> Result<Content, StoreError> {
        if !self.has_table("tim_binding").await? || !self.check_binding().await? {
            return Ok(Content::Empty);
        }
        let pending = self.pending_steps().await?;
        if pending.len() == STEPS.len() {
            return Ok(Content::Partial("tim_migration"));
        }
        let loaded = self.loaded_tables().await?;
        let applied = STEPS
            .iter()
            .filter(|step| pending.iter().all(|other| other.name != step.name));
        let missing = applied
            .flat_map(|step| step.statements(self.engine()))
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

    /// A PostgreSQL dump creates all tables first, and each one's indexes after its rows. The others load one table at a time.
    /// A subscription copies each table separately before it follows the commits.
    async fn loaded_tables(&self) -> Result<BTreeSet<String>, StoreError> {
        let text = match self.engine() {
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
        let rows = self
            .rows_unexplained(summary("SELECT", ""), text, Vec::new())
            .await?;
        self.database.decode_all(&rows).map(BTreeSet::from_iter)
    }
}
