//! The row that holds a step's lease and progress.

use sea_orm::Value;

use super::{Outcome, Runner, Step};
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::migration::{has_table, lock_migrations};

const TABLE: &str = "tim_online_migration";

/// A backfill that has committed at least one batch.
#[derive(Debug)]
pub(crate) struct Backfill {
    pub(crate) name: String,
    pub(crate) done: bool,
}

/// The database's clock in Unix milliseconds. Leases use it, so the nodes' clocks do not matter.
fn now_ms(engine: Engine) -> &'static str {
    match engine {
        Engine::Sqlite => "CAST(unixepoch('subsec') * 1000 AS INTEGER)",
        Engine::Postgres => "(extract(epoch FROM clock_timestamp()) * 1000)::bigint",
        Engine::MySql => "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000)",
    }
}

/// Whether an online migration is complete. Code may rely on its index or values only then.
pub async fn is_migrated(database: &Database, step: &Step) -> Result<bool, StoreError> {
    if !step.applies_to(database.engine()) {
        return Ok(true);
    }
    database
        .transact(Access::Read, async |transaction| {
            is_recorded(transaction, step.name).await
        })
        .await
}

/// Returns whether this database records the migration of that name as complete.
pub(crate) async fn is_recorded(transaction: &Transaction, name: &str) -> Result<bool, StoreError> {
    Ok(has_table(transaction, TABLE).await? && is_done(transaction, name).await?)
}

/// Records the end of a migration that a job has carried out, because SQL alone cannot.
pub(crate) async fn record(transaction: &Transaction, name: &str) -> Result<(), StoreError> {
    register(transaction, name).await?;
    mark_done(transaction, name).await
}

/// Creates the table and the step's row unless they exist.
pub(super) async fn register(transaction: &Transaction, name: &str) -> Result<(), StoreError> {
    let (bytes, insert, suffix) = match transaction.engine() {
        Engine::Sqlite => ("BLOB", "INSERT", " ON CONFLICT DO NOTHING"),
        Engine::Postgres => ("BYTEA", "INSERT", " ON CONFLICT DO NOTHING"),
        Engine::MySql => ("VARBINARY(64)", "INSERT IGNORE", ""),
    };
    let create = &format!(
        "CREATE TABLE IF NOT EXISTS {TABLE} (name VARCHAR(64) NOT NULL PRIMARY KEY, runner BIGINT NOT NULL, \
         lease_until_ms BIGINT NOT NULL, last_slot BIGINT, last_key {bytes}, done SMALLINT NOT NULL)"
    );
    let insert =
        &format!("{insert} INTO {TABLE} (name, runner, lease_until_ms, done) VALUES (?, 0, 0, 0){suffix}");
    if !has_table(transaction, TABLE).await? {
        // Two concurrent `CREATE TABLE IF NOT EXISTS` can conflict on PostgreSQL.
        if transaction.engine() == Engine::Postgres {
            lock_migrations(transaction).await?;
        }
        transaction.run_plain(summary("MIGRATE", TABLE), create).await?;
    }
    let values = params![name];
    transaction.run(summary("INSERT", TABLE), insert, values).await?;
    Ok(())
}

impl Runner<'_> {
    /// Takes or renews the lease, and locks its row until the transaction ends. Returns what to do instead if
    /// that fails.
    pub(super) async fn claim(&self, transaction: &Transaction) -> Result<Option<Outcome>, StoreError> {
        let now = now_ms(transaction.engine());
        let text = format!(
            "UPDATE {TABLE} SET runner = ?, lease_until_ms = {now} + {lease} \
             WHERE name = ? AND done = 0 AND (runner = ? OR lease_until_ms < {now})",
            lease = self.pace.lease.as_millis()
        );
        let values = params![self.id, self.step.name, self.id];
        Ok(
            if transaction.run(summary("UPDATE", TABLE), &text, values).await? == 1 {
                None
            } else if is_done(transaction, self.step.name).await? {
                Some(Outcome::Done)
            } else {
                Some(Outcome::Wait)
            },
        )
    }
}

pub(super) async fn is_done(transaction: &Transaction, name: &str) -> Result<bool, StoreError> {
    let text = format!("SELECT done FROM {TABLE} WHERE name = ? AND done = 1");
    let rows = transaction
        .rows(summary("SELECT", TABLE), &text, params![name])
        .await?;
    Ok(!rows.is_empty())
}

pub(super) async fn mark_done(transaction: &Transaction, name: &str) -> Result<(), StoreError> {
    let text = format!("UPDATE {TABLE} SET done = 1 WHERE name = ?");
    transaction
        .run(summary("UPDATE", TABLE), &text, params![name])
        .await?;
    Ok(())
}

/// The primary key of the last row that a backfill has passed.
pub(super) async fn last_key(
    transaction: &Transaction,
    step: &Step,
    table: &Table,
) -> Result<Option<Row>, StoreError> {
    let text = format!("SELECT last_slot, last_key FROM {TABLE} WHERE name = ? AND last_key IS NOT NULL");
    let rows = transaction
        .rows(summary("SELECT", TABLE), &text, params![step.name])
        .await?;
    let Some(row) = rows.first() else {
        return Ok(None);
    };
    let (slot, rest): (i64, Vec<u8>) = transaction.database.decode(row)?;
    let key = table.parse_key(slot, &rest);
    key.map(Some).ok_or_else(|| transaction.database.damaged(TABLE))
}

/// Records that a backfill has passed `key`, or with `None` the whole table.
pub(super) async fn save_key(
    transaction: &Transaction,
    step: &Step,
    table: &Table,
    key: Option<&Row>,
) -> Result<(), StoreError> {
    let text = format!("UPDATE {TABLE} SET last_slot = ?, last_key = ?, done = ? WHERE name = ?");
    let values = vec![
        key.map_or(i64::MAX, |key| key[0].as_number()).into(),
        Value::Bytes(key.map(|key| table.row_key(key))),
        i16::from(key.is_none()).into(),
        step.name.into(),
    ];
    transaction.run(summary("UPDATE", TABLE), &text, values).await?;
    Ok(())
}

/// The backfills that have begun here, including those of newer versions.
pub(crate) async fn backfills(transaction: &Transaction) -> Result<Vec<Backfill>, StoreError> {
    if !has_table(transaction, TABLE).await? {
        return Ok(Vec::new());
    }
    let text = format!("SELECT name, done FROM {TABLE} WHERE last_slot IS NOT NULL");
    let rows = transaction
        .query(summary("SELECT", TABLE), &text, Vec::new())
        .await?;
    let backfill = |(name, done): (String, i16)| Backfill {
        name,
        done: done == 1,
    };
    Ok(rows.into_iter().map(backfill).collect())
}
