//! Detects corrupt rows, so that a repartition neither copies them nor overwrites a good copy with them, and
//! a backup counts them.

use sea_orm::QueryResult;

use crate::sql::entity::ACCOUNT;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::schema::{KEY_BYTES, Kind, Table};
use crate::sql::seal::{Place, SealKeys, Unsealable};
use crate::sql::statement::{Cell, Row, read_cell, read_row};
use crate::sql::store::Database;

/// Most bytes of a key column that an error shows.
const SHOWN_BYTES_MAX: usize = 32;

impl Database {
    /// Decodes whole rows of `table`. SQLite and PostgreSQL do not enforce the length of a key, nor SQLite a
    /// column's type.
    pub(crate) fn decode_rows(
        &self,
        table: &'static Table,
        results: &[QueryResult],
    ) -> Result<Vec<Row>, StoreError> {
        let decode = |result| {
            let row = read_row(table, result).map_err(|_| {
                let columns = table.key().iter().enumerate();
                let key: Row = columns
                    .map(|(index, column)| read_cell(column.kind, result, index).unwrap_or(Cell::Nothing))
                    .collect();
                self.corrupt_row(table, &key, "a column has the wrong type")
            })?;
            if key_cells(table, &row).any(|key| key.len() != KEY_BYTES) {
                return Err(self.corrupt_row(table, &row, "a key has the wrong length"));
            }
            Ok(row)
        };
        results.iter().map(decode).collect()
    }

    /// Checks the authentication tag of every encrypted cell.
    pub(crate) fn authenticate(&self, table: &'static Table, rows: &[Row]) -> Result<(), StoreError> {
        for row in rows {
            authenticate_row(&self.keys().seal, table, row)
                .map_err(|reason| self.corrupt_row(table, row, reason))?;
        }
        Ok(())
    }

    pub(crate) fn corrupt_row(
        &self,
        table: &'static Table,
        row: &[Cell],
        reason: &'static str,
    ) -> StoreError {
        StoreError::CorruptRow {
            database: self.name().clone(),
            table: table.name,
            key: shown_key(table, row),
            reason,
        }
    }
}

/// Returns why a row does not decrypt. Every table binds its encrypted cells to all of the row's
/// [`Kind::Key`] columns, in order.
pub(crate) fn authenticate_row(
    seal: &SealKeys,
    table: &'static Table,
    row: &[Cell],
) -> Result<(), &'static str> {
    if table.is_small() {
        return Ok(());
    }
    let keys: Vec<&RowKey> = key_cells(table, row)
        .filter_map(|key| key.try_into().ok())
        .collect();
    for (column, cell) in table.columns.iter().zip(row) {
        let is_deleted_account = table.code == ACCOUNT.code && cell.as_bytes().is_empty();
        if column.kind != Kind::Sealed || is_deleted_account {
            continue;
        }
        let place = Place {
            table,
            column: column.name,
            keys: &keys,
        };
        match seal.open(place, cell.as_bytes().to_vec()) {
            // A newer version's row is copied unchanged.
            Ok(_) | Err(Unsealable::TooNew(_)) => {}
            Err(error) => return Err(error.reason()),
        }
    }
    Ok(())
}

/// Formats a row's primary key.
pub(crate) fn shown_key(table: &Table, row: &[Cell]) -> String {
    let columns = table.key().iter().zip(row);
    let key: Vec<String> = columns
        .map(|(column, cell)| format!("{}={}", column.name, show(cell)))
        .collect();
    key.join(", ")
}

fn key_cells<'a>(table: &'static Table, row: &'a [Cell]) -> impl Iterator<Item = &'a [u8]> {
    let cells = table.columns.iter().zip(row);
    cells
        .filter(|(column, _)| column.kind == Kind::Key)
        .map(|(_, cell)| cell.as_bytes())
}

fn show(cell: &Cell) -> String {
    match cell {
        Cell::Number(number) => number.to_string(),
        Cell::Bytes(bytes) => format!("0x{}", hex::encode(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)])),
        Cell::Nothing => "?".to_owned(),
    }
}
