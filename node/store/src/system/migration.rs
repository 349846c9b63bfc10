//! Prepares a database: migrates its schema and binds it to the cluster.
//!
//! One process migrates at a time, under an advisory lock on PostgreSQL, a named lock on MySQL and MariaDB,
//! and `BEGIN IMMEDIATE` on SQLite. Before changing anything, it checks the database's cluster, name and
//! storage key.
//!
//! MySQL commits every DDL statement by itself, so each one is idempotent. Migrations are additive: nodes of
//! the previous version keep working with the new schema, unless `tim_binding.schema_minimum` is raised.
//!
//! These steps run before the node serves, within the pool's timeouts. Work that grows with a table belongs
//! in [`online`]. `docs/contributing/recipes.md#change-the-schema` has the recipe for both kinds.

mod account_rule;
mod bind;
mod bootstrap;
mod content;
mod data_center;
mod founding;
mod level_column;
pub mod online;
mod protections;
mod steps;
#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering;
use std::time::Duration;

use tim_core::map::PartitionMap;

use crate::sql::dsn::Engine;
use crate::sql::error::{DriverError, Fault, StoreError};
use crate::sql::fence::{Access, Fence};
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Backoff, Transaction, summary};
use account_rule::keep_account_rule;
use bind::bind;

pub(crate) use account_rule::{account_rule, rule_row, write_rule_row};
pub use account_rule::{
    account_rule_check, account_rule_checks, account_rule_index, adopt_account_rule, choose_account_rule,
    reload_account_rule, settle_account_rule,
};
pub(crate) use bind::{adopt_binding, check_binding};
pub use bootstrap::{
    Bootstrap, BootstrapReplica, BootstrapReplicas, bootstrap, claim_bootstrap, has_joined_founded_cluster,
};
pub(crate) use bootstrap::{GENERATION_ROW, GROUP_ROW};
pub(crate) use content::is_missing_file;
pub use content::{Content, content, empty, unchecked};
pub(crate) use data_center::data_center_record_in;
pub use data_center::{
    data_center_record, holds_data, login_names_key, storage_key_check, swap_data_center_record,
};
pub use founding::{has_founding_record, record_founding};
pub(crate) use founding::{has_founding_record_in, restore_founding_record};
pub(crate) use level_column::{LEVEL_FIELD, encode_level};
pub(crate) use protections::recorded_protections;
pub use protections::{keep_protections, omitted_protections, protect};

/// The current schema version, which is the number of migration steps.
pub const SCHEMA_VERSION: i64 = steps::STEPS.len() as i64;

/// Starts the value of `tim_binding.cluster` during a restore. No cluster ID contains a slash.
pub(crate) const RESTORE_MARKER: &str = "/restore/";
/// The same during a refill. Nodes of 0.8.0 take it for a restore.
pub(crate) const REFILL_MARKER: &str = "/restore/refill/";

/// Key of the advisory lock that one migrating process holds on PostgreSQL: "TIMMIGR8".
const MIGRATION_LOCK: i64 = 0x5449_4d4d_4947_5238;

/// Longest wait for the named lock on MySQL, and the interval between attempts.
const NAMED_LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const NAMED_LOCK_INTERVAL: Duration = Duration::from_millis(20);

/// Connects, migrates and binds. Call it until it succeeds. On a prepared database it changes nothing.
///
/// # Errors
/// Connection errors such as [`StoreError::Unreachable`] are transient. [`StoreError::ForeignCluster`],
/// [`StoreError::ForeignName`], [`StoreError::WrongStorageKey`], [`StoreError::OtherAccountIds`] and
/// [`StoreError::SchemaTooNew`] need action. None of them changes anything.
#[tim_macros::boxed]
pub async fn prepare(database: &Database) -> Result<(), StoreError> {
    if database.inner.is_prepared.load(Ordering::Relaxed) && content(database).await? == Content::Empty {
        return Err(empty(database, "has become empty"));
    }
    migrate_and_check(database).await?;
    database.inner.is_prepared.store(true, Ordering::Relaxed);
    database.inner.is_unchecked.store(false, Ordering::Relaxed);
    Ok(())
}

/// The part of [`prepare`] that applies the missing steps and binds the database.
#[tim_macros::boxed]
pub(crate) async fn migrate_schema(database: &Database) -> Result<(), StoreError> {
    let mut backoff = Backoff::new(database.engine());
    loop {
        match prepare_once(database).await {
            Ok(()) => return Ok(()),
            Err(error) => backoff.next(database, error).await?,
        }
    }
}

#[tim_macros::boxed]
async fn migrate_and_check(database: &Database) -> Result<(), StoreError> {
    migrate_schema(database).await?;
    database.refresh_key_state().await?;
    database.load_timeline().await?;
    keep_account_rule(database).await?;
    keep_protections(database).await
}

async fn prepare_once(database: &Database) -> Result<(), StoreError> {
    if is_ready(database).await? {
        return Ok(());
    }
    let transaction = begin_to_migrate(database).await?;
    lock_migrations(&transaction).await?;
    migrate_and_bind(&transaction).await?;
    transaction.commit().await
}

async fn begin_to_migrate(database: &Database) -> Result<Transaction, StoreError> {
    database.begin(Access::Write).await
}

/// Returns whether the database is migrated and bound. This is the usual case, and needs only reads.
async fn is_ready(database: &Database) -> Result<bool, StoreError> {
    let transaction = begin_to_migrate(database).await?;
    let ready = if has_table(&transaction, "tim_binding").await? {
        check_binding(&transaction).await? && pending_steps(&transaction).await?.is_empty()
    } else {
        false
    };
    transaction.rollback().await;
    Ok(ready)
}

/// Creates the fences of this database's ranges in `map`, unless it has any fence. A founded cluster keeps
/// its fences.
pub async fn create_fences(database: &Database, map: &PartitionMap) -> Result<(), StoreError> {
    let first: Vec<Fence> = map
        .ranges_of(database.name())
        .map(|range| Fence::first(range, map.end_of(range.from)))
        .collect();
    database
        .transact(Access::Write, async |transaction| {
            lock_migrations(transaction).await?;
            if transaction.all_fences().await?.is_empty() {
                for fence in &first {
                    transaction.write_fence(fence).await?;
                }
            }
            Ok(())
        })
        .await
}

/// Checks that the database responds.
pub async fn ping(database: &Database) -> Result<(), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction
                .rows(summary("SELECT", ""), "SELECT 1", Vec::new())
                .await?;
            Ok(())
        })
        .await
}

/// Takes the migration lock until the transaction ends.
async fn lock_migrations(transaction: &Transaction) -> Result<(), StoreError> {
    let what = summary("SELECT", "tim_migration");
    match transaction.engine() {
        // `BEGIN IMMEDIATE` has locked the whole file.
        Engine::Sqlite => {}
        Engine::Postgres => {
            transaction
                .rows(what, "SELECT pg_advisory_xact_lock(?)", params![MIGRATION_LOCK])
                .await?;
        }
        Engine::MySql => take_named_lock(transaction).await?,
    }
    Ok(())
}

/// The name is shared by all databases of a server. Released nodes take only this lock, so a name per
/// database would not exclude them. It is polled, because the statement timeout would cut a wait inside
/// `GET_LOCK` short.
#[tim_macros::boxed]
async fn take_named_lock(transaction: &Transaction) -> Result<(), StoreError> {
    transaction.release_named_locks_at_end().await;
    let started = tokio::time::Instant::now();
    while started.elapsed() < NAMED_LOCK_TIMEOUT {
        let text = "SELECT GET_LOCK('tim migration', 0)";
        let rows = transaction
            .rows(summary("SELECT", "tim_migration"), text, Vec::new())
            .await?;
        if rows
            .first()
            .and_then(|row| transaction.database.decode::<i64>(row).ok())
            == Some(1)
        {
            return Ok(());
        }
        tokio::time::sleep(NAMED_LOCK_INTERVAL).await;
    }
    let seconds = NAMED_LOCK_TIMEOUT.as_secs();
    let reason = format!("another session has held the server's lock 'tim migration' for {seconds} s");
    Err(transaction
        .database
        .driver_error(DriverError::new(Fault::Timeout, reason)))
}

pub(crate) async fn has_table(transaction: &Transaction, table: &str) -> Result<bool, StoreError> {
    let text = match transaction.engine() {
        Engine::Sqlite => "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?",
        Engine::Postgres => {
            "SELECT 1 FROM pg_catalog.pg_tables WHERE schemaname = current_schema() AND tablename = ?"
        }
        Engine::MySql => {
            "SELECT 1 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?"
        }
    };
    let rows = transaction
        .rows_unexplained(summary("SELECT", ""), text, params![table])
        .await?;
    Ok(!rows.is_empty())
}

/// Returns the steps that have not been applied. Steps of newer versions are additive, and are ignored.
async fn pending_steps(transaction: &Transaction) -> Result<Vec<steps::Step>, StoreError> {
    let mut pending = steps::STEPS.to_vec();
    if has_table(transaction, "tim_migration").await? {
        let applied = applied_steps(transaction).await?;
        pending.retain(|step| !applied.iter().any(|name| name == step.name));
    }
    Ok(pending)
}

/// Returns whether all steps of this version have been applied.
pub(crate) async fn is_schema_current(transaction: &Transaction) -> Result<bool, StoreError> {
    Ok(pending_steps(transaction).await?.is_empty())
}

/// Returns the name of a step that a newer node has applied.
pub(crate) async fn unknown_step(transaction: &Transaction) -> Result<Option<String>, StoreError> {
    let mut applied = applied_steps(transaction).await?.into_iter();
    Ok(applied.find(|name| !steps::STEPS.iter().any(|step| name == step.name)))
}

async fn applied_steps(transaction: &Transaction) -> Result<Vec<String>, StoreError> {
    let text = "SELECT version FROM tim_migration";
    transaction
        .query(summary("SELECT", "tim_migration"), text, Vec::new())
        .await
}

async fn migrate_and_bind(transaction: &Transaction) -> Result<(), StoreError> {
    if has_table(transaction, "tim_binding").await? {
        check_binding(transaction).await?;
    }
    for step in pending_steps(transaction).await? {
        apply(transaction, step).await?;
    }
    bind(transaction).await
}

async fn apply(transaction: &Transaction, step: steps::Step) -> Result<(), StoreError> {
    const HISTORY: &str = "CREATE TABLE IF NOT EXISTS tim_migration \
        (version VARCHAR(255) NOT NULL PRIMARY KEY, applied_at BIGINT NOT NULL)";
    tracing::info!(database = %transaction.database.name(), migration = step.name, "applying a schema migration");
    for statement in [HISTORY].into_iter().chain(step.statements(transaction.engine())) {
        transaction.run_plain(summary("MIGRATE", ""), statement).await?;
    }
    let now = tim_environment::clock::unix_time();
    let text = "INSERT INTO tim_migration (version, applied_at) VALUES (?, ?)";
    let values = params![step.name, now.as_secs().cast_signed()];
    transaction
        .run(summary("INSERT", "tim_migration"), text, values)
        .await?;
    Ok(())
}
