//! Keeps older keys out of new writes. Rows are often encrypted before their transaction learns which key is
//! active.

use std::convert::Infallible;

use super::TABLE;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::schema::{Kind, Table};
use crate::sql::seal::Place;
use crate::sql::statement::{Cell, Row};
use crate::sql::transaction::{Transaction, summary};

impl Transaction {
    /// Returns the value encrypted with the active key. One that cannot be decrypted is returned unchanged.
    pub(crate) fn with_active_key(&self, place: Place<'_>, sealed: Vec<u8>) -> Vec<u8> {
        let keys = &self.database.keys().seal;
        match keys.generation_of(&sealed) {
            Some(generation) if generation != self.active_key => {
                keys.reseal(self.active_key, place, &sealed).unwrap_or(sealed)
            }
            _ => sealed,
        }
    }

    /// Applies [`Self::with_active_key`] to every encrypted cell.
    pub(crate) fn use_active_key(&self, table: &'static Table, rows: &mut [Row]) {
        for row in rows.iter_mut().filter(|row| self.has_other_key(table, row)) {
            let Ok(()) = convert_sealed::<Infallible>(table, row, |place, cell| {
                Ok(match cell {
                    Cell::Bytes(sealed) => Cell::Bytes(self.with_active_key(place, sealed)),
                    other => other,
                })
            });
        }
    }

    pub(crate) fn has_other_key(&self, table: &'static Table, row: &[Cell]) -> bool {
        self.generations(table, row)
            .any(|generation| generation != self.active_key)
    }

    fn generations<'a>(&'a self, table: &'static Table, row: &'a [Cell]) -> impl Iterator<Item = u32> + 'a {
        let cells = table.columns.iter().zip(row);
        cells
            .filter(|(column, _)| column.kind == Kind::Sealed)
            .filter_map(move |(_, cell)| self.database.keys().seal.generation_of(cell.as_bytes()))
    }

    /// Prepares for a repartition's copies, which must stay byte for byte. A copy with an older key restarts
    /// the scan.
    ///
    /// # Errors
    /// [`StoreError::Contention`] until this database has activated the newest key among the copies.
    pub(crate) async fn admit_copies(&self, table: &'static Table, rows: &[Row]) -> Result<(), StoreError> {
        let generations = rows.iter().flat_map(|row| self.generations(table, row));
        let (oldest, newest) = generations.fold((self.active_key, self.active_key), |range, generation| {
            (range.0.min(generation), range.1.max(generation))
        });
        if newest > self.active_key {
            return Err(StoreError::Contention {
                database: self.database.name().clone(),
                attempts: 1,
            });
        }
        if oldest < self.active_key {
            let text = "UPDATE tim_storage_key SET table_code = 0, \
                completed = CASE WHEN completed > ? THEN ? ELSE completed END WHERE id = 1";
            let values = vec![i64::from(oldest).into(); 2];
            self.run(summary("UPDATE", TABLE), text, values).await?;
        }
        Ok(())
    }
}

pub(crate) fn key_of(cell: &Cell) -> RowKey {
    cell.as_bytes().try_into().unwrap_or_default()
}

/// Replaces each encrypted cell of a row by the result of `convert`.
pub(crate) fn convert_sealed<E>(
    table: &'static Table,
    row: &mut Row,
    convert: impl Fn(Place<'_>, Cell) -> Result<Cell, E>,
) -> Result<(), E> {
    let cells = table.columns.iter().zip(&*row);
    let keys = cells.filter(|(column, _)| column.kind == Kind::Key);
    let keys: Vec<RowKey> = keys.map(|(_, cell)| key_of(cell)).collect();
    let keys: Vec<&RowKey> = keys.iter().collect();
    for (column, cell) in table.columns.iter().zip(row) {
        if column.kind == Kind::Sealed {
            let place = Place {
                table,
                column: column.name,
                keys: &keys,
            };
            *cell = convert(place, std::mem::replace(cell, Cell::Nothing))?;
        }
    }
    Ok(())
}
