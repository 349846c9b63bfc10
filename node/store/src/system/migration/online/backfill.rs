//! Backfills: short transactions that each update a range of keys and record its end.
//!
//! They use the pool and its timeouts on purpose: chat waits for the rows that a batch has locked, or on
//! SQLite for the file.

use std::time::Duration;

use sea_orm::Value;
use tokio::time::Instant;

use super::progress::{last_key, save_key};
use super::{Event, Outcome, Pace, Runner};
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::param;
use crate::sql::schema::Table;
use crate::sql::statement::{Row, read_row};
use crate::sql::transaction::Transaction;
use crate::system::throttle::Throttle;

/// The batch size adapts so that a transaction takes about this long.
const BATCH_DURATION: Duration = Duration::from_millis(100);

/// Size of the first batch, and the smallest to which slow commits shrink it. Rows can be megabytes each.
const BATCH_ROWS_MIN: u32 = 16;

/// Longer than the backoff of a writer that waits for a SQLite file, so that it gets its turn.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Batch size and total of one runner.
pub(super) struct Batches {
    rows: u32,
    rows_max: u32,
    pub(super) updated: u64,
    throttle: Throttle,
}

impl Batches {
    pub(super) fn new(pace: Pace) -> Self {
        let rows_max = pace.batch_rows_max.max(1);
        Self {
            rows: BATCH_ROWS_MIN.min(rows_max),
            rows_max,
            updated: 0,
            throttle: Throttle::default(),
        }
    }

    /// Continues with a single row after a timeout.
    pub(super) fn reset(&mut self) {
        self.rows = 1;
    }

    /// Adapts the size to the duration of a batch.
    fn adapt(&mut self, took: Duration) {
        let rows = if took > BATCH_DURATION {
            self.rows / 2
        } else {
            self.rows.saturating_add(self.rows / 4)
        };
        self.rows = rows.max(BATCH_ROWS_MIN).min(self.rows_max);
    }
}

/// One `UPDATE`.
#[derive(Clone, Copy)]
struct Batch<'a> {
    table: &'static Table,
    set: &'a str,
    condition: &'a str,
    rows: u32,
}

impl Runner<'_> {
    /// Runs the next batch.
    #[tim_macros::boxed]
    pub(super) async fn backfill(
        &self,
        set: &str,
        condition: &str,
        batches: &mut Batches,
    ) -> Result<Outcome, StoreError> {
        let table = MOVING.into_iter().find(|table| table.name == self.step.table);
        let table = table.ok_or_else(|| StoreError::UnknownSchema {
            database: self.database.name().clone(),
            found: format!("a backfill of table {}", self.step.table),
        })?;
        let batch = Batch {
            table,
            set,
            condition,
            rows: batches.rows,
        };
        let started = Instant::now();
        let (outcome, updated) = self
            .database
            .transact(Access::Write, async |transaction| {
                self.run_batch(transaction, batch).await
            })
            .await?;
        if updated > 0 {
            batches.updated += updated;
            (self.observe)(Event::Updated(updated));
        }
        if let Some(outcome) = outcome {
            return Ok(outcome);
        }
        batches.adapt(started.elapsed());
        let pause = batches.throttle.pause(self.database, started.elapsed()).await;
        Ok(Outcome::Continue(pause.max(PAUSE_MIN)))
    }

    /// Returns the outcome unless more batches follow, and the number of updated rows.
    async fn run_batch(
        &self,
        transaction: &mut Transaction,
        batch: Batch<'_>,
    ) -> Result<(Option<Outcome>, u64), StoreError> {
        if let Some(instead) = self.claim(transaction).await? {
            return Ok((Some(instead), 0));
        }
        if transaction.is_being_repartitioned().await? {
            return Ok((Some(Outcome::Wait), 0));
        }
        // In a deadlock with chat, the batch gives up first.
        transaction.limit_raise().await?;
        let after = last_key(transaction, self.step, batch.table).await?;
        let last = end_of_batch(transaction, batch, after.as_ref()).await?;
        let (range, values) = key_range(transaction.engine(), batch.table, after.as_ref(), last.as_ref());
        // `IS TRUE` keeps the planner on the primary key even if the condition matches another index.
        let text = format!(
            "UPDATE {} SET {} WHERE {range} AND ({}) IS TRUE",
            batch.table.name, batch.set, batch.condition
        );
        let updated = transaction.run(batch.table.update(), &text, values).await?;
        save_key(transaction, self.step, batch.table, last.as_ref()).await?;
        Ok((last.is_none().then_some(Outcome::Done), updated))
    }
}

/// The key of the batch's last row, or `None` if the table ends before it.
async fn end_of_batch(
    transaction: &Transaction,
    batch: Batch<'_>,
    after: Option<&Row>,
) -> Result<Option<Row>, StoreError> {
    let table = batch.table;
    let (range, mut values) = key_range(transaction.engine(), table, after, None);
    values.push(param(i64::from(batch.rows - 1)));
    let text = format!(
        "SELECT {} FROM {} WHERE {range} ORDER BY {} LIMIT 1 OFFSET ?",
        table.column_list(),
        table.name,
        key_list(table)
    );
    let rows = transaction.rows(table.select(), &text, values).await?;
    let row = rows.first().map(|row| read_row(table, row)).transpose();
    let row = row.map_err(|error| transaction.database.error(error))?;
    Ok(row.map(|row| row[..table.key_columns].to_vec()))
}

fn key_list(table: &Table) -> String {
    let names: Vec<&str> = table.key().iter().map(|column| column.name).collect();
    names.join(", ")
}

/// The condition for keys in (`after`, `last`], and its parameters.
fn key_range(engine: Engine, table: &Table, after: Option<&Row>, last: Option<&Row>) -> (String, Vec<Value>) {
    let mut terms = Vec::new();
    let mut values = Vec::new();
    for (key, strict, operator) in [(after, ">", ">"), (last, "<", "<=")] {
        let Some(key) = key else { continue };
        let columns = table.key().iter().zip(key);
        let key: Vec<(&str, Value)> = columns
            .map(|(column, cell)| (column.name, cell.clone().into_value(column.kind)))
            .collect();
        if engine != Engine::MySql {
            terms.push(format!(
                "({}) {operator} ({})",
                key_list(table),
                vec!["?"; key.len()].join(", ")
            ));
            values.extend(key.into_iter().map(|(_, value)| value));
            continue;
        }
        // MySQL uses no index for a comparison of tuples.
        let mut term = String::new();
        let innermost = key.len() - 1;
        for (position, (name, value)) in key.into_iter().enumerate() {
            if position < innermost {
                term += &format!("({name} {strict} ? OR ({name} = ? AND ");
                values.push(value.clone());
            } else {
                term += &format!("{name} {operator} ?");
            }
            values.push(value);
        }
        terms.push(term + &"))".repeat(innermost));
    }
    if terms.is_empty() {
        terms.push("slot >= 0".to_owned());
    }
    (terms.join(" AND "), values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_size_follows_the_duration_within_its_bounds() {
        let mut batches = Batches::new(Pace::default());
        for _ in 0..100 {
            batches.adapt(Duration::from_millis(1));
        }
        assert_eq!(batches.rows, 10_000);
        let slow = Duration::from_secs(1);
        batches.adapt(slow);
        assert_eq!(batches.rows, 5_000);
        for _ in 0..100 {
            batches.adapt(slow);
        }
        assert_eq!(batches.rows, BATCH_ROWS_MIN);
    }
}
