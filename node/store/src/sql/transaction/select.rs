//! Typed reads: models by key or by a condition, and tuples from handwritten SQL.

use std::collections::BTreeMap;

use sea_orm::{DbBackend, EntityTrait, QueryTrait, Select, Value};

use super::{Summary, Transaction};
use crate::sql::decode::FromColumns;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::model::Model;
use crate::sql::queries::Query;
use crate::sql::rows::Piece;
use crate::sql::schema::Column;
use crate::sql::statement::{Cell, Row};
use crate::sql::store::Database;

/// Rows by their primary keys.
type ByKey<M> = BTreeMap<<M as Model>::Key, M>;

impl Transaction {
    /// Runs a query with `?` as placeholders, and decodes its rows.
    pub(crate) async fn query<T: FromColumns>(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Vec<T>, StoreError> {
        self.database.decode_all(&self.rows(summary, text, values).await?)
    }

    /// [`Self::query`] for the first row.
    pub(crate) async fn first<T: FromColumns>(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Option<T>, StoreError> {
        let rows = self.rows(summary, text, values).await?;
        rows.first().map(|row| self.database.decode(row)).transpose()
    }

    /// [`Self::query`] over key rows. `None` returns no rows.
    pub(crate) async fn fetch<T: FromColumns>(&self, query: Option<Query>) -> Result<Vec<T>, StoreError> {
        self.database.decode_all(&self.rows_found(query).await?)
    }

    /// Runs a query that was built from an entity, and decodes the columns that it selects.
    pub(crate) async fn select<T: FromColumns, E>(&self, query: Select<E>) -> Result<Vec<T>, StoreError>
    where
        E: EntityTrait<Model: Model>,
    {
        let (text, values) = build(&query);
        self.query(E::Model::table().select(), &text, values).await
    }

    /// Reads whole rows. `clauses` is the SQL that follows `WHERE`.
    pub(crate) async fn find_where<M: Model>(
        &self,
        clauses: &str,
        values: Vec<Value>,
    ) -> Result<Vec<M>, StoreError> {
        let table = M::table();
        let columns = table.column_list();
        let name = table.name;
        let text = format!("SELECT {columns} FROM {name} WHERE {clauses}");
        let rows = self.rows(table.select(), &text, values).await?;
        self.database.models(self.database.decode_rows(table, &rows)?)
    }

    /// [`Self::read_where`] for models.
    pub(crate) async fn find_piece<M: Model>(
        &self,
        condition: &str,
        order: &str,
        values: Vec<Value>,
    ) -> Result<Piece<M>, StoreError> {
        let Piece { rows, last } = self.read_where(M::table(), condition, order, values).await?;
        let rows = self.database.models(rows)?;
        Ok(Piece { rows, last })
    }

    /// Reads the row with a primary key.
    pub(crate) async fn find<M: Model>(&self, key: M::Key) -> Result<Option<M>, StoreError> {
        self.find_with(key, "").await
    }

    /// Locks and reads the row with a primary key. An absent row cannot be locked.
    pub(crate) async fn lock<M: Model>(&self, key: M::Key) -> Result<Option<M>, StoreError> {
        self.find_with(key, self.row_lock()).await
    }

    /// [`Self::find`] if `lock` is empty, and [`Self::lock`] if it is [`Self::row_lock`].
    pub(crate) async fn find_with<M: Model>(&self, key: M::Key, lock: &str) -> Result<Option<M>, StoreError> {
        let (terms, values) = equalities(M::COLUMNS, M::key_cells(key));
        Ok(self
            .find_where(&(terms.join(" AND ") + lock), values)
            .await?
            .pop())
    }

    /// [`Self::find`] for many rows in one statement.
    pub(crate) async fn find_all<M: Model>(&self, keys: &[M::Key]) -> Result<ByKey<M>, StoreError> {
        let keys: Vec<Row> = keys.iter().copied().map(M::key_cells).collect();
        self.by_key(self.rows_by_key(M::table(), &keys).await?)
    }

    /// [`Self::lock`] for many rows in one statement, which locks them in key order.
    pub(crate) async fn lock_all<M: Model>(&self, keys: &[M::Key]) -> Result<ByKey<M>, StoreError> {
        let keys = keys.iter().copied().map(M::key_cells).collect();
        self.by_key(self.lock_in_order(M::table(), keys).await?)
    }

    /// Returns the clause that locks the selected rows. On SQLite, a writer has locked the whole file.
    pub(crate) fn row_lock(&self) -> &'static str {
        match self.engine() {
            Engine::Sqlite => "",
            Engine::Postgres | Engine::MySql => " FOR UPDATE",
        }
    }

    fn by_key<M: Model>(&self, rows: Vec<Row>) -> Result<ByKey<M>, StoreError> {
        let models = self.database.models::<M>(rows)?;
        Ok(models.into_iter().map(|model| (model.key(), model)).collect())
    }
}

/// Returns a statement's SQL and parameters in the form of the handwritten ones, which suits all engines:
/// with `?` as placeholders, and without quotes around names.
pub(super) fn build(statement: &impl QueryTrait) -> (String, Vec<Value>) {
    let built = statement.build(DbBackend::Sqlite);
    let values = built.values.map_or_else(Vec::new, |values| values.0);
    (built.sql.replace('"', ""), values)
}

/// Returns `column = ?` for each cell, and the parameters.
pub(super) fn equalities(columns: &[Column], cells: Row) -> (Vec<String>, Vec<Value>) {
    let term =
        |(column, cell): (&Column, Cell)| (format!("{} = ?", column.name), cell.into_value(column.kind));
    columns.iter().zip(cells).map(term).unzip()
}

impl Database {
    pub(crate) fn model<M: Model>(&self, row: Row) -> Result<M, StoreError> {
        M::from_cells(row).ok_or_else(|| self.corrupt(M::table(), "a column has the wrong type"))
    }

    pub(crate) fn models<M: Model>(&self, rows: Vec<Row>) -> Result<Vec<M>, StoreError> {
        rows.into_iter().map(|row| self.model(row)).collect()
    }
}
