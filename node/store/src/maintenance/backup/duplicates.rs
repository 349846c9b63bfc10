//! Tables that have lost their primary key, and may therefore hold several rows for one key.
//!
//! A backup reports such a table. A restore keeps the row with the highest version.

use std::cmp::Reverse;

use tim_catalogue::{Report, storage};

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
