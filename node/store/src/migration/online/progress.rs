//! The row that holds a step's lease and progress.

use sea_orm::Value;

use super::{Outcome, Runner, Step};
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::Table;
use crate::statement::Row;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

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

impl Database {
    /// Whether an online migration is complete. Code may rely on its index or values only then.
    pub async fn is_migrated(&self, step: &Step) -> Result<bool, StoreError> {
        if !step.applies_to(self.engine()) {
            return Ok(true);
        }
        self.transact(Access::Read, async |transaction| {
            Ok(transaction.has_table(TABLE).await? && transaction.is_done(step).await?)
        })
        .await
    }
}

/// Creates the table and the step's row unless they exist.
pub(super) async fn register(transaction: &Transaction, step: &Step) -> Result<(), StoreError> {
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
    if !transaction.has_table(TABLE).await? {
        // Two concurrent `CREATE TABLE IF NOT EXISTS` can conflict on PostgreSQL.
        if transaction.engine() == Engine::Postgres {
            transaction.lock_migrations().await?;
        }
        transaction.run_plain(summary("MIGRATE", TABLE), create).await?;
    }
    let values = vec![step.name.into()];
    transaction.run(summary("INSERT", TABLE), insert, values).await?;
    Ok(())
}

impl Runner<'_> {
    /// Takes or renews the lease, and locks its row until the transaction ends. Returns what to do instead if that fails.
    pub(super) async fn claim(&self, transaction: &Transaction) -> Result<Option<Outcome>, StoreError> {
        let now = now_ms(transaction.engine());
        let text = format!(
            "UPDATE {TABLE} SET runner = ?, lease_until_ms = {now} + {lease} \
             WHERE name = ? AND done = 0 AND (runner = ? OR lease_until_ms < {now})",
            lease = self.pace.lease.as_millis()
        );
        let values = vec![self.id.into(), self.step.name.into(), self.id.into()];
        Ok(
            if transaction.run(summary("UPDATE", TABLE), &text, values).await? == 1 {
                None
            } else if transaction.is_done(self.step).await? {
                Some(Outcome::Done)
            } else {
                Some(Outcome::Wait)
            },
        )
    }
}

impl Transaction {
    pub(super) async fn is_done(&self, step: &Step) -> Result<bool, StoreError> {
        let text = format!("SELECT done FROM {TABLE} WHERE name = ? AND done = 1");
        let rows = self
            .rows(summary("SELECT", TABLE), &text, vec![step.name.into()])
            .await?;
        Ok(!rows.is_empty())
    }

    pub(super) async fn mark_done(&self, step: &Step) -> Result<(), StoreError> {
        let text = format!("UPDATE {TABLE} SET done = 1 WHERE name = ?");
        self.run(summary("UPDATE", TABLE), &text, vec![step.name.into()])
            .await?;
        Ok(())
    }

    /// The primary key of the last row that a backfill has passed.
    pub(super) async fn last_key(&self, step: &Step, table: &Table) -> Result<Option<Row>, StoreError> {
        let text = format!("SELECT last_slot, last_key FROM {TABLE} WHERE name = ? AND last_key IS NOT NULL");
        let rows = self
            .rows(summary("SELECT", TABLE), &text, vec![step.name.into()])
            .await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        let (slot, rest): (i64, Vec<u8>) = self.database.decode(row)?;
        let key = table.parse_key(slot, &rest);
        key.map(Some).ok_or_else(|| self.database.damaged(TABLE))
    }

    /// Records that a backfill has passed `key`, or with `None` the whole table.
    pub(super) async fn save_key(
        &self,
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
        self.run(summary("UPDATE", TABLE), &text, values).await?;
        Ok(())
    }

    /// The backfills that have begun here, including those of newer versions.
    pub(crate) async fn backfills(&self) -> Result<Vec<Backfill>, StoreError> {
        if !self.has_table(TABLE).await? {
            return Ok(Vec::new());
        }
        let text = format!("SELECT name, done FROM {TABLE} WHERE last_slot IS NOT NULL");
        let rows = self.query(summary("SELECT", TABLE), &text, Vec::new()).await?;
        let backfill = |(name, done): (String, i16)| Backfill {
            name,
            done: done == 1,
        };
        Ok(rows.into_iter().map(backfill).collect())
    }
}
