//! Prepares a database: migrates its schema and binds it to the cluster.
//!
//! One process migrates at a time, under an advisory lock on PostgreSQL, a named lock on MySQL and MariaDB, and `BEGIN
//! IMMEDIATE` on SQLite. Before changing anything, it checks the database's cluster, name and storage key.
//!
//! MySQL commits every DDL statement by itself, so each one is idempotent. Migrations are additive: nodes of the
//! previous version keep working with the new schema, unless `tim_binding.schema_minimum` is raised.
//!
//! These steps run before the node serves, within the pool's timeouts. Work that grows with a table belongs in
//! [`online`]. `docs/contributing/recipes.md#change-the-schema` has the recipe for both kinds.

mod account_rule;
mod bind;
mod bootstrap;
mod content;
mod data_center;
pub mod online;
mod protections;
mod steps;
#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering;
use std::time::Duration;

use tim_core::map::PartitionMap;

use crate::dsn::Engine;
use crate::error::{DriverError, Fault, StoreError};
use crate::fence::{Access, Fence};
use crate::store::Database;
use crate::transaction::{Backoff, Transaction, summary};

pub use bootstrap::{Bootstrap, BootstrapReplica, BootstrapReplicas};
pub use content::Content;

/// The current schema version, which is the number of migration steps.
pub const SCHEMA_VERSION: i64 = steps::STEPS.len() as i64;

/// Starts the value of `tim_binding.cluster` during a restore. No cluster ID contains a slash.
pub(crate) const RESTORE_MARKER: &str = "/restore/";

/// Key of the advisory lock that one migrating process holds on PostgreSQL: "TIMMIGR8".
const MIGRATION_LOCK: i64 = 0x5449_4d4d_4947_5238;

/// Longest wait for the named lock on MySQL, and the interval between attempts.
const NAMED_LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const NAMED_LOCK_INTERVAL: Duration = Duration::from_millis(20);

impl Database {
    /// Connects, migrates and binds. Call it until it succeeds. On a prepared database it changes nothing.
    ///
    /// # Errors
    /// Connection errors such as [`StoreError::Unreachable`] are transient. [`StoreError::ForeignCluster`],
    /// [`StoreError::ForeignName`], [`StoreError::WrongStorageKey`], [`StoreError::OtherAccountIds`] and
    /// [`StoreError::SchemaTooNew`] need action. None of them changes anything.
    #[tim_macros::boxed]
    pub async fn prepare(&self) -> Result<(), StoreError> {
        if self.inner.is_prepared.load(Ordering::Relaxed) && self.content().await? == Content::Empty {
            return Err(self.empty("has become empty"));
        }
        self.migrate_and_check().await?;
        self.inner.is_prepared.store(true, Ordering::Relaxed);
        self.inner.is_unchecked.store(false, Ordering::Relaxed);
        Ok(())
    }

    #[tim_macros::boxed]
    async fn migrate_and_check(&self) -> Result<(), StoreError> {
        let mut backoff = Backoff::new(self.engine());
        loop {
            match self.prepare_once().await {
                Ok(()) => break,
                Err(error) => backoff.next(self, error).await?,
            }
        }
        self.refresh_key_state().await?;
        self.load_timeline().await?;
        if let Some(rule) = &self.inner.shared.account_rule {
            self.keep_account_rule(rule).await?;
        }
        self.keep_protections().await
    }

    async fn prepare_once(&self) -> Result<(), StoreError> {
        if self.is_ready().await? {
            return Ok(());
        }
        let transaction = self.begin_to_migrate().await?;
        transaction.lock_migrations().await?;
        transaction.migrate_and_bind().await?;
        transaction.commit().await
    }

    async fn begin_to_migrate(&self) -> Result<Transaction, StoreError> {
        self.begin(Access::Write).await
    }

    /// Returns whether the database is migrated and bound. This is the usual case, and needs only reads.
    async fn is_ready(&self) -> Result<bool, StoreError> {
        let transaction = self.begin_to_migrate().await?;
        let ready = if transaction.has_table("tim_binding").await? {
            transaction.check_binding().await? && transaction.pending_steps().await?.is_empty()
        } else {
            false
        };
        transaction.rollback().await;
        Ok(ready)
    }

    /// Creates the fences of this database's ranges in `map`, unless it has any fence. A founded cluster keeps its
    /// fences.
    pub async fn create_fences(&self, map: &PartitionMap) -> Result<(), StoreError> {
        let first: Vec<Fence> = map
            .ranges_of(self.name())
            .map(|range| Fence::first(range, map.end_of(range.from)))
            .collect();
        self.transact(Access::Write, async |transaction| {
            transaction.lock_migrations().await?;
            if transaction.all_fences().await?.is_empty() {
                for fence in &first {
                    transaction.write_fence(fence).await?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Returns all fences. The partition map can be rebuilt from them.
    pub async fn fences(&self) -> Result<Vec<Fence>, StoreError> {
        self.transact(Access::Read, async |transaction| transaction.all_fences().await)
            .await
    }

    /// Checks that the database responds.
    pub async fn ping(&self) -> Result<(), StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction
                .rows(summary("SELECT", ""), "SELECT 1", Vec::new())
                .await?;
            Ok(())
        })
        .await
    }
}

impl Transaction {
    /// Takes the migration lock until the transaction ends.
    async fn lock_migrations(&self) -> Result<(), StoreError> {
        let what = summary("SELECT", "tim_migration");
        match self.engine() {
            // `BEGIN IMMEDIATE` has locked the whole file.
            Engine::Sqlite => {}
            Engine::Postgres => {
                self.rows(
                    what,
                    "SELECT pg_advisory_xact_lock(?)",
                    vec![MIGRATION_LOCK.into()],
                )
                .await?;
            }
            Engine::MySql => self.take_named_lock().await?,
        }
        Ok(())
    }

    /// The name is shared by all databases of a server. Released nodes take only this lock, so a name per database would not
    /// exclude them. It is polled, because the statement timeout would cut a wait inside `GET_LOCK` short.
    #[tim_macros::boxed]
    async fn take_named_lock(&self) -> Result<(), StoreError> {
        self.release_named_locks_at_end().await;
        let started = tokio::time::Instant::now();
        while started.elapsed() < NAMED_LOCK_TIMEOUT {
            let text = "SELECT GET_LOCK('tim migration', 0)";
            let rows = self
                .rows(summary("SELECT", "tim_migration"), text, Vec::new())
                .await?;
            if rows.first().and_then(|row| self.database.decode::<i64>(row).ok()) == Some(1) {
                return Ok(());
            }
            tokio::time::sleep(NAMED_LOCK_INTERVAL).await;
        }
        let seconds = NAMED_LOCK_TIMEOUT.as_secs();
        let reason = format!("another session has held the server's lock 'tim migration' for {seconds} s");
        Err(self
            .database
            .driver_error(DriverError::new(Fault::Timeout, reason)))
    }

    pub(crate) async fn has_table(&self, table: &str) -> Result<bool, StoreError> {
        let text = match self.engine() {
            Engine::Sqlite => "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?",
            Engine::Postgres => {
                "SELECT 1 FROM pg_catalog.pg_tables WHERE schemaname = current_schema() AND tablename = ?"
            }
            Engine::MySql => {
                "SELECT 1 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?"
            }
        };
        let rows = self
            .rows_unexplained(summary("SELECT", ""), text, vec![table.into()])
            .await?;
        Ok(!rows.is_empty())
    }

    /// Returns the steps that have not been applied. Steps of newer versions are additive, and are ignored.
    async fn pending_steps(&self) -> Result<Vec<steps::Step>, StoreError> {
        let mut pending = steps::STEPS.to_vec();
        if self.has_table("tim_migration").await? {
            let applied = self.applied_steps().await?;
            pending.retain(|step| !applied.iter().any(|name| name == step.name));
        }
        Ok(pending)
    }

    /// Returns whether all steps of this version have been applied.
    pub(crate) async fn is_migrated(&self) -> Result<bool, StoreError> {
        Ok(self.pending_steps().await?.is_empty())
    }

    /// Returns the name of a step that a newer node has applied.
    pub(crate) async fn unknown_step(&self) -> Result<Option<String>, StoreError> {
        let mut applied = self.applied_steps().await?.into_iter();
        Ok(applied.find(|name| !steps::STEPS.iter().any(|step| name == step.name)))
    }

    async fn applied_steps(&self) -> Result<Vec<String>, StoreError> {
        let text = "SELECT version FROM tim_migration";
        self.query(summary("SELECT", "tim_migration"), text, Vec::new())
            .await
    }

    async fn migrate_and_bind(&self) -> Result<(), StoreError> {
        if self.has_table("tim_binding").await? {
            self.check_binding().await?;
        }
        for step in self.pending_steps().await? {
            self.apply(step).await?;
        }
        self.bind().await
    }

    async fn apply(&self, step: steps::Step) -> Result<(), StoreError> {
        const HISTORY: &str = "CREATE TABLE IF NOT EXISTS tim_migration \
            (version VARCHAR(255) NOT NULL PRIMARY KEY, applied_at BIGINT NOT NULL)";
        tracing::info!(database = %self.database.name(), migration = step.name, "applying a schema migration");
        for statement in [HISTORY].into_iter().chain(step.statements(self.engine())) {
            self.run_plain(summary("MIGRATE", ""), statement).await?;
        }
        let now = tim_environment::clock::unix_time();
        let text = "INSERT INTO tim_migration (version, applied_at) VALUES (?, ?)";
        let values = vec![step.name.into(), now.as_secs().cast_signed().into()];
        self.run(summary("INSERT", "tim_migration"), text, values).await?;
        Ok(())
    }
}
