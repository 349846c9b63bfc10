//! Catching up: copies the current state of the rows that were written since the source was marked.
//!
//! With the sides swapped, this is also the reverse copy during a rollback window.

use std::collections::BTreeMap;

use tim_core::repartition::Done;

use super::Move;
use super::copy::Batch;
use crate::connection::Isolation;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{CHANGE, Table};
use crate::sql::rows::{MAX_PIECE_BYTES, MAX_PIECE_ROWS, SlotRange};
use crate::statement::Row;
use crate::store::Database;
use crate::transaction::Transaction;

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
        let (records, batches) = if self.plan.is_reverse() {
            // After a rewind, the target may serve the reverse copy as it is, so each slot gets the rows of one moment.
            let transaction = source.begin_isolated(Access::Read, Isolation::Snapshot).await?;
            let changed = transaction.changed_rows(self.range()).await;
            transaction.rollback().await;
            changed?
        } else {
            source
                .transact(Access::Read, async |transaction| {
                    transaction.changed_rows(self.range()).await
                })
                .await?
        };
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
        let results = self.rows(CHANGE.select(), &text, range.values()).await?;
        let mut records = self.database.decode_rows(&CHANGE, &results)?;
        if records.len() == MAX_PIECE_ROWS {
            cut(&mut records, MAX_PIECE_ROWS - 1);
        }
        while records.len() > 1 && self.changed_bytes(&records).await? > MAX_PIECE_BYTES {
            let half = records.len() / 2;
            cut(&mut records, half);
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

/// Keeps at most `count` of a greater number of records, and whole slots if those are more than half of that. Otherwise a small, busy slot
/// would keep a large one behind it from being copied.
fn cut(records: &mut Vec<Row>, count: usize) {
    let whole = records.partition_point(|record| record[0] < records[count][0]);
    records.truncate(if whole > count / 2 { whole } else { count });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statement::Cell;

    #[test]
    fn batch_ends_between_slots_unless_that_halves_it() {
        let kept = |count| {
            let mut records = [1, 1, 1, 2, 2, 2, 2, 2, 3]
                .map(|slot| vec![Cell::Number(slot)])
                .to_vec();
            cut(&mut records, count);
            records.len()
        };
        assert_eq!([2, 3, 5, 6, 7, 8].map(kept), [2, 3, 3, 6, 7, 8]);
    }
}
