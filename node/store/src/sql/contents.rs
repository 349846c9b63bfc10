//! The plaintext of encrypted rows: a sequence of postcard fields.
//!
//! A row's version is the feature level at which it was written (see [`crate::sql::seal`]). A later level
//! appends fields and reads them with [`Fields::added`]. A node refuses a row from a level that it does not
//! support, so it cannot drop them by rewriting the row.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::sql::error::StoreError;
use crate::sql::schema::Table;
use crate::sql::seal::Place;
use crate::sql::store::Database;

/// Enough for a short message, so that encoding one does not reallocate.
const TYPICAL_BYTES: usize = 384;

/// The fields of a row that have not been read yet.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    /// Reads a field that every version of the row has.
    pub(crate) fn required<T: Deserialize<'a>>(&mut self) -> postcard::Result<T> {
        let (field, rest) = postcard::take_from_bytes(self.0)?;
        self.0 = rest;
        Ok(field)
    }

    /// Reads a field that older rows lack, and returns the default for those.
    pub(crate) fn added<T: Deserialize<'a> + Default>(&mut self) -> postcard::Result<T> {
        match self.0 {
            [] => Ok(T::default()),
            _ => self.required(),
        }
    }
}

impl Database {
    /// Encodes and encrypts a row's contents. Pass several fields as a tuple.
    pub(crate) fn encrypt(&self, place: Place<'_>, fields: &impl Serialize) -> Result<Vec<u8>, StoreError> {
        let plain = postcard::to_extend(fields, Vec::with_capacity(TYPICAL_BYTES));
        let plain = plain.map_err(|_| self.corrupt(place.table, "encoding failed"))?;
        self.seal(place, &plain)
    }

    /// Decrypts and decodes a row that has a single field.
    pub(crate) fn decrypt<T: DeserializeOwned>(
        &self,
        place: Place<'_>,
        sealed: Vec<u8>,
    ) -> Result<T, StoreError> {
        let plain = self.open_sealed(place, sealed)?;
        Fields(&plain)
            .required()
            .map_err(|_| self.undecodable(place.table))
    }

    pub(crate) fn undecodable(&self, table: &'static Table) -> StoreError {
        self.corrupt(table, "cannot decode the encrypted payload")
    }

    pub(crate) fn corrupt(&self, table: &'static Table, reason: &'static str) -> StoreError {
        StoreError::DamagedRow {
            database: self.name().clone(),
            table: table.name,
            reason,
        }
    }

    /// Returns the error for a row that must exist.
    pub(crate) fn damaged(&self, table: &'static str) -> StoreError {
        StoreError::DamagedRow {
            database: self.name().clone(),
            table,
            reason: "a row is missing or not readable",
        }
    }
}

/// A damaged row counts as a missing one, so that it does not fail the other accounts of its query.
pub(crate) fn unless_damaged<T>(opened: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match opened {
        Err(StoreError::DamagedRow { .. }) => Ok(None),
        opened => opened.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_field_defaults_only_when_it_is_absent() {
        let read = |plain: &[u8]| {
            let mut fields = Fields(plain);
            postcard::Result::Ok((fields.required::<String>()?, fields.added::<u64>()?))
        };
        let old = postcard::to_stdvec("name").unwrap();
        let new = postcard::to_stdvec(&("name", 300_u64)).unwrap();
        assert_eq!(read(&old), Ok(("name".to_owned(), 0)));
        assert_eq!(read(&new), Ok(("name".to_owned(), 300)));
        assert!(read(&new[..new.len() - 1]).is_err());
    }
}
