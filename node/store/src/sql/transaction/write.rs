//! Typed writes. Each insert and update records its rows in a range that is being copied, so that the
//! repartition copies them again.

use sea_orm::sea_query::{Expr, ExprTrait as _};
use sea_orm::{Condition, EntityTrait, ModelTrait as _, QueryFilter as _};

use super::Transaction;
use super::select::{build, equalities};
use crate::sql::column::Flag;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::model::{Model, cells};
use crate::sql::param::param;
use crate::sql::statement::{OnConflict, Row};

impl Transaction {
    /// Writes rows, keeping existing ones with the same or a higher version.
    pub(crate) async fn upsert<M: Model>(&mut self, rows: Vec<M>) -> Result<(), StoreError> {
        self.write(M::table(), cells(rows), OnConflict::Upsert).await?;
        Ok(())
    }

    /// Inserts rows, and fails with the engine's error if one exists.
    pub(crate) async fn insert<M: Model>(&mut self, rows: Vec<M>) -> Result<(), StoreError> {
        self.write(M::table(), cells(rows), OnConflict::New).await?;
        Ok(())
    }

    /// Inserts the rows that do not exist yet, and returns their number.
    pub(crate) async fn insert_absent<M: Model>(&mut self, rows: Vec<M>) -> Result<u64, StoreError> {
        self.write(M::table(), cells(rows), OnConflict::Absent).await
    }

    /// Inserts rows that this transaction has found absent under its locks.
    ///
    /// # Errors
    /// [`StoreError::Contention`], or the engine's error, if one exists anyway.
    pub(crate) async fn insert_new<M: Model>(&mut self, rows: Vec<M>) -> Result<(), StoreError> {
        if self.engine() != Engine::MySql {
            self.pipeline.retry_after_duplicate();
            return self.insert(rows).await;
        }
        // A constraint violation would be an engine error. Contention makes the caller retry.
        let expected = rows.len() as u64;
        if self.insert_absent(rows).await? != expected {
            return Err(StoreError::Contention {
                database: self.database.name().clone(),
                attempts: 1,
            });
        }
        Ok(())
    }

    /// Writes back rows that this transaction has read under a lock, and raises their versions. An absent row
    /// has version 0.
    pub(crate) async fn update<M: Model>(&mut self, mut rows: Vec<M>) -> Result<(), StoreError> {
        rows.iter_mut().for_each(M::raise_version);
        self.upsert(rows).await
    }

    /// Sets a flag in the matching rows, and raises their versions. Returns their number.
    pub(crate) async fn update_where<E: EntityTrait<Model: Model>>(
        &mut self,
        (column, value): (E::Column, Flag),
        condition: Condition,
    ) -> Result<u64, StoreError> {
        let table = E::Model::table();
        if !self.is_copying() {
            let update = E::update_many().col_expr(column, Expr::Constant(value.into()));
            let update = update.col_expr("version", Expr::col("version").add(1_i64));
            let (text, values) = build(&update.filter(condition));
            return self.run(table.update(), &text, values).await;
        }
        // A change record needs the row's key and version, which MySQL's `UPDATE` cannot return.
        let (text, values) = build(&E::find().filter(condition));
        let text = text + self.row_lock();
        let rows = self.rows(table.select(), &text, values).await?;
        let mut rows: Vec<E::Model> = self.database.models(self.database.decode_rows(table, &rows)?)?;
        for row in &mut rows {
            row.try_set(column, value.into())
                .map_err(|error| self.database.error(error))?;
        }
        let count = rows.len() as u64;
        self.update(rows).await.map(|()| count)
    }

    /// Replaces a row if its stored version is `expected`, which must be lower than the new one. Returns
    /// whether it was.
    pub(crate) async fn replace<M: Model>(&mut self, row: M, expected: i64) -> Result<bool, StoreError> {
        let table = M::table();
        let mut rows = [row.into_cells()];
        self.use_active_key(table, &mut rows);
        let (terms, mut values) = equalities(table.columns, rows[0].clone());
        let (key, set) = terms.split_at(table.key_columns);
        let key = key.join(" AND ");
        let set = set.join(", ");
        let text = format!("UPDATE {} SET {set} WHERE {key} AND version = ?", table.name);
        values.rotate_left(table.key_columns);
        values.push(param(expected));
        let is_replaced = self.run(table.update(), &text, values).await? == 1;
        if is_replaced {
            self.note_changes(table, &rows);
            self.written.queue(table, &rows);
        }
        Ok(is_replaced)
    }

    /// Inserts rows, and updates existing ones by a conflict clause, which must raise their versions.
    pub(crate) async fn merge<M: Model>(
        &mut self,
        rows: Vec<M>,
        clause: &'static str,
    ) -> Result<(), StoreError> {
        let table = M::table();
        let mut rows = cells(rows);
        self.written.queue(table, &rows);
        let copied = rows.iter().filter(|row| self.is_copied(row));
        let copied: Vec<Row> = copied.map(|row| table.key_of(row).to_vec()).collect();
        self.use_active_key(table, &mut rows);
        self.write_verbatim(table, rows, OnConflict::Merge(clause))
            .await?;
        // A change record needs the row's new version, which the database has computed.
        let written = self.lock_in_order(table, copied).await?;
        self.note_changes(table, &written);
        Ok(())
    }

    /// Records the rows that [`Self::update_all`] writes, with their new versions.
    pub(crate) fn record_updated<M: Model>(&mut self, rows: Vec<M>) {
        if self.is_copying() {
            self.note_changes(M::table(), &cells(rows));
        }
    }

    /// Keeps other transactions from inserting a row's key until this one ends, by inserting and deleting the
    /// row. Returns `false` if the key has a row already.
    pub(crate) async fn lock_absent_key<M: Model>(&self, row: M) -> Result<bool, StoreError> {
        let key = row.key();
        let inserted = self
            .write_verbatim(M::table(), vec![row.into_cells()], OnConflict::Absent)
            .await?;
        if inserted == 0 {
            return Ok(false);
        }
        self.delete_unrecorded::<M>(M::key_cells(key)).await?;
        Ok(true)
    }

    /// Locks a key that never has a row, by inserting and deleting one. That leaves nothing to record.
    pub(crate) async fn lock_unused_key<M: Model>(&self, row: M) -> Result<(), StoreError> {
        let key = row.key();
        self.write_verbatim(M::table(), vec![row.into_cells()], OnConflict::Upsert)
            .await?;
        self.delete_unrecorded::<M>(M::key_cells(key)).await
    }
}
