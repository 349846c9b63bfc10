//! Reads a range's rows in key order, a bounded piece at a time.

use sea_orm::Value;
use tim_core::id::Slot;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::model::Model;
use crate::sql::param::params;
use crate::sql::schema::{Column, Kind, Table};
use crate::sql::statement::{Cell, Row, join, read_cell, row_source};
use crate::sql::transaction::Transaction;

/// Most rows in one piece.
pub(crate) const MAX_PIECE_ROWS: usize = 1_024;

/// The most encrypted bytes in one piece. A single larger row gets a piece of its own.
pub(crate) const MAX_PIECE_BYTES: u64 = 4 << 20;

/// Slots `[from, until)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SlotRange {
    pub(crate) from: Slot,
    pub(crate) until: Slot,
}

impl SlotRange {
    pub(crate) fn values(self) -> Vec<Value> {
        params![self.from, self.until]
    }
}

/// A position in a table's key order: after the row with this key, or at the start. The slot comes first, as
/// in the table.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Behind(pub(crate) Option<Row>);

impl Behind {
    pub(crate) fn key<M: Model>(key: Option<M::Key>) -> Self {
        Self(key.map(M::key_cells))
    }
}

/// Rows in key order.
#[derive(Debug, Default)]
pub(crate) struct Piece<R = Row> {
    pub(crate) rows: Vec<R>,
    /// No row followed them when they were read.
    pub(crate) last: bool,
}

impl Piece {
    /// Returns where the next piece begins: after the last row, or at the start once the range has ended.
    pub(crate) fn continuation(&self, table: &Table) -> Behind {
        let last = self.rows.last().filter(|_| !self.last);
        Behind(last.map(|row| table.key_of(row).to_vec()))
    }
}

impl Transaction {
    /// Reads the next rows of a range after a position.
    pub(crate) async fn read_piece(
        &self,
        table: &'static Table,
        range: SlotRange,
        behind: &Behind,
    ) -> Result<Piece, StoreError> {
        let (condition, values) = condition(self.engine(), table, range, behind);
        self.read_where(table, &condition, &table.key_list(), values)
            .await
    }

    /// Reads the first piece of the rows that satisfy an SQL condition, in the given order.
    pub(crate) async fn read_where(
        &self,
        table: &'static Table,
        condition: &str,
        order: &str,
        values: Vec<Value>,
    ) -> Result<Piece, StoreError> {
        let limit = self.piece_limit(table, condition, order, values.clone()).await?;
        let text = format!(
            "SELECT {} FROM {} WHERE {condition} ORDER BY {order} LIMIT {limit}",
            table.column_list(),
            table.name
        );
        let rows = self.rows(table.select(), &text, values).await?;
        let rows = self.database.decode_rows(table, &rows)?;
        Ok(Piece {
            last: rows.len() < limit,
            rows,
        })
    }

    /// Returns how many of the next rows fit in a piece, reading only their lengths. If the range ends
    /// sooner, it returns one more than there are, so that the caller sees the end.
    async fn piece_limit(
        &self,
        table: &'static Table,
        condition: &str,
        order: &str,
        values: Vec<Value>,
    ) -> Result<usize, StoreError> {
        let Some(length) = encrypted_length(table) else {
            return Ok(MAX_PIECE_ROWS);
        };
        let text = format!(
            "SELECT {} FROM {} WHERE {condition} ORDER BY {order} LIMIT {MAX_PIECE_ROWS}",
            self.as_integer(&length),
            table.name
        );
        let lengths: Vec<u64> = self.query(table.select(), &text, values).await?;
        let mut bytes = 0;
        for (count, length) in lengths.iter().enumerate() {
            bytes += length;
            if bytes > MAX_PIECE_BYTES {
                return Ok(count.max(1));
            }
        }
        Ok(MAX_PIECE_ROWS.min(lengths.len() + 1))
    }

    /// Casts an SQL expression to a 64-bit integer.
    pub(crate) fn as_integer(&self, expression: &str) -> String {
        match self.engine() {
            Engine::MySql => format!("CAST({expression} AS SIGNED)"),
            Engine::Postgres | Engine::Sqlite => format!("CAST({expression} AS BIGINT)"),
        }
    }

    /// Runs a query that returns one number.
    pub(crate) async fn number(
        &self,
        table: &'static Table,
        text: &str,
        values: Vec<Value>,
    ) -> Result<u64, StoreError> {
        Ok(self.first(table.select(), text, values).await?.unwrap_or(0))
    }

    /// Reads the rows with the given primary keys, in any order.
    pub(crate) async fn rows_by_key(
        &self,
        table: &'static Table,
        keys: &[Row],
    ) -> Result<Vec<Row>, StoreError> {
        self.read_matching(table, table.key(), keys.to_vec(), "").await
    }

    /// Reads the rows that have the primary key and the version of one of `rows`, in any order.
    pub(crate) async fn rows_by_version(
        &self,
        table: &'static Table,
        rows: &[Row],
    ) -> Result<Vec<Row>, StoreError> {
        let (columns, keys) = versioned(table, rows);
        self.read_matching(table, &columns, keys, "").await
    }

    /// Returns those of the given primary keys that do not exist.
    pub(crate) async fn missing_keys(
        &self,
        table: &'static Table,
        keys: &[Row],
    ) -> Result<Vec<Row>, StoreError> {
        let (text, values) = self.select_matching(table, "COUNT(*)", table.key(), keys.to_vec());
        if self.number(table, &text, values).await? == keys.len() as u64 {
            return Ok(Vec::new());
        }
        let columns = Vec::from_iter(table.key().iter().map(|column| format!("t.{}", column.name)));
        let (text, values) = self.select_matching(table, &columns.join(", "), table.key(), keys.to_vec());
        let mut found = self.read_keys(table, &text, values).await?;
        found.sort_unstable();
        Ok(keys
            .iter()
            .filter(|key| found.binary_search(key).is_err())
            .cloned()
            .collect())
    }

    /// Runs a query that returns primary keys.
    pub(crate) async fn read_keys(
        &self,
        table: &'static Table,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Vec<Row>, StoreError> {
        let found = self.rows(table.select(), text, values).await?;
        let keys = found.iter().map(|row| {
            let columns = table.key().iter().enumerate();
            columns
                .map(|(index, column)| read_cell(column.kind, row, index))
                .collect::<Result<Row, _>>()
        });
        keys.collect::<Result<_, _>>()
            .map_err(|error| self.database.error(error))
    }

    async fn read_matching(
        &self,
        table: &'static Table,
        matched: &[Column],
        keys: Vec<Row>,
        lock: &str,
    ) -> Result<Vec<Row>, StoreError> {
        let columns: Vec<String> = table
            .columns
            .iter()
            .map(|column| format!("t.{}", column.name))
            .collect();
        let (text, values) = self.select_matching(table, &columns.join(", "), matched, keys);
        let rows = self.rows(table.select(), &(text + lock), values).await?;
        self.database.decode_rows(table, &rows)
    }

    /// Locks rows in key order, and returns those that exist.
    pub(crate) async fn lock_in_order(
        &self,
        table: &'static Table,
        mut keys: Vec<Row>,
    ) -> Result<Vec<Row>, StoreError> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        // Servers lock in the order of the key rows.
        keys.sort_unstable();
        keys.dedup();
        let lock = match self.engine() {
            Engine::Postgres => " FOR UPDATE OF t",
            Engine::Sqlite | Engine::MySql => self.row_lock(),
        };
        self.read_matching(table, table.key(), keys, lock).await
    }

    /// Returns the encrypted bytes in the rows with the given primary keys.
    pub(crate) async fn bytes_by_key(&self, table: &'static Table, keys: &[Row]) -> Result<u64, StoreError> {
        let Some(length) = encrypted_length(table) else {
            return Ok(0);
        };
        let sum = self.as_integer(&format!("COALESCE(SUM({length}), 0)"));
        let (text, values) = self.select_matching(table, &sum, table.key(), keys.to_vec());
        self.number(table, &text, values).await
    }

    fn select_matching(
        &self,
        table: &Table,
        selected: &str,
        matched: &[Column],
        keys: Vec<Row>,
    ) -> (String, Vec<Value>) {
        let (keys, values) = row_source(self.engine(), matched, keys);
        let join = join(self.engine());
        let equal = equality(matched);
        (
            format!("SELECT {selected} FROM {keys} {join} {} t ON {equal}", table.name),
            values,
        )
    }
}

impl Table {
    /// Returns the columns of the primary key as a list in SQL.
    pub(crate) fn key_list(&self) -> String {
        let names: Vec<&str> = self.key().iter().map(|column| column.name).collect();
        names.join(", ")
    }

    /// Returns the primary key of a row.
    pub(crate) fn key_of<'a>(&self, row: &'a [Cell]) -> &'a [Cell] {
        &row[..self.key_columns]
    }

    /// Returns the primary key that a slot and a [`Table::row_key`] stand for, or `None` if the key is
    /// malformed.
    pub(crate) fn parse_key(&self, slot: i64, row_key: &[u8]) -> Option<Row> {
        let mut key = vec![Cell::Number(slot)];
        key.extend(self.parse_row_key(row_key)?);
        Some(key)
    }
}

/// Returns the SQL expression for the encrypted bytes of a row, or `None` if the table has none.
pub(crate) fn encrypted_length(table: &Table) -> Option<String> {
    let encrypted = table.columns.iter().filter(|column| column.kind == Kind::Sealed);
    let lengths: Vec<String> = encrypted
        .map(|column| format!("LENGTH({})", column.name))
        .collect();
    (!lengths.is_empty()).then(|| lengths.join(" + "))
}

/// Returns the condition that joins the key rows `k` to a table `t`.
pub(super) fn equality(columns: &[Column]) -> String {
    let terms = columns.iter().map(|column| format!("t.{0} = k.{0}", column.name));
    terms.collect::<Vec<_>>().join(" AND ")
}

/// Reduces a table's columns and rows to the primary key and the version.
pub(super) fn versioned(table: &Table, rows: &[Row]) -> (Vec<Column>, Vec<Row>) {
    let columns = table.key().iter().chain(table.columns.last());
    let key = |row: &Row| table.key_of(row).iter().chain(row.last()).cloned().collect();
    (columns.copied().collect(), rows.iter().map(key).collect())
}

/// Returns the condition for the rows of a range after a position.
pub(crate) fn condition(
    engine: Engine,
    table: &'static Table,
    range: SlotRange,
    behind: &Behind,
) -> (String, Vec<Value>) {
    let Some(row) = &behind.0 else {
        return ("slot >= ? AND slot < ?".to_owned(), range.values());
    };
    let mut values = params![range.until];
    let after = after(engine, table.key(), row, &mut values);
    (format!("slot < ? AND {after}"), values)
}

/// Returns the condition for the rows after `row` in the order of `columns`, and appends its parameters.
/// MySQL uses no index for a comparison of tuples, so there it is expanded.
pub(crate) fn after(engine: Engine, columns: &[Column], row: &[Cell], values: &mut Vec<Value>) -> String {
    let keys: Vec<(&str, Value)> = columns
        .iter()
        .zip(row)
        .map(|(column, cell)| (column.name, cell.clone().into_value(column.kind)))
        .collect();
    match engine {
        Engine::MySql => {
            values.push(keys[0].1.clone());
            let mut text = format!("{} >= ? AND ", keys[0].0);
            for (place, (name, value)) in keys.iter().enumerate() {
                values.push(value.clone());
                if place + 1 < keys.len() {
                    values.push(value.clone());
                    text.push_str(&format!("({name} > ? OR ({name} = ? AND "));
                } else {
                    text.push_str(&format!("{name} > ?"));
                }
            }
            text.push_str(&"))".repeat(keys.len() - 1));
            text
        }
        // Given a second lower bound, SQLite would search from the start of the slot.
        Engine::Sqlite | Engine::Postgres => {
            let names: Vec<&str> = keys.iter().map(|(name, _)| *name).collect();
            values.extend(keys.iter().map(|(_, value)| value.clone()));
            format!("({}) > ({})", names.join(", "), vec!["?"; names.len()].join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::ACCOUNT_CONVERSATION;

    #[test]
    fn key_comparison_is_expanded_for_mysql() {
        let range = SlotRange {
            from: Slot(5),
            until: Slot(9),
        };
        let behind = Behind(Some(vec![
            Cell::Number(7),
            Cell::bytes(&[1; 16]),
            Cell::bytes(&[2; 16]),
        ]));
        let (text, values) = condition(Engine::MySql, &ACCOUNT_CONVERSATION, range, &behind);
        assert_eq!(
            text,
            "slot < ? AND slot >= ? AND (slot > ? OR (slot = ? AND (account > ? OR (account = ? AND conversation > ?))))"
        );
        assert_eq!(values.len(), text.matches('?').count());
        assert_eq!(values[..4], [9_i32, 7, 7, 7].map(Value::from));
        let (text, values) = condition(Engine::Postgres, &ACCOUNT_CONVERSATION, range, &behind);
        assert_eq!(text, "slot < ? AND (slot, account, conversation) > (?, ?, ?)");
        assert_eq!(values.len(), 4);
        let (_, values) = condition(Engine::Postgres, &ACCOUNT_CONVERSATION, range, &Behind(None));
        assert_eq!(values, [5_i32, 9].map(Value::from));
    }
}
