//! Row counts for the progress of a repartition.

use tim_core::id::{DatabaseName, Slot, Term};
use tim_core::repartition::Plan;

use super::start_move;
use crate::maintenance::sample;
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::rows::{MAX_PIECE_ROWS, SlotRange, encrypted_length};
use crate::sql::schema::Table;
use crate::sql::store::Store;
use crate::sql::transaction::Transaction;

/// Most rows counted per table. A larger table is sampled on PostgreSQL, and otherwise extrapolated from the
/// slots that these rows span.
const COUNTED_MAX: u64 = 100_000;

/// The approximate size of a range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Estimate {
    /// Exact unless a table has more than 100,000 rows in the range.
    pub rows: u64,
    /// Column data without indexes, extrapolated from 1,024 rows per table.
    pub bytes: u64,
}

/// Estimates the size of the slots `[from, until)` in a database. It only reads, and needs no target.
pub async fn estimate_range(
    store: &Store,
    database: &DatabaseName,
    from: Slot,
    until: Slot,
) -> Result<Estimate, StoreError> {
    let database = store.database(database)?;
    let range = SlotRange { from, until };
    let mut total = Estimate::default();
    for table in MOVING {
        let (rows, row_bytes) = database
            .transact(Access::Read, async |transaction| {
                let rows = estimate(transaction, table, range).await?;
                let row_bytes = mean_row_bytes(transaction, table, range).await?;
                Ok((rows, row_bytes))
            })
            .await?;
        total.rows += rows;
        total.bytes += rows * row_bytes;
    }
    Ok(total)
}

/// Estimates the rows that a plan moves. It reads only the source.
pub async fn estimate_rows(store: &Store, plan: &Plan) -> Result<u64, StoreError> {
    let estimate = estimate_range(store, &plan.source, plan.from, plan.until).await?;
    Ok(estimate.rows)
}

/// Returns the rows copied so far by all coordinators, according to the target's checkpoints.
pub async fn copied_rows(store: &Store, plan: &Plan) -> Result<u64, StoreError> {
    let moving = start_move(store, plan, Term(0));
    let checkpoints = moving.checkpoints().await?;
    Ok(checkpoints.iter().map(|checkpoint| checkpoint.rows).sum())
}

async fn mean_row_bytes(
    transaction: &Transaction,
    table: &'static Table,
    range: SlotRange,
) -> Result<u64, StoreError> {
    let widths = table.columns.iter().map(|column| column.kind.fixed_bytes());
    let fixed: u64 = widths.sum();
    let Some(length) = encrypted_length(table) else {
        return Ok(fixed);
    };
    let text = format!(
        "SELECT {} FROM (SELECT {length} AS bytes FROM {} \
         WHERE slot >= ? AND slot < ? ORDER BY slot LIMIT {MAX_PIECE_ROWS}) sampled",
        transaction.as_integer("COALESCE(AVG(bytes), 0)"),
        table.name
    );
    Ok(fixed + transaction.number(table, &text, range.values()).await?)
}

async fn estimate(
    transaction: &Transaction,
    table: &'static Table,
    range: SlotRange,
) -> Result<u64, StoreError> {
    let text = format!(
        "SELECT COUNT(*), {} FROM \
         (SELECT slot FROM {} WHERE slot >= ? AND slot < ? ORDER BY slot LIMIT {COUNTED_MAX}) counted",
        transaction.as_integer("COALESCE(MAX(slot), 0)"),
        table.name
    );
    let row = transaction.first(table.select(), &text, range.values()).await?;
    let (counted, last_slot): (u64, u64) = row.unwrap_or_default();
    if counted == COUNTED_MAX && transaction.engine() == Engine::Postgres {
        return Ok(sample::rows(transaction, table, range).await?.max(counted));
    }
    Ok(extrapolate(counted, last_slot, range))
}

/// Scales a count that stopped at `last_slot` to the whole range.
fn extrapolate(counted: u64, last_slot: u64, range: SlotRange) -> u64 {
    if counted < COUNTED_MAX {
        return counted;
    }
    let from = u64::from(range.from.0);
    counted * u64::from(range.until.0).saturating_sub(from) / (last_slot.saturating_sub(from) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_truncated_count_is_extrapolated() {
        let range = SlotRange {
            from: Slot(1_000),
            until: Slot(2_000),
        };
        assert_eq!(extrapolate(0, 0, range), 0);
        assert_eq!(extrapolate(50, 1_099, range), 50);
        assert_eq!(extrapolate(COUNTED_MAX, 1_099, range), 10 * COUNTED_MAX);
        assert_eq!(extrapolate(COUNTED_MAX, 1_999, range), COUNTED_MAX);
    }
}
