//! Inserts many rows that are expected to be new.

use super::Transaction;
use crate::sql::error::StoreError;
use crate::sql::rows::MAX_PIECE_ROWS;
use crate::sql::schema::Table;
use crate::sql::statement::{OnConflict, Row};

impl Transaction {
    /// Inserts rows as they are, without change records. It saves the search for an existing row that an
    /// upsert needs.
    ///
    /// # Errors
    /// [`StoreError::Engine`] if a row exists, possibly only from the commit. The caller can then upsert in a
    /// new transaction.
    pub(crate) async fn insert_bulk(
        &self,
        table: &'static Table,
        mut rows: Vec<Row>,
    ) -> Result<(), StoreError> {
        rows.sort_unstable_by(|one, other| table.key_of(one).cmp(table.key_of(other)));
        let mut rows = rows.into_iter();
        // Each row may have to read index pages from the disk, within the statement's timeout.
        while rows.len() > 0 {
            let piece = rows.by_ref().take(MAX_PIECE_ROWS).collect();
            self.write_verbatim(table, piece, OnConflict::New).await?;
        }
        Ok(())
    }
}
