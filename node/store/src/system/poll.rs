//! Polls a queue from a remembered position.
//!
//! While any snapshot is open, a server keeps the deleted rows at the start of a queue, and a query from
//! there reads them all. So a poll begins at the oldest row that it last saw. The journal reports each commit
//! that adds an earlier row, and the position then goes back.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sea_orm::{QueryResult, Value};
use tim_core::journal::{Queue, Update};
use tokio::time::Instant;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::param;
use crate::sql::schema::Table;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::journal;

/// A poll begins this much earlier than it must, so that an ordinary commit does not make it query again.
const OVERLAP_MS: i64 = 2_000;
/// How often the journal is read while the queues are empty.
const JOURNAL_INTERVAL: Duration = Duration::from_secs(1);
/// The queries from a position that one poll tries, before it reads from the start.
const ATTEMPTS: usize = 3;
/// Polls from the start find the rows that the journal misses, such as those of other programs. They take
/// about a hundredth of the time, within these intervals.
const INTERVAL_FACTOR: u32 = 100;
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_mins(5);

/// Where one reader's next poll of a queue begins. A new one begins at the start.
#[derive(Debug, Default)]
pub struct PollPosition {
    state: Mutex<State>,
    /// The earliest time that the journal has reported since the last query began.
    arrived: Arc<AtomicI64>,
}

#[derive(Debug, Default)]
struct State {
    /// The served ranges, the rewind epoch and [`Poll::since`]. A change of any can bring old rows.
    scope: (Vec<Value>, u64, i64),
    /// Any earlier row is one that the journal has yet to report.
    from: Option<i64>,
    /// When the last poll from the start has ended, and how long it took.
    looked_behind: Option<(Instant, Duration)>,
}

impl State {
    fn interval(&self) -> Duration {
        let took = self.looked_behind.map_or(Duration::ZERO, |(_, took)| took);
        (took * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// Returns `None` for the start of the queue.
    fn start(&mut self, scope: (Vec<Value>, u64, i64), arrived: i64, now: Instant) -> Option<i64> {
        if self.scope != scope || arrived == i64::MIN {
            self.scope = scope;
            self.from = None;
        }
        self.from = self.from.map(|from| from.min(arrived));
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
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A query for the oldest rows of a queue.
pub(crate) struct Poll {
    pub(crate) table: &'static Table,
    /// The queue's number in that table.
    pub(crate) queue: i64,
    pub(crate) columns: &'static str,
    pub(crate) condition: &'static str,
    pub(crate) values: Vec<Value>,
    /// The column of the time, and the one that orders rows of the same time.
    pub(crate) order: [&'static str; 2],
    pub(crate) units_per_ms: i64,
    /// The earliest time of interest, and the present one.
    pub(crate) since: i64,
    pub(crate) now: i64,
    pub(crate) limit: usize,
}

/// Returns the oldest rows in the served ranges, and advances the position. `decode` finds the time after the
/// other columns.
///
/// The result is that of a query from the start, except that it can be empty for [`JOURNAL_INTERVAL`] after a
/// late commit.
pub(crate) async fn next_rows<T: Send + 'static>(
    database: &Database,
    poll: &Poll,
    position: Option<&PollPosition>,
    decode: &(impl Fn(&QueryResult) -> Result<T, StoreError> + Sync),
) -> Result<Vec<T>, StoreError> {
    if let Some(position) = position {
        read_arrivals(database, poll, position, JOURNAL_INTERVAL).await;
        for _ in 0..ATTEMPTS {
            let (from, rows) = query_queue(database, poll, position, decode).await?;
            if from == i64::MIN || rows.is_empty() {
                return Ok(rows);
            }
            // The journal now has every commit that the query could have seen.
            read_arrivals(database, poll, position, Duration::ZERO).await;
            if position.arrived.load(Ordering::SeqCst) >= from {
                return Ok(rows);
            }
        }
    }
    let start = PollPosition::default();
    Ok(query_queue(database, poll, &start, decode).await?.1)
}

/// Reads the journal, unless a read has begun less than `age_max` before this call.
#[tim_macros::boxed]
async fn read_arrivals(database: &Database, poll: &Poll, position: &PollPosition, age_max: Duration) {
    let called = Instant::now();
    let queue = Queue {
        table: poll.table.code,
        number: poll.queue,
    };
    let mut arrivals = database.inner.arrivals.lock().await;
    arrivals.subscribe(queue, &position.arrived);
    if arrivals.read_at.is_none_or(|at| at + age_max <= called) {
        let began = Instant::now();
        let update = journal::read(database, &mut arrivals.journal).await;
        // The query reports an outage.
        arrivals.publish(&update.unwrap_or(Update::Reset));
        arrivals.read_at = Some(began);
    }
}

async fn query_queue<T: Send + 'static>(
    database: &Database,
    poll: &Poll,
    position: &PollPosition,
    decode: &(impl Fn(&QueryResult) -> Result<T, StoreError> + Sync),
) -> Result<(i64, Vec<T>), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let (from, rows) = query_queue_in(transaction, poll, position).await?;
            let rows: Result<Vec<T>, StoreError> = rows.iter().map(decode).collect();
            Ok((from, rows?))
        })
        .await
}

/// Returns the time at which it began to read, and the rows.
#[tim_macros::boxed]
async fn query_queue_in(
    transaction: &Transaction,
    poll: &Poll,
    position: &PollPosition,
) -> Result<(i64, Vec<QueryResult>), StoreError> {
    let Poll {
        table,
        columns,
        condition,
        order: [time, tie],
        limit,
        ..
    } = *poll;
    transaction.order_by_index().await?;
    // Filtered before the limit, or the old rows of a moving range would hide all others.
    let mut ranges = Vec::new();
    let served = transaction.and_served(&mut ranges).await?;
    let began = Instant::now();
    let scope = (ranges.clone(), transaction.rewind_epoch(), poll.since);
    let arrived = position.arrived.swap(i64::MAX, Ordering::SeqCst);
    let start = position.state().start(scope, arrived, began);
    let from = start.map_or(i64::MIN, |start| {
        start.saturating_sub(OVERLAP_MS * poll.units_per_ms)
    });
    let mut values = poll.values.clone();
    values.push(param(poll.since.max(from)));
    values.append(&mut ranges);
    let text = format!(
        "SELECT {columns}, {time} FROM {} WHERE {condition} AND {time} >= ?{served} \
         ORDER BY {time}, {tie} LIMIT {limit}",
        table.name
    );
    let rows = transaction.rows(table.select(), &text, values).await;
    let mut state = position.state();
    // Also after a timeout, so that the polls from the position continue.
    if start.is_none() {
        state.looked_behind = Some((Instant::now(), began.elapsed()));
    }
    let rows = rows?;
    let oldest = rows
        .first()
        .map(|row| row.try_get_by_index::<i64>(columns.split(',').count()));
    let oldest = oldest
        .transpose()
        .map_err(|error| transaction.database.error(error))?;
    state.from = Some(poll.now.min(oldest.unwrap_or(i64::MAX)));
    Ok((from, rows))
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
            let mut start = |epoch, seconds| {
                state.start(
                    (Vec::new(), epoch, 0),
                    i64::MAX,
                    at + Duration::from_secs(seconds),
                )
            };
            assert_eq!(
                [start(0, seconds - 1), start(0, seconds), start(1, 0)],
                [Some(7), None, None]
            );
        }
    }
}
