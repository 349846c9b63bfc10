//! The first keys of a range in every table. One statement reads them, and they show an emptied table on any
//! engine.

use std::collections::BTreeMap;

use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::rows::SlotRange;
use crate::sql::schema::{Kind, Table};
use crate::sql::statement::{Row, read_cell};
use crate::sql::transaction::{Transaction, summary};

const KEYS_PER_TABLE: usize = 32;

/// Ascending keys by table code. Each column of a key takes two cells, a number and bytes, so that all tables
/// fit in one result.
#[derive(Debug, Default)]
pub(crate) struct FirstKeys(BTreeMap<i64, Vec<Row>>);

fn query(transaction: &Transaction, table: &Table, range: SlotRange, width: usize) -> String {
    let empty = match transaction.engine() {
        Engine::Postgres => "''::bytea",
        Engine::MySql | Engine::Sqlite => "x''",
    };
    let cells = (0..width).map(|index| {
        let (number, bytes) = match table.key().get(index) {
            Some(column) if column.kind == Kind::Key => ("0", column.name),
            Some(column) => (column.name, empty),
            None => ("0", empty),
        };
        format!("{}, {bytes}", transaction.as_integer(number))
    });
    format!(
        "SELECT {code}, {cells} FROM (SELECT {key} FROM {name} WHERE slot >= {from} AND slot < {until} \
         ORDER BY {key} LIMIT {KEYS_PER_TABLE}) k",
        code = transaction.as_integer(&table.code.to_string()),
        cells = Vec::from_iter(cells).join(", "),
        key = table.key_list(),
        name = table.name,
        from = range.from.0,
        until = range.until.0,
    )
}

impl FirstKeys {
    #[tim_macros::boxed]
    pub(crate) async fn read(transaction: &Transaction, range: SlotRange) -> Result<Self, StoreError> {
        let width = MOVING.iter().map(|table| table.key_columns).max().unwrap_or(0);
        let text = MOVING
            .map(|table| query(transaction, table, range, width))
            .join(" UNION ALL ");
        let mut found = Self::default();
        for row in transaction
            .rows_unexplained(summary("SELECT", ""), &text, Vec::new())
            .await?
        {
            let cell = |index: usize| read_cell([Kind::Big, Kind::Key][index % 2], &row, index + 1);
            let key: Result<Row, _> = (0..2 * width).map(cell).collect();
            let key = key.map_err(|error| transaction.database.error(error))?;
            found
                .0
                .entry(transaction.database.decode(&row)?)
                .or_default()
                .push(key);
        }
        found.0.values_mut().for_each(|keys| keys.sort_unstable());
        Ok(found)
    }

    pub(crate) fn of(&self, table: &Table) -> &[Row] {
        self.0.get(&table.code.into()).map_or(&[], Vec::as_slice)
    }

    /// Returns whether this side certainly lacks a row that `other` has in a table.
    pub(crate) fn lacks(&self, other: &Self, table: &Table) -> bool {
        !self.missing(other, table).is_empty()
    }

    /// Returns the primary keys of those rows.
    pub(crate) fn missing(&self, other: &Self, table: &Table) -> Vec<Row> {
        let own = self.of(table);
        let is_missing = |key: &&Row| own.binary_search(key).is_err_and(|place| place < KEYS_PER_TABLE);
        let primary_key = |key: &Row| {
            let columns = table.key().iter().zip(key.chunks(2));
            columns
                .map(|(column, cells)| cells[usize::from(column.kind == Kind::Key)].clone())
                .collect()
        };
        other
            .of(table)
            .iter()
            .filter(is_missing)
            .map(primary_key)
            .collect()
    }
}
