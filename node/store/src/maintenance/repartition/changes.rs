//! Catching up: copies the current state of the rows that were written since the source was marked.
//!
//! With the sides swapped, this is also the reverse copy during a rollback window.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use tim_core::id::Slot;
use tim_core::repartition::Done;
use tokio::time::Instant;

use super::compatibility::unknown_change;
use super::copy::Batch;
use super::{Move, hold_at};
use crate::sql::connection::{Isolation, within};
use crate::sql::drain::DrainPosition;
use crate::sql::error::{DriverError, StoreError};
use crate::sql::fence::{Access, FenceState};
use crate::sql::rows::{MAX_PIECE_BYTES, MAX_PIECE_ROWS, SlotRange};
use crate::sql::schema::{CHANGE, Table};
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::table_checks;

/// Most change records in a batch that writers do not wait for.
const BATCH_RECORDS: usize = 4 * MAX_PIECE_ROWS;
/// The change records with which a drain begins while writers wait. It doubles them for as long as that is
/// fast.
const FIRST_EXCLUSIVE_RECORDS: usize = 128;
/// Most change records that one statement counts.
const COUNTED_AT_ONCE: u64 = 50_000;
/// A larger backlog is reported as this.
const COUNTED_MAX: u64 = 10_000_000;
/// How long the source's writers may wait for one write to the target.
const EXCLUSIVE_WRITE_LIMIT: Duration = Duration::from_secs(2);

/// Change records, and the rows that they refer to.
struct Changes {
    records: Vec<Row>,
    batches: Vec<Batch>,
    /// The primary keys of the rows that were deleted. Those that exist again are in `batches` too.
    deleted: Vec<Batch>,
    /// Where the next batch begins; `None` at the end of the range.
    next: Option<Slot>,
    /// Whether the range had no other records.
    is_all: bool,
}

impl Move<'_> {
    /// Copies one batch of changed rows, removes their change records, and returns how many records remain.
    /// With `exclusive`, it blocks the source's writers and continues for that long.
    ///
    /// Fails if the target could not take over the range, also when there is nothing to copy. Returns an
    /// unfinished [`Done::Cleaned`] while it verifies a replaced table again.
    #[tim_macros::boxed]
    pub(super) async fn drain_changes(&self, exclusive: Option<Duration>) -> Result<Done, StoreError> {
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
        if let Some(duration) = exclusive {
            let left = self.drain_exclusively(duration).await?;
            return Ok(Done::Drained { left });
        }
        let changes = if self.plan.is_reverse() {
            // After a rewind, the target may serve the reverse copy as it is, so each slot gets the rows of
            // one moment.
            let transaction = source.begin_isolated(Access::Read, Isolation::Snapshot).await?;
            table_checks::pin(
                &transaction,
                &[table_checks::backed_up(), vec![CHANGE.name]].concat(),
            )
            .await?;
            let changed = changed_rows(&transaction, self.range(), BATCH_RECORDS).await;
            transaction.rollback().await;
            changed?
        } else {
            source
                .transact(Access::Read, async |transaction| {
                    changed_rows(transaction, self.range(), BATCH_RECORDS).await
                })
                .await?
        };
        let mut left = 0;
        if !changes.is_all || !changes.records.is_empty() {
            self.copy_changes(&changes).await?;
            left = self.remove_records(&changes).await?;
        }
        // The backlog comes first, and a write pause has no time for this.
        if changes.next.is_none() && fence.state == FenceState::Open && self.renew_verification().await? {
            return Ok(Done::Cleaned { finished: false });
        }
        Ok(Done::Drained { left })
    }

    /// Writers queue at the fence meanwhile. The lock ends with the transaction, so a coordinator that fails
    /// cannot keep it.
    async fn drain_exclusively(&self, duration: Duration) -> Result<u64, StoreError> {
        let source = self.source()?;
        let target = self.target()?;
        let drain = source.transact(Access::Write, async |transaction| {
            let fence = self.raised_source(transaction).await?;
            if self.has_moved(&fence) {
                return Ok(true);
            }
            self.check_marked(&fence)?;
            let started = Instant::now();
            let mut records = FIRST_EXCLUSIVE_RECORDS;
            loop {
                let changes = changed_rows(transaction, self.range(), records).await?;
                let copied = within(EXCLUSIVE_WRITE_LIMIT, self.copy_changes(&changes)).await;
                copied.ok_or_else(|| target.driver_error(DriverError::timeout()))??;
                remove_changes(transaction, &changes).await?;
                if changes.is_all || started.elapsed() >= duration {
                    return Ok(changes.is_all);
                }
                if started.elapsed() < duration / 2 {
                    records = MAX_PIECE_ROWS.min(2 * records);
                }
            }
        });
        if drain.await? {
            return Ok(0);
        }
        source
            .transact(Access::Read, async |transaction| {
                change_backlog(transaction, self.range()).await
            })
            .await
    }

    #[tim_macros::boxed]
    async fn copy_changes(&self, changes: &Changes) -> Result<(), StoreError> {
        if changes.batches.is_empty() {
            return Ok(());
        }
        for (table, rows) in &changes.batches {
            self.source()?.authenticate(table, rows)?;
        }
        if changes.deleted.is_empty() {
            return self.write_target(&changes.batches).await;
        }
        self.target()?
            .transact(Access::Write, async |transaction| {
                // A step that has timed out may still commit a row that it read before the deletion, and no
                // version would keep that out. It holds the fence, so the exclusive lock waits for it.
                self.raise_target(transaction).await?;
                for (table, keys) in &changes.deleted {
                    transaction.delete_keys(table, keys.clone()).await?;
                }
                for (table, rows) in &changes.batches {
                    transaction.upsert_unrecorded(table, rows.clone()).await?;
                }
                Ok(())
            })
            .await
    }

    /// Removes the copied records, and returns the number of the remaining ones.
    async fn remove_records(&self, changes: &Changes) -> Result<u64, StoreError> {
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = hold_at(transaction, self.plan.from).await?;
                let fence = self.checked_source(fence)?;
                if self.has_moved(&fence) {
                    return Ok(0);
                }
                self.check_marked(&fence)?;
                remove_changes(transaction, changes).await?;
                change_backlog(transaction, self.range()).await
            })
            .await
    }
}

fn drain_position(transaction: &Transaction) -> MutexGuard<'_, DrainPosition> {
    transaction
        .database
        .inner
        .drain
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

/// Removes the records whose version is still the one that was copied.
async fn remove_changes(transaction: &Transaction, changes: &Changes) -> Result<(), StoreError> {
    transaction.delete_unchanged(&CHANGE, &changes.records).await?;
    let mut position = drain_position(transaction);
    position.next = changes.next;
    position.removed += changes.records.len() as u64;
    Ok(())
}

/// Returns the number of change records, which is an estimate if it is large.
async fn change_backlog(transaction: &Transaction, range: SlotRange) -> Result<u64, StoreError> {
    let estimate = drain_position(transaction).estimate();
    if let Some(estimate) = estimate {
        return Ok(estimate);
    }
    let counted = changes_left(transaction, range).await?;
    let mut position = drain_position(transaction);
    position.counted = counted;
    position.removed = 0;
    Ok(counted)
}

/// Counts the change records of a range. It omits the rest of each slot in which a statement has reached its
/// limit.
pub(super) async fn changes_left(transaction: &Transaction, mut range: SlotRange) -> Result<u64, StoreError> {
    let text = format!(
        "SELECT COUNT(*), {} FROM \
         (SELECT slot FROM tim_change WHERE slot >= ? AND slot < ? ORDER BY slot LIMIT {COUNTED_AT_ONCE}) counted",
        transaction.as_integer("COALESCE(MAX(slot), 0)")
    );
    let mut total = 0;
    loop {
        let found: Option<(u64, u64)> = transaction.first(CHANGE.select(), &text, range.values()).await?;
        let (counted, last_slot) = found.unwrap_or_default();
        total += counted;
        if counted < COUNTED_AT_ONCE || total >= COUNTED_MAX {
            return Ok(total);
        }
        range.from = Slot(last_slot as u32 + 1);
    }
}

/// Reads the next change records and then their rows, which are therefore at least as new.
#[tim_macros::boxed]
async fn changed_rows(
    transaction: &Transaction,
    range: SlotRange,
    limit: usize,
) -> Result<Changes, StoreError> {
    table_checks::forbid_filters(transaction).await?;
    let from = drain_position(transaction)
        .next
        .unwrap_or(range.from)
        .max(range.from);
    let text = format!(
        "SELECT {} FROM tim_change WHERE slot >= ? AND slot < ? \
         ORDER BY slot, table_code, row_key LIMIT {limit}",
        CHANGE.column_list()
    );
    let rest = SlotRange { from, ..range };
    let results = transaction.rows(CHANGE.select(), &text, rest.values()).await?;
    let mut records = transaction.database.decode_rows(&CHANGE, &results)?;
    if records.len() == limit {
        cut(&mut records, limit - 1);
    }
    while records.len() > 1 && changed_bytes(transaction, &records).await? > MAX_PIECE_BYTES {
        let half = records.len() / 2;
        cut(&mut records, half);
    }
    let mut batches = Vec::new();
    for (table, keys) in keys_by_table(&transaction.database, &records)? {
        batches.push((table, transaction.rows_by_key(table, &keys).await?));
    }
    let deletions: Vec<Row> = records
        .iter()
        .filter(|record| record[1].as_number() < 0)
        .cloned()
        .collect();
    let deleted = keys_by_table(&transaction.database, &deletions)?;
    let last = records.last().filter(|_| records.len() < results.len());
    let next = last.map(|record| Slot(record[0].as_number() as u32));
    Ok(Changes {
        records,
        batches,
        deleted,
        next,
        is_all: from == range.from && next.is_none(),
    })
}

async fn changed_bytes(transaction: &Transaction, records: &[Row]) -> Result<u64, StoreError> {
    let mut bytes = 0;
    for (table, keys) in keys_by_table(&transaction.database, records)? {
        bytes += transaction.bytes_by_key(table, &keys).await?;
    }
    Ok(bytes)
}

/// Keeps at most `count` of a greater number of records, and whole slots if those are more than half of that.
/// Otherwise a small, busy slot would keep a large one behind it from being copied.
fn cut(records: &mut Vec<Row>, count: usize) {
    let whole = records.partition_point(|record| record[0] < records[count][0]);
    records.truncate(if whole > count / 2 { whole } else { count });
}

/// Returns the primary keys that change records refer to, in pieces for one statement each. Fails on an
/// unknown table, whose row could not be copied.
fn keys_by_table(source: &Database, records: &[Row]) -> Result<Vec<Batch>, StoreError> {
    let mut tables: BTreeMap<i16, (&'static Table, BTreeSet<Row>)> = BTreeMap::new();
    for record in records {
        // A row can have a deletion record, whose code is negated, and an ordinary one.
        let code = i16::try_from(record[1].as_number().abs()).unwrap_or_default();
        let table = Table::of_code(code).ok_or_else(|| unknown_change(source, code))?;
        let key = table
            .parse_key(record[0].as_number(), record[2].as_bytes())
            .ok_or_else(|| source.corrupt(&CHANGE, "a key does not match its table's key format"))?;
        let (_, keys) = tables.entry(code).or_insert_with(|| (table, BTreeSet::new()));
        keys.insert(key);
    }
    let mut pieces = Vec::new();
    for (table, keys) in tables.into_values() {
        let keys: Vec<Row> = keys.into_iter().collect();
        pieces.extend(keys.chunks(MAX_PIECE_ROWS).map(|keys| (table, keys.to_vec())));
    }
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::statement::Cell;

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
