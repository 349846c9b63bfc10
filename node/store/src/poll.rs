//! Polls a queue from a remembered position.
//!
//! While any snapshot is open, a server keeps the deleted rows at the start of a queue, and a query from there reads them all. So a poll
//! begins shortly before the oldest row that it last saw, and only rarely *looks behind* that for rows that were committed late.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sea_orm::{QueryResult, Value};
use tokio::time::Instant;

use crate::error::StoreError;
use crate::schema::Table;
use crate::transaction::Transaction;

/// Covers the duration of a commit, and the difference between the nodes' clocks.
const OVERLAP_MS: i64 = 10_000;
/// Looking behind takes about a hundredth of the time, within these intervals.
const INTERVAL_FACTOR: u32 = 100;
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_mins(5);

/// Where one reader's next poll of a queue begins. A new one begins at the start.
#[derive(Debug, Default)]
pub struct PollPosition(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The served ranges and the rewind epoch. A change of either can bring old rows.
    scope: (Vec<Value>, u64),
    from: Option<i64>,
    /// When the last poll from the start has ended, and how long it took.
    looked_behind: Option<(Instant, Duration)>,
}

impl State {
    fn interval(&self) -> Duration {
        let took = self.looked_behind.map_or(Duration::ZERO, |(_, took)| took);
        (took * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// Returns `None` to look behind.
    fn start(&mut self, scope: (Vec<Value>, u64), now: Instant) -> Option<i64> {
        if self.scope != scope {
            *self = Self {
                scope,
                ..Self::default()
            };
        }
        let (at, _) = self.looked_behind?;
        self.from.filter(|_| now < at + self.interval())
    }
}

impl PollPosition {
    /// Returns how often the queue can be read from its start at little cost.
    #[must_use]
    pub fn interval(&self) -> Duration {
        self.state().interval()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A query for the oldest rows of a queue.
pub(crate) struct Poll<'a> {
    pub(crate) table: &'static Table,
    pub(crate) columns: &'a str,
    pub(crate) condition: &'a str,
    pub(crate) values: Vec<Value>,
    /// The column of the time, and the one that orders rows of the same time.
    pub(crate) order: [&'a str; 2],
    pub(crate) units_per_ms: i64,
    /// The earliest time of interest, and the present one.
    pub(crate) since: i64,
    pub(crate) now: i64,
    pub(crate) limit: usize,
}

impl Transaction {
    /// Returns the oldest rows in the served ranges from a position on, and advances it. The time follows their other columns.
    pub(crate) async fn poll(
        &self,
        poll: Poll<'_>,
        position: &PollPosition,
    ) -> Result<Vec<QueryResult>, StoreError> {
        let Poll {
            table,
            columns,
            condition,
            mut values,
            order: [time, tie],
            limit,
            ..
        } = poll;
        // Filtered before the limit, or the old rows of a moving range would hide all others.
        let mut ranges = Vec::new();
        let served = self.and_served(&mut ranges).await?;
        let began = Instant::now();
        let from = position
            .state()
            .start((ranges.clone(), self.rewind_epoch()), began);
        values.push(poll.since.max(from.unwrap_or(i64::MIN)).into());
        values.append(&mut ranges);
        let text = format!(
            "SELECT {columns}, {time} FROM {} WHERE {condition} AND {time} >= ?{served} \
             ORDER BY {time}, {tie} LIMIT {limit}",
            table.name
        );
        let rows = self.rows(table.select(), &text, values).await;
        let mut state = position.state();
        // Also after a timeout, so that the polls from the position continue.
        if from.is_none() {
            state.looked_behind = Some((Instant::now(), began.elapsed()));
        }
        let rows = rows?;
        let oldest = rows
            .first()
            .map(|row| row.try_get_by_index::<i64>(columns.split(',').count()));
        let oldest = oldest.transpose().map_err(|error| self.database.error(error))?;
        // An empty queue keeps its position, because its writer may be working through a backlog.
        if oldest.is_some() || state.from.is_none() {
            let oldest = poll.now.min(oldest.unwrap_or(i64::MAX));
            state.from = Some(oldest.saturating_sub(OVERLAP_MS * poll.units_per_ms));
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poll_looks_behind_less_often_the_longer_that_takes() {
        let at = Instant::now();
        for (took_ms, seconds) in [(1, 5), (500, 50), (5_000, 300)] {
            let looked_behind = Some((at, Duration::from_millis(took_ms)));
            let mut state = State {
                from: Some(7),
                looked_behind,
                ..State::default()
            };
            let mut start =
                |epoch, seconds| state.start((Vec::new(), epoch), at + Duration::from_secs(seconds));
            assert_eq!(
                [start(0, seconds - 1), start(0, seconds), start(1, 0)],
                [Some(7), None, None]
            );
        }
    }
}
