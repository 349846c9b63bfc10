//! One step's part of a table: a single reader keeps the disk sequential, and several streams process its
//! batches.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use tokio::time::Instant;

use super::Move;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::rows::{MAX_PIECE_ROWS, SlotRange};
use crate::sql::scan::{MAX_PAGES, Position, Scan};
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::system::table_checks;

// A step with one stream ends with the batch that reaches any of these.
const STEP_ROWS: u64 = 4_096;
const STEP_BYTES: u64 = 2 << 20;
const STEP_BATCHES: u64 = 16;
const STEP_TIME: Duration = Duration::from_secs(2);
/// A batch of keys that takes less has not read a page from the disk for each row.
const FAST_BATCH: Duration = Duration::from_millis(50);

/// The work that one step may do.
#[derive(Debug)]
pub(super) struct Budget {
    streams: u64,
    rows: u64,
    bytes: u64,
    batches: u64,
    started: Instant,
}

impl Budget {
    pub(super) fn new(streams: usize) -> Self {
        Self {
            streams: streams as u64,
            rows: 0,
            bytes: 0,
            batches: 0,
            started: Instant::now(),
        }
    }

    /// Beside chat there is one stream, and its batches are small.
    pub(super) fn scan(&self, table: &'static Table, range: SlotRange) -> Scan {
        let mut scan = Scan::new(table, range);
        if self.streams == 1 {
            scan.pages = MAX_PAGES / 4;
        }
        scan
    }

    pub(super) fn charge(&mut self, rows: u64, bytes: u64) {
        self.rows += rows;
        self.bytes += bytes;
        self.batches += 1;
    }

    /// Returns the size of the next batch of keys.
    fn keys(&self) -> usize {
        if self.started.elapsed() < FAST_BATCH * self.batches as u32 {
            MAX_PIECE_ROWS * self.streams as usize
        } else {
            MAX_PIECE_ROWS
        }
    }

    /// Streams wait for each other at the end of a step, so more of them get disproportionately longer steps.
    pub(super) fn is_spent(&self) -> bool {
        let scale = self.streams * self.streams;
        self.rows >= STEP_ROWS * scale
            || self.bytes >= STEP_BYTES * scale
            || self.batches >= STEP_BATCHES * scale
            || self.started.elapsed() >= STEP_TIME
    }
}

/// What a sweep reads of each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Columns {
    /// In stored order.
    All,
    /// In key order.
    Key,
}

/// The result of a sweep. Every row before `next` has been processed.
#[derive(Debug)]
pub(super) struct Swept {
    /// `None` at the end of the table.
    pub(super) next: Option<Position>,
    /// The rows that it has read, since the restart if there was one.
    pub(super) rows: u64,
    pub(super) restarted: bool,
}

type Work<'a> = dyn Fn(Vec<Row>) -> BoxFuture<'a, Result<(), StoreError>> + Sync + 'a;

struct Reader<'a> {
    database: &'a Database,
    scan: Scan,
    columns: Columns,
    budget: Budget,
    swept: Swept,
}

impl Reader<'_> {
    /// Returns the next batch that has rows.
    #[tim_macros::boxed]
    async fn next(&mut self) -> Result<Option<Vec<Row>>, StoreError> {
        let scan = self.scan;
        let columns = self.columns;
        while let Some(position) = &self.swept.next
            && (self.budget.batches == 0 || !self.budget.is_spent())
        {
            let keys = self.budget.keys();
            let read = self.database.transact(Access::Read, async |transaction| {
                table_checks::forbid_filters(transaction).await?;
                match columns {
                    Columns::All => transaction.scan(scan, position).await,
                    Columns::Key => transaction.scan_keys(scan, position, keys).await,
                }
            });
            let batch = read.await?;
            if batch.restarted {
                let database = self.database.name().as_str();
                let table = scan.table.name;
                tracing::info!(database, table, "the table was rewritten; scanning it again");
                self.swept.restarted = true;
                self.swept.rows = 0;
            }
            let rows = batch.rows.len() as u64;
            let bytes = batch
                .rows
                .iter()
                .flatten()
                .map(|cell| cell.as_bytes().len() as u64);
            self.budget.charge(rows, bytes.sum());
            self.swept.rows += rows;
            self.swept.next = batch.next;
            if rows > 0 {
                return Ok(Some(batch.rows));
            }
        }
        Ok(None)
    }
}

impl Move<'_> {
    /// Passes the range's rows from a position to `work`, until the table or the step's budget ends.
    pub(super) async fn sweep<'a>(
        &self,
        database: &Database,
        table: &'static Table,
        columns: Columns,
        from: Position,
        work: &Work<'a>,
    ) -> Result<Swept, StoreError> {
        let budget = Budget::new(self.streams);
        let mut reader = Reader {
            database,
            scan: budget.scan(table, self.range()),
            columns,
            budget,
            swept: Swept {
                next: Some(from),
                rows: 0,
                restarted: false,
            },
        };
        process(&mut reader, self.streams, work).await?;
        Ok(reader.swept)
    }
}

fn process<'s, 'a: 's>(
    reader: &'s mut Reader<'_>,
    streams: usize,
    work: &'s Work<'a>,
) -> BoxFuture<'s, Result<(), StoreError>> {
    let batches = stream::try_unfold(reader, |reader| async move {
        let rows = reader.next().await?;
        Ok::<_, StoreError>(rows.map(|rows| (rows, reader)))
    });
    Box::pin(batches.boxed().try_for_each_concurrent(streams, work))
}
