//! Compare-and-set for many rows in one PostgreSQL statement.

use sea_orm::Value;

use super::arrays;
use super::lookup::target_row;
use crate::sql::error::StoreError;
use crate::sql::schema::{Column, Table};
use crate::sql::statement::Row;
use crate::sql::transaction::Transaction;

/// An `UPDATE` of a table `t` from parameter rows `k`.
pub(crate) struct ConditionalUpdate {
    pub(crate) table: &'static Table,
    /// The columns of `k`: the table's key, any others, and `index`, which is the caller's number for the
    /// row.
    pub(crate) columns: &'static [Column],
    pub(crate) assignments: &'static str,
    pub(crate) condition: &'static str,
}

impl ConditionalUpdate {
    /// Returns the statement. `more` is appended to the condition.
    pub(crate) fn text(&self, more: &str) -> String {
        let key = self.table.key().iter();
        let key: Vec<String> = key.map(|column| format!("t.{0} = k.{0}", column.name)).collect();
        format!(
            "WITH updated AS (UPDATE {table} t SET {assignments} FROM ({rows}) AS k \
             WHERE {key} AND {condition}{more} RETURNING k.index) \
             SELECT coalesce(array_agg(index), '{{}}') FROM updated",
            table = self.table.name,
            assignments = self.assignments,
            rows = arrays::select(self.columns),
            key = target_row(self.table.name, "t", &key.join(" AND ")),
            condition = self.condition,
        )
    }
}

impl Transaction {
    /// Runs a [`ConditionalUpdate::text`], locking rows in key order. Returns for each index below `count`
    /// whether its row was updated. Keys must be distinct. `more` are the parameters of the appended
    /// condition.
    pub(crate) async fn update_if(
        &self,
        (update, text): (&ConditionalUpdate, &str),
        mut rows: Vec<Row>,
        more: Vec<Value>,
        count: usize,
    ) -> Result<Vec<bool>, StoreError> {
        let mut is_updated = vec![false; count];
        if rows.is_empty() {
            return Ok(is_updated);
        }
        #[cfg(feature = "planted-bugs")]
        let text = &self.database.planted_text(text);
        rows.sort_unstable();
        let mut values = arrays::values(update.columns, rows);
        values.extend(more);
        let updated: Option<Vec<i32>> = self.first(update.table.update(), text, values).await?;
        for index in updated.unwrap_or_default() {
            is_updated[index.unsigned_abs() as usize] = true;
        }
        Ok(is_updated)
    }
}
