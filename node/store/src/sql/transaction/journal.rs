//! Adds a transaction's record to the journal, in the round trip of its `COMMIT`.

use std::fmt::Write as _;

use tim_core::journal::Record;

use super::Transaction;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::receipts::new_tag;
use crate::sql::schema::JOURNAL;
use crate::sql::seal::Place;
use crate::sql::statement::push_hex;

const INSERT: &str = "INSERT INTO tim_journal (tag, step, sealed) VALUES";

/// Calls `work` with the cell of the row that has a tag. Each row thus has its own key.
pub(crate) fn with_journal_place<T>(tag: u64, work: impl FnOnce(Place<'_>) -> T) -> T {
    work(Place {
        table: &JOURNAL,
        column: "sealed",
        keys: &[&u128::from(tag).to_be_bytes()],
    })
}

impl Transaction {
    /// Returns the statements that MySQL must get in front of `COMMIT`. Their values are literals, because
    /// the driver sends a prepared statement only by itself. On the other engines, they are deferred instead.
    pub(super) async fn write_journal(&mut self, receipt: Option<u64>) -> Result<String, StoreError> {
        let mut text = String::new();
        for (tag, sealed) in self.journal_rows(receipt)? {
            if self.engine() != Engine::MySql {
                let values = params![tag.cast_signed(), sealed];
                self.run_later(JOURNAL.insert(), &format!("{INSERT} (?, 1, ?)"), values)
                    .await?;
                continue;
            }
            self.database.count_statement();
            let _ = write!(text, "{INSERT} ({tag}, @@auto_increment_increment, X'");
            push_hex(&mut text, &sealed);
            text += "'); ";
        }
        Ok(text)
    }

    /// Returns the tag and the encrypted value of each row. The first row has the tag of the `receipt`.
    fn journal_rows(&mut self, mut receipt: Option<u64>) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let written = std::mem::take(&mut self.written);
        if written.resets_readers {
            return Ok(vec![(receipt.unwrap_or_else(new_tag), Vec::new())]);
        }
        let mut rows = Vec::new();
        let mut encoded = written.into_record(&self.fences).encode();
        if encoded.is_empty() && receipt.is_some() {
            encoded.push(Record::empty_row());
        }
        for plain in encoded {
            let tag = receipt.take().unwrap_or_else(new_tag);
            rows.push((
                tag,
                with_journal_place(tag, |place| self.database.seal(place, &plain))?,
            ));
        }
        Ok(rows)
    }
}
