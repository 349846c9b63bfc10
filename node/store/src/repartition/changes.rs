//! Catching up: copies the current state of the rows that were written since the source was marked.
//!
//! With the sides swapped, this is also the reverse copy during a rollback window.

use std::collections::BTreeMap;

use tim_core::repartition::Done;

use super::Move;
use super::copy::Batch;
use super::rows::{MAX_PIECE_BYTES, MAX_PIECE_ROWS, SlotRange};
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{CHANGE, Table};
use crate::statement::Row;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// Most change records that are counted, so that a large backlog does not slow down every step.
const COUNTED_CHANGES_MAX: u64 = 100_000;

impl Move<'_> {
    /// Copies one batch of changed rows, removes their change records, and returns how many records remain.
    ///
    /// Fails if the target could not take over the range, also when there is nothing to copy.
    pub(super) async fn drain_changes(&self) -> Result<Done, StoreError> {
        let source = self.source()?;
        let fence = self.announce_source().await?;
        if self.has_moved(&fence) {
            return Ok(Done::Drained { left: 0 });
        }
        if self.is_window_closed(&fence) {
            self.purge_changes().await?;
            return Ok(Done::WindowClosed);
        }
        self.announce_copy(&fence).await?;
        let (records, batches) = source
            .transact(Access::Read, async |transaction| {
                transaction.changed_rows(self.range()).await
            })
            .await?;
        if records.is_empty() {
            return Ok(Done::Drained { left: 0 });
        }
        for (table, rows) in &batches {
            source.authenticate(table, rows)?;
        }
        self.write_target(&batches, None).await?;
        let left = self.remove_records(&records).await?;
        Ok(Done::Drained { left })
    }

    /// Removes the records whose version is still the one that was copied, and counts the remaining ones.
    async fn remove_records(&self, records: &[Row]) -> Result<u64, StoreError> {
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = transaction.hold_at(self.plan.from).await?;
                let fence = self.checked_source(fence)?;
                if self.has_moved(&fence) {
                    return Ok(0);
                }
                self.check_marked(&fence)?;
                transaction.delete_unchanged(&CHANGE, records).await?;
                transaction.changes_left(self.range()).await
            })
            .await
    }
}

impl Transaction {
    /// Counts the change records of a range, up to [`COUNTED_CHANGES_MAX`].
    pub(super) async fn changes_left(&self, range: SlotRange) -> Result<u64, StoreError> {
        let text = format!(
            "SELECT COUNT(*) FROM \
             (SELECT slot FROM tim_change WHERE slot >= ? AND slot < ? LIMIT {COUNTED_CHANGES_MAX}) counted"
        );
        self.number(&CHANGE, &text, range.values()).await
    }

    /// Reads the next change records and then their rows, which are therefore at least as new.
    async fn changed_rows(&self, range: SlotRange) -> Result<(Vec<Row>, Vec<Batch>), StoreError> {
        let text = format!(
            "SELECT {} FROM tim_change WHERE slot >= ? AND slot < ? \
             ORDER BY slot, table_code, row_key LIMIT {MAX_PIECE_ROWS}",
            CHANGE.column_list()
        );
        let results = self
            .rows(summary("SELECT", CHANGE.name), &text, range.values())
            .await?;
        let mut records = self.database.decode_rows(&CHANGE, &results)?;
        while records.len() > 1 && self.changed_bytes(&records).await? > MAX_PIECE_BYTES {
            records.truncate(records.len() / 2);
        }
        let mut batches = Vec::new();
        for (table, keys) in keys_by_table(&self.database, &records)? {
            batches.push((table, self.rows_by_key(table, &keys).await?));
        }
        Ok((records, batches))
    }

    async fn changed_bytes(&self, records: &[Row]) -> Result<u64, StoreError> {
        let mut bytes = 0;
        for (table, keys) in keys_by_table(&self.database, records)? {
            bytes += self.bytes_by_key(table, &keys).await?;
        }
        Ok(bytes)
    }
}

/// Returns the primary keys that change records refer to. Fails on an unknown table, whose row could not be copied.
fn keys_by_table(source: &Database, records: &[Row]) -> Result<Vec<Batch>, StoreError> {
    let mut tables: BTreeMap<i16, Batch> = BTreeMap::new();
    for record in records {
        let code = i16::try_from(record[1].as_number()).unwrap_or_default();
        let table = Table::of_code(code).ok_or_else(|| source.unknown_change(code))?;
        let key = table
            .parse_key(record[0].as_number(), record[2].as_bytes())
            .ok_or_else(|| source.corrupt(&CHANGE, "a key does not match its table's key format"))?;
        let (_, keys) = tables.entry(code).or_insert_with(|| (table, Vec::new()));
        keys.push(key);
    }
    Ok(tables.into_values().collect())
}
