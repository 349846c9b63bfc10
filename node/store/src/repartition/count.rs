//! Row counts for the progress of a repartition.

use tim_core::id::Term;
use tim_core::repartition::Plan;

use super::rows::SlotRange;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::read;
use crate::schema::{MOVING, Table};
use crate::store::Store;
use crate::transaction::{Transaction, summary};

/// Most rows counted per table. A larger table is extrapolated from the slots that these rows span.
const COUNTED_MAX: u64 = 100_000;

impl Store {
    /// Estimates the rows that a plan moves. Exact unless a table has more than 100,000 rows in the range.
    ///
    /// # Errors
    /// Any of the source.
    pub async fn estimate_rows(&self, plan: &Plan) -> Result<u64, StoreError> {
        let moving = self.start_move(plan, Term(0))?;
        let range = moving.range();
        let mut total = 0;
        for table in MOVING {
            total += moving
                .source
                .transact(Access::Read, &move |transaction| {
                    Box::pin(async move {
                        let rows = transaction.estimate(table, range).await?;
                        Ok((transaction, rows))
                    })
                })
                .await?;
        }
        Ok(total)
    }

    /// Returns the rows copied so far by all coordinators, according to the target's checkpoints.
    ///
    /// # Errors
    /// Any of the target.
    pub async fn copied_rows(&self, plan: &Plan) -> Result<u64, StoreError> {
        let moving = self.start_move(plan, Term(0))?;
        let checkpoints = moving.checkpoints().await?;
        Ok(checkpoints.iter().map(|(_, checkpoint)| checkpoint.rows).sum())
    }
}

impl Transaction {
    async fn estimate(&self, table: &'static Table, range: SlotRange) -> Result<u64, StoreError> {
        let integer = match self.engine() {
            Engine::MySql => "SIGNED",
            Engine::Postgres | Engine::Sqlite => "BIGINT",
        };
        let text = format!(
            "SELECT COUNT(*), CAST(COALESCE(MAX(slot), 0) AS {integer}) FROM \
             (SELECT slot FROM {} WHERE slot >= ? AND slot < ? ORDER BY slot LIMIT {COUNTED_MAX}) counted",
            table.name
        );
        let rows = self
            .rows(summary("SELECT", table.name), &text, range.values())
            .await?;
        let Some(row) = rows.first() else {
            return Ok(0);
        };
        let number = |column| read::number(row, column).map_err(|error| self.database.error(error));
        Ok(extrapolate(number(0)?, number(1)?, range))
    }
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
    use tim_core::id::Slot;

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
