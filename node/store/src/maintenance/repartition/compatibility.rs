//! Refuses a repartition that would leave data behind.
//!
//! Copying, verification and cleanup use the tables and columns compiled into this version. Anything else
//! that belongs to a slot would stay in the source or be deleted with it. A table counts as the cluster's
//! data if its name starts with `tim_` and it has a `slot` column; other tables in the database are ignored.

use super::Move;
use super::checkpoint::CHECKPOINTS;
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::rows::SlotRange;
use crate::sql::schema::CHANGE;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::migration::online::{self, Backfill};
use crate::system::migration::{self};
use crate::system::table_checks::Tables;

impl Move<'_> {
    /// Checks both schemas, and that the target will not skip a backfill that the copied rows still need.
    pub(super) async fn check_compatible(&self) -> Result<(), StoreError> {
        let source = Box::pin(self.check_database(self.source()?)).await?;
        let target = Box::pin(self.check_database(self.target()?)).await?;
        let is_complete = |name: &str| source.iter().any(|other| other.name == name && other.done);
        match target.into_iter().find(|begun| !is_complete(&begun.name)) {
            Some(begun) => Err(StoreError::BackfillPending {
                database: self.plan.source.clone(),
                migration: begun.name,
            }),
            None => Ok(()),
        }
    }

    /// Checks the schema of one side and returns the backfills that have begun there.
    async fn check_database(&self, database: &Database) -> Result<Vec<Backfill>, StoreError> {
        database
            .transact(Access::Read, async |transaction| {
                check_known_schema(transaction, self.range()).await?;
                Tables::read_all(transaction).await?.check_unfiltered()?;
                online::backfills(transaction).await
            })
            .await
    }
}

fn unknown_schema(database: &Database, found: String) -> StoreError {
    StoreError::UnknownSchema {
        database: database.name().clone(),
        found,
    }
}

pub(super) fn unknown_change(database: &Database, code: i16) -> StoreError {
    unknown_schema(database, format!("a change record for table code {code}"))
}

/// Fails if the database has a migration, table or column that this version lacks, or such a change record in
/// `range`.
pub(crate) async fn check_known_schema(
    transaction: &Transaction,
    range: SlotRange,
) -> Result<(), StoreError> {
    let database = &transaction.database;
    if let Some(step) = migration::unknown_step(transaction).await? {
        return Err(unknown_schema(database, format!("migration {step}")));
    }
    if let Some(found) = first_unknown(&columns(transaction).await?) {
        return Err(unknown_schema(database, found));
    }
    let filter = "slot >= ? AND slot < ?";
    match unknown_code(transaction, CHANGE.name, filter, range.values()).await? {
        Some(code) => Err(unknown_change(database, code)),
        None => Ok(()),
    }
}

/// Fails if a newer coordinator has copied a table that this version could not delete from the target.
pub(super) async fn check_known_copies(transaction: &Transaction, operation: &str) -> Result<(), StoreError> {
    let values = params![operation];
    match unknown_code(transaction, CHECKPOINTS, "operation = ?", values).await? {
        Some(code) => Err(unknown_schema(
            &transaction.database,
            format!("a copy of table code {code}"),
        )),
        None => Ok(()),
    }
}

async fn unknown_code(
    transaction: &Transaction,
    table: &'static str,
    filter: &str,
    values: Vec<sea_orm::Value>,
) -> Result<Option<i16>, StoreError> {
    let known = MOVING.map(|table| table.code.to_string()).join(", ");
    // A deletion record has its table's code negated.
    let text =
        format!("SELECT table_code FROM {table} WHERE {filter} AND ABS(table_code) NOT IN ({known}) LIMIT 1");
    let rows = transaction.rows(summary("SELECT", table), &text, values).await?;
    let code = rows.first().map(|row| row.try_get_by_index(0));
    code.transpose()
        .map_err(|error| transaction.database.error(error))
}

/// Returns (table, column) for the tables whose name starts with `tim_`. Views are left out.
async fn columns(transaction: &Transaction) -> Result<Vec<(String, String)>, StoreError> {
    let text = match transaction.engine() {
        Engine::Sqlite => {
            "SELECT t.name, c.name FROM sqlite_master t CROSS JOIN pragma_table_info(t.name) c \
             WHERE t.type = 'table' AND t.name LIKE 'tim!_%' ESCAPE '!'"
        }
        // Partitions are covered by their parent table.
        Engine::Postgres => {
            "SELECT t.relname::text, c.attname::text FROM pg_catalog.pg_class t \
             JOIN pg_catalog.pg_attribute c ON c.attrelid = t.oid \
             WHERE t.relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = 'tim_fence'::regclass) \
             AND t.relkind IN ('r', 'p') AND NOT t.relispartition AND t.relname LIKE 'tim!_%' ESCAPE '!' \
             AND c.attnum > 0 AND NOT c.attisdropped"
        }
        Engine::MySql => {
            "SELECT CAST(table_name AS CHAR), CAST(column_name AS CHAR) FROM information_schema.columns \
             WHERE table_schema = DATABASE() AND table_name LIKE 'tim!_%' ESCAPE '!' \
             AND table_name NOT IN (SELECT table_name FROM information_schema.views WHERE table_schema = DATABASE())"
        }
    };
    let rows = transaction
        .rows_unexplained(summary("SELECT", ""), text, Vec::new())
        .await?;
    rows.iter()
        .map(|row| Ok((row.try_get_by_index(0)?, row.try_get_by_index(1)?)))
        .collect::<Result<_, _>>()
        .map_err(|error| transaction.database.error(error))
}

fn first_unknown(columns: &[(String, String)]) -> Option<String> {
    columns.iter().find_map(|(table, column)| {
        match MOVING
            .into_iter()
            .chain([&CHANGE])
            .find(|known| known.name == table)
        {
            Some(known) if known.columns.iter().any(|known| known.name == column) => None,
            Some(_) => Some(format!("column {table}.{column}")),
            None => (column == "slot" && table != CHECKPOINTS).then(|| format!("table {table}")),
        }
    })
}
