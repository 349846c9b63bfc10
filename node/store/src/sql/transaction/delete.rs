//! Deletions. In a range that is being copied, each leaves a *deletion record* in the change table, so that
//! the repartition deletes the row's copy too. Callers first check [`Transaction::may_delete`].
//!
//! A row that is created again starts at a low version, which an ordinary change record cannot express. A
//! deletion record therefore means: replace the copy, whatever its version, with the row's current state.
//! Such a record is harmless if the row was not deleted after all.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use sea_orm::Value;
use tim_core::id::Slot;

use super::Transaction;
use super::select::equalities;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Fence;
use crate::sql::lookup::target_row;
use crate::sql::model::{Model, cells};
use crate::sql::rows::{MAX_PIECE_ROWS, equality, versioned};
use crate::sql::schema::{CHANGE, Column, Table};
use crate::sql::statement::{Cell, OnConflict, Row, row_source};

/// The version that a deletion gives to the row's ordinary change record. It is below that of any row.
const RESET: i64 = -1;
/// Counts up a deletion record. An ordinary one takes a higher version, or [`RESET`].
const MERGE: &str = "ON CONFLICT (slot, table_code, row_key) DO UPDATE SET version = CASE \
    WHEN tim_change.table_code < 0 THEN tim_change.version + 1 \
    WHEN excluded.version < 0 OR excluded.version > tim_change.version THEN excluded.version \
    ELSE tim_change.version END";
const MERGE_MYSQL: &str = "ON DUPLICATE KEY UPDATE version = CASE \
    WHEN table_code < 0 THEN version + 1 \
    WHEN VALUES(version) < 0 OR VALUES(version) > version THEN VALUES(version) \
    ELSE version END";

/// Returns the version of a deletion record that is created at this time. Each further deletion of the row
/// adds 1, so a record tells its age, and a drain sees whether it has changed.
pub(crate) fn deletion_version(unix_ms: i64) -> i64 {
    unix_ms.saturating_mul(1_000_000)
}

impl Table {
    /// Returns the primary key of a row's change record.
    pub(crate) fn change_key(&self, row: &[Cell]) -> Row {
        let code = Cell::Number(self.code.into());
        vec![row[0].clone(), code, Cell::Bytes(self.row_key(row))]
    }

    /// Returns the primary key of a row's deletion record. It has the table's code negated, so a drain
    /// frees a slot's unique values before it copies the rows that use them again.
    pub(crate) fn deletion_key(&self, row: &[Cell]) -> Row {
        negate_code(self.change_key(row))
    }
}

fn negate_code(mut record: Row) -> Row {
    record[1] = Cell::Number(-record[1].as_number());
    record
}

impl Transaction {
    /// Deletes the rows that satisfy a condition, and returns their number.
    #[tim_macros::boxed]
    pub(crate) async fn delete_where(
        &self,
        table: &'static Table,
        condition: &str,
        values: Vec<Value>,
    ) -> Result<u64, StoreError> {
        let name = table.name;
        if self.recording_fences().next().is_none() {
            let text = format!("DELETE FROM {name} WHERE {condition}");
            return self.run(table.unrecorded_delete(), &text, values).await;
        }
        // A record needs the row's key, which MySQL's `DELETE` cannot return.
        let text = format!(
            "SELECT {} FROM {name} WHERE {condition}{}",
            table.key_list(),
            self.row_lock()
        );
        let keys = self.read_keys(table, &text, values).await?;
        let mut deleted = 0;
        for piece in keys.chunks(MAX_PIECE_ROWS) {
            deleted += self.delete_keys(table, piece.to_vec()).await?;
        }
        Ok(deleted)
    }

    /// Like [`Self::delete_where`], but the statement may be sent with a later one.
    pub(crate) async fn delete_where_later(
        &self,
        table: &'static Table,
        condition: &str,
        values: Vec<Value>,
    ) -> Result<(), StoreError> {
        if self.recording_fences().next().is_some() {
            return self.delete_where(table, condition, values).await.map(drop);
        }
        let text = format!("DELETE FROM {} WHERE {condition}", table.name);
        self.run_later(table.unrecorded_delete(), &text, values).await
    }

    pub(crate) async fn delete_by_key<M: Model>(&self, key: M::Key) -> Result<(), StoreError> {
        let key = M::key_cells(key);
        self.note_deletions(M::table(), std::slice::from_ref(&key));
        self.delete_unrecorded::<M>(key).await
    }

    pub(super) async fn delete_unrecorded<M: Model>(&self, key: Row) -> Result<(), StoreError> {
        let table = M::table();
        let (terms, values) = equalities(M::COLUMNS, key);
        let text = format!("DELETE FROM {} WHERE {}", table.name, terms.join(" AND "));
        self.run_later(table.unrecorded_delete(), &text, values).await
    }

    /// Deletes the rows with the given primary keys, and returns their number.
    pub(crate) async fn delete_keys(&self, table: &'static Table, keys: Vec<Row>) -> Result<u64, StoreError> {
        self.delete_matching(table, table.key(), keys).await
    }

    /// Deletes those of `rows` that still have the same version.
    pub(crate) async fn delete_all<M: Model>(&self, rows: Vec<M>) -> Result<(), StoreError> {
        self.delete_unchanged(M::table(), &cells(rows)).await
    }

    /// Deletes those of `rows` that still have the same version.
    pub(crate) async fn delete_unchanged(
        &self,
        table: &'static Table,
        rows: &[Row],
    ) -> Result<(), StoreError> {
        let (columns, keys) = versioned(table, rows);
        self.delete_matching(table, &columns, keys).await.map(drop)
    }

    /// Deletes the rows that have one of the given values in `columns`, which begin with the primary key.
    /// Returns their number.
    #[tim_macros::boxed]
    pub(crate) async fn delete_matching(
        &self,
        table: &'static Table,
        columns: &[Column],
        keys: Vec<Row>,
    ) -> Result<u64, StoreError> {
        if keys.is_empty() {
            return Ok(0);
        }
        self.note_deletions(table, &keys);
        let (keys, values) = row_source(self.engine(), columns, keys);
        let name = table.name;
        let equal = equality(columns);
        let text = match self.engine() {
            Engine::MySql => format!("DELETE t FROM {keys} STRAIGHT_JOIN {name} t ON {equal}"),
            Engine::Postgres => format!(
                "DELETE FROM {name} t USING {keys} WHERE {}",
                target_row(name, "t", &equal)
            ),
            Engine::Sqlite => {
                let names: Vec<&str> = columns.iter().map(|column| column.name).collect();
                format!(
                    "DELETE FROM {name} WHERE ({}) IN (SELECT * FROM {keys})",
                    names.join(", ")
                )
            }
        };
        self.run(table.unrecorded_delete(), &text, values).await
    }

    /// Returns the held fences whose deletions must be recorded. The receiving side of a reverse copy has the
    /// copying flag too, but does not serve.
    fn recording_fences(&self) -> impl Iterator<Item = &Fence> {
        self.fences
            .iter()
            .filter(|fence| fence.copying && fence.is_serving())
    }

    /// Remembers deleted rows until the commit, given their primary keys.
    pub(crate) fn note_deletions(&self, table: &Table, keys: &[Row]) {
        if table.code == CHANGE.code {
            return;
        }
        for fence in self.recording_fences() {
            let is_moving = |key: &&Row| {
                let slot = u32::try_from(key[0].as_number());
                slot.is_ok_and(|slot| fence.moves(Slot(slot)))
            };
            let mut deleted = self.deleted.lock().unwrap_or_else(PoisonError::into_inner);
            deleted.extend(keys.iter().filter(is_moving).map(|key| table.change_key(key)));
        }
    }

    /// Writes the change records of a transaction that has deleted rows. One statement writes all, so that
    /// they are locked in key order.
    #[tim_macros::boxed]
    pub(super) async fn record_with_deletions(&mut self, deleted: BTreeSet<Row>) -> Result<(), StoreError> {
        let now_ms = i64::try_from(tim_environment::clock::unix_time().as_millis()).unwrap_or_default();
        let mut changes = std::mem::take(&mut self.changes);
        for key in deleted {
            changes.insert(negate_code(key.clone()), deletion_version(now_ms));
            // The old row's high version in its change record would hide the changes of a new row.
            changes.insert(key, RESET);
        }
        let conflict = match self.engine() {
            Engine::MySql => MERGE_MYSQL,
            Engine::Postgres | Engine::Sqlite => MERGE,
        };
        let record = |(key, version)| [key, vec![Cell::Number(version)]].concat();
        let records = changes.into_iter().map(record).collect();
        self.write_verbatim(&CHANGE, records, OnConflict::Merge(conflict))
            .await?;
        // A copy must not lack a row that its source has again after a crash.
        self.written.needs_no_receipt = false;
        Ok(())
    }
}
