//! Compare-and-set for many rows in one PostgreSQL statement.

use sea_orm::Value;

use super::arrays;
use super::lookup::target_row;
use crate::sql::error::StoreError;
use crate::sql::schema::{Column, Table};
use crate::sql::statement::Row;
use crate::sql::transaction::{Reader, Transaction};

/// An `UPDATE` of a table `t` from parameter rows `k`.
pub(crate) struct ConditionalUpdate {
    pub(crate) table: &'static Table,
    /// The columns of `k`: the table's key and any others. [`Transaction::update_if`] needs `index`, which is
    /// the caller's number for the row.
    pub(crate) columns: &'static [Column],
    pub(crate) assignments: &'static str,
    pub(crate) condition: &'static str,
}

impl ConditionalUpdate {
    /// Returns the statement for [`Transaction::update_all`]. `more` is appended to the condition.
    pub(crate) fn text(&self, more: &str) -> String {
        let key = self.table.key().iter();
        let key: Vec<String> = key.map(|column| format!("t.{0} = k.{0}", column.name)).collect();
        format!(
            "UPDATE {table} t SET {assignments} FROM ({rows}) AS k WHERE {key} AND {condition}{more}",
            table = self.table.name,
            assignments = self.assignments,
            rows = arrays::select(self.columns),
            key = target_row(self.table.name, "t", &key.join(" AND ")),
            condition = self.condition,
        )
    }

    /// Returns the statement for [`Transaction::update_if`].
    pub(crate) fn text_with_indexes(&self) -> String {
        format!(
            "WITH updated AS ({} RETURNING k.index) SELECT coalesce(array_agg(index), '{{}}') FROM updated",
            self.text("")
        )
    }
}

impl Transaction {
    /// Runs a [`ConditionalUpdate::text_with_indexes`], locking rows in key order. Returns for each index
    /// below `count` whether its row was updated. Keys must be distinct.
    pub(crate) async fn update_if(
        &self,
        (update, text): (&ConditionalUpdate, &str),
        mut rows: Vec<Row>,
        count: usize,
    ) -> Result<Vec<bool>, StoreError> {
        let mut is_updated = vec![false; count];
        if rows.is_empty() {
            return Ok(is_updated);
        }
        #[cfg(feature = "planted-bugs")]
        let text = &self.database.planted_text(text);
        rows.sort_unstable();
        let values = arrays::values(update.columns, rows);
        let updated: Option<Vec<i32>> = self.first(update.table.update(), text, values).await?;
        for index in updated.unwrap_or_default() {
            is_updated[index.unsigned_abs() as usize] = true;
        }
        Ok(is_updated)
    }

    /// Defers a [`ConditionalUpdate::text`], which locks rows in key order. Keys must be distinct. `more` are
    /// the parameters of the appended condition.
    ///
    /// Unless every row is updated, the transaction fails with [`StoreError::Contention`], at the latest in
    /// its commit.
    pub(crate) async fn update_all(
        &self,
        (update, text): (&ConditionalUpdate, &str),
        mut rows: Vec<Row>,
        more: Vec<Value>,
    ) -> Result<(), StoreError> {
        #[cfg(feature = "planted-bugs")]
        let text = &self.database.planted_text(text);
        let reader = Reader::Guard(Some(rows.len() as u64));
        rows.sort_unstable();
        let mut values = arrays::values(update.columns, rows);
        values.extend(more);
        self.pipeline.require_check();
        self.defer(update.table.update(), text, values, reader).await
    }
}
