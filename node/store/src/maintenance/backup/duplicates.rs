//! Tables that have lost their primary key, and may therefore hold several rows for one key.
//!
//! A backup reports such a table. A restore keeps the row with the highest version.
//!
//! A backup also reports the duplicates that a lost secondary index has admitted, which no restore accepts.

use std::cmp::Reverse;

use tim_catalogue::{Report, storage};
use tim_core::id::Slot;

use super::progress::{Checksum, Subject, restore_progress};
use super::restore::{Change, Writer, report};
use super::view::View;
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::rows::{Behind, Piece, SlotRange, condition};
use crate::sql::schema::Table;
use crate::sql::statement::{Cell, Row};
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

/// Attempts to merge a batch. One fails if another stream inserts one of its keys meanwhile.
pub(super) const MERGES_MAX: usize = 8;
/// The slots that one statement searches for duplicates, so that it ends within the timeout.
const SEARCHED_SLOTS: u32 = 4_096;

fn version(row: &[Cell]) -> i64 {
    row.last().map_or(0, Cell::as_number)
}

impl View {
    /// Returns the tables that lack a primary key. [`Self::chunks`] finds them.
    #[must_use]
    pub fn tables_without_key(&self) -> Vec<&'static str> {
        self.keyless.iter().map(|table| table.name).collect()
    }

    pub(super) async fn find_tables_without_key(&self) -> Result<Vec<&'static Table>, StoreError> {
        let text = match self.transaction.engine() {
            Engine::Sqlite => {
                "SELECT m.name FROM sqlite_master m WHERE m.type = 'table' AND m.name LIKE 'tim%' \
                 AND EXISTS (SELECT 1 FROM pragma_table_info(m.name) c WHERE c.pk > 0)"
                    .to_owned()
            }
            Engine::MySql => "SELECT DISTINCT CAST(table_name AS CHAR) FROM information_schema.statistics \
                 WHERE table_schema = DATABASE() AND index_name = 'PRIMARY'"
                .to_owned(),
            Engine::Postgres => format!(
                "SELECT name FROM unnest('{{{}}}'::text[]) name WHERE EXISTS (SELECT FROM pg_catalog.pg_index \
                 WHERE indrelid = to_regclass(name) AND indisprimary AND indisvalid)",
                MOVING.map(|table| table.name).join(",")
            ),
        };
        let rows = self
            .transaction
            .rows_unexplained(summary("SELECT", ""), &text, Vec::new())
            .await?;
        let keyed: Vec<String> = self.database().decode_all(&rows)?;
        let mut tables = MOVING.to_vec();
        tables.retain(|table| !keyed.iter().any(|name| name == table.name));
        Ok(tables)
    }

    /// Describes the first duplicate of each secondary unique index that has one. It reads a table only if
    /// such an index is missing, and omits the [tables without a key](Self::tables_without_key).
    #[tim_macros::boxed]
    pub async fn find_duplicates(&self) -> Result<Vec<String>, StoreError> {
        let present = self.unique_indexes().await?;
        let keyless = self.tables_without_key();
        let mut found = Vec::new();
        for table in MOVING {
            for index in table.unique {
                // An online migration appends to the name of an index that it replaces.
                let is_present = present
                    .iter()
                    .any(|(of, name)| of == table.name && name.starts_with(index.name));
                if is_present || keyless.contains(&table.name) {
                    continue;
                }
                if let Some(Slot(slot)) = self.first_duplicate(table, index.columns).await? {
                    found.push(format!(
                        "{} in database {} lacks the index {}, and has rows with the same ({}) in slot {slot}",
                        table.name,
                        self.database().name(),
                        index.name,
                        index.columns.join(", ")
                    ));
                }
            }
        }
        Ok(found)
    }

    /// Returns the table and the name of each valid unique index.
    #[tim_macros::boxed]
    async fn unique_indexes(&self) -> Result<Vec<(String, String)>, StoreError> {
        let text = match self.transaction.engine() {
            Engine::Sqlite => "SELECT m.name, i.name FROM sqlite_master m, pragma_index_list(m.name) i \
                 WHERE m.type = 'table' AND m.name LIKE 'tim%' AND i.\"unique\""
                .to_owned(),
            Engine::MySql => "SELECT DISTINCT CAST(table_name AS CHAR), CAST(index_name AS CHAR) \
                 FROM information_schema.statistics WHERE table_schema = DATABASE() AND non_unique = 0"
                .to_owned(),
            Engine::Postgres => format!(
                "SELECT name, relname::text FROM unnest('{{{}}}'::text[]) name, pg_catalog.pg_index, pg_catalog.pg_class c \
                 WHERE indrelid = to_regclass(name) AND c.oid = indexrelid AND indisunique AND indisvalid",
                MOVING.map(|table| table.name).join(",")
            ),
        };
        let rows = self
            .transaction
            .rows_unexplained(summary("SELECT", ""), &text, Vec::new())
            .await?;
        self.database().decode_all(&rows)
    }

    /// Returns a served slot in which two rows agree in `columns`. These determine the slot, or include it.
    /// It ignores the condition of a partial index, as MySQL does.
    #[tim_macros::boxed]
    async fn first_duplicate(
        &self,
        table: &'static Table,
        columns: &'static [&'static str],
    ) -> Result<Option<Slot>, StoreError> {
        let text = format!(
            "SELECT slot FROM {} WHERE slot >= ? AND slot < ? AND {} IS NOT NULL \
             GROUP BY slot, {} HAVING COUNT(*) > 1 LIMIT 1",
            table.name,
            columns.join(" IS NOT NULL AND "),
            columns.join(", ")
        );
        for range in &self.ranges {
            for from in (range.from.0..range.until.0).step_by(SEARCHED_SLOTS as usize) {
                let part = SlotRange {
                    from: Slot(from),
                    until: Slot(range.until.0.min(from + SEARCHED_SLOTS)),
                };
                let found: Option<Slot> = self
                    .transaction
                    .first(table.select(), &text, part.values())
                    .await?;
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    /// Reads the next rows in key order, with only the newest for each key. A position could not lie between
    /// two rows with one key.
    pub(super) async fn read_newest(
        &self,
        table: &'static Table,
        range: SlotRange,
        behind: &Behind,
    ) -> Result<Piece, StoreError> {
        if !self.keyless.iter().any(|keyless| keyless.code == table.code) {
            return self.transaction.read_piece(table, range, behind).await;
        }
        let (condition, values) = condition(self.transaction.engine(), table, range, behind);
        let order = format!("{}, version DESC", table.key_list());
        let mut piece = self
            .transaction
            .read_where(table, &condition, &order, values)
            .await?;
        piece
            .rows
            .dedup_by(|one, other| table.key_of(one) == table.key_of(other));
        Ok(piece)
    }
}

/// Writes those of `rows` that are newer than all others with their key, and returns the change of the
/// table's checksum.
#[tim_macros::boxed]
pub(super) async fn merge_newest(
    transaction: &Transaction,
    table: &'static Table,
    mut rows: Vec<Row>,
) -> Result<Checksum, StoreError> {
    let offered = rows.len();
    rows.sort_by_key(|row| (table.key_of(row).to_vec(), Reverse(version(row))));
    rows.dedup_by(|one, other| table.key_of(one) == table.key_of(other));
    let keys = rows.iter().map(|row| table.key_of(row).to_vec()).collect();
    let mut replaced = Vec::new();
    for stored in transaction.lock_in_order(table, keys).await? {
        match rows.binary_search_by(|row| table.key_of(row).cmp(table.key_of(&stored))) {
            Ok(index) if version(&rows[index]) > version(&stored) => replaced.push(stored),
            Ok(index) => drop(rows.remove(index)),
            Err(_) => {}
        }
    }
    let mut change = Checksum::of(&rows);
    change.remove(Checksum::of(&replaced));
    change.superseded = (offered - rows.len() + replaced.len()) as u64;
    transaction.delete_unchanged(table, &replaced).await?;
    transaction.insert_bulk(table, rows).await?;
    Ok(change)
}

impl Writer<'_> {
    /// Returns whether an earlier attempt has failed to build a unique index in this database.
    pub(super) async fn has_duplicates(&self, database: &Database) -> Result<bool, Report> {
        Ok(!restore_progress(database, Subject::Duplicates).await?.is_empty())
    }

    /// Returns the report for a failed index build. After a duplicated key, the database is written again
    /// with its indexes in place, which lets [`merge_newest`] find the rows.
    #[tim_macros::boxed]
    pub(super) async fn index_failure(&self, database: &Database, error: StoreError) -> Report {
        if !matches!(&error, StoreError::Engine { reason, .. } if reason.is_duplicate()) {
            return report(error);
        }
        let records = [(Subject::Duplicates, (1, Vec::new()))];
        for change in [Change::Save(0, &records), Change::Abandon] {
            if let Err(error) = self.change(database, change).await {
                return report(error);
            }
        }
        let observed = format!("the backup has duplicated keys in database {}", database.name());
        Report::new(&storage::PRIMARY_KEY_MISSING, observed)
    }
}
