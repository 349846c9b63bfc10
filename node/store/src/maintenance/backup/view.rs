//! One database's part of a snapshot, divided into *chunks* that a backup compares and copies separately.
//!
//! Each row has a *stamp*, and equal stamps mean equal rows. On PostgreSQL, a chunk is a range of
//! [pages](super::pages). Otherwise it is a range of keys, and the stamp is a hash of the row.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::pages::{Address, Pages};
use super::snapshot::allow_idling;
use super::{Batch, fits, row_hash};
use crate::sql::connection::Isolation;
use crate::sql::entity::{ATTACHMENT, MOVING};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::rows::{Behind, MAX_PIECE_BYTES, SlotRange};
use crate::sql::schema::Table;
use crate::sql::statement::{Cell, Row};
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::table_checks;

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// The most rows in a batch.
const BATCH_ROWS: usize = 2_048;
/// The first byte of a position. A slot and a row key follow.
const BY_KEY: u8 = 0;
/// A page number and the database's name follow.
const BY_PAGE: u8 = 1;
/// The page and line of the previous chunk's last row follow, and the database's name.
const BY_LINE: u8 = 2;

/// Identifies a chunk by its table's code and the position at which it begins. Chunks of attachments sort by
/// slot.
pub type ChunkId = (i16, Vec<u8>);

/// The rows of a chunk.
pub struct Listing {
    /// One stamp per row.
    pub stamps: Vec<u64>,
    /// The position of a following chunk, which [`View::chunks`] has not returned.
    pub next: Option<Vec<u8>>,
    table: &'static Table,
    content: Content,
}

enum Content {
    Rows(Vec<Row>),
    Pages(Pages),
}

/// The rows that were read beyond the end of a chunk.
#[derive(Default)]
struct ReadAhead {
    chunk: ChunkId,
    rows: VecDeque<Row>,
    is_last: bool,
}

/// A snapshot transaction on a connection of its own. It must not be idle for ten minutes, and is unusable
/// after an error.
pub struct View {
    pub(super) transaction: Transaction,
    pub(super) ranges: Vec<SlotRange>,
    /// See [`super::Witness`].
    pub(super) salt: u64,
    /// Whether a table has several chunks of pages.
    is_large: bool,
    /// The tables without a primary key.
    pub(super) keyless: Vec<&'static Table>,
    ahead: ReadAhead,
    kept_alive: Instant,
}

fn position(kind: u8, number: u32, rest: &[u8]) -> Vec<u8> {
    [&[kind][..], &number.to_be_bytes(), rest].concat()
}

/// What the position of a chunk shows of its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin<'a> {
    /// They are in key order, and begin in this slot or a later one.
    Slot(u32),
    /// They have any slots of the database with this name.
    Database(&'a str),
}

/// Returns `None` for a position that this version does not write.
#[must_use]
pub fn origin(position: &[u8]) -> Option<Origin<'_>> {
    match position.split_first_chunk::<5>()? {
        (&[BY_KEY, slot @ ..], _) => Some(Origin::Slot(u32::from_be_bytes(slot))),
        (&[BY_PAGE, ..], name) => std::str::from_utf8(name).ok().map(Origin::Database),
        (&[BY_LINE, ..], [_, _, name @ ..]) => std::str::from_utf8(name).ok().map(Origin::Database),
        _ => None,
    }
}

/// Returns the address after which a chunk of pages begins. No row has the line 0.
fn address_of(position: &[u8]) -> Option<Address> {
    match *position {
        [BY_PAGE, a, b, c, d, ..] => Some((u32::from_be_bytes([a, b, c, d]), 0)),
        [BY_LINE, a, b, c, d, e, f, ..] => {
            Some((u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f])))
        }
        _ => None,
    }
}

fn memory_of(row: &[Cell]) -> u64 {
    let bytes: usize = row.iter().map(|cell| cell.as_bytes().len()).sum();
    (bytes + size_of_val(row)) as u64
}

impl View {
    pub(super) fn new(transaction: Transaction, ranges: Vec<SlotRange>, salt: u64) -> Self {
        Self {
            transaction,
            ranges,
            salt,
            is_large: false,
            keyless: Vec::new(),
            ahead: ReadAhead::default(),
            kept_alive: Instant::now(),
        }
    }

    /// Returns the handle that holds the view's connection.
    #[must_use]
    pub fn database(&self) -> &Database {
        &self.transaction.database
    }

    /// Returns chunks of about `chunk_bytes`. Together with their [`Listing::next`], they hold every served
    /// row once.
    #[tim_macros::boxed]
    pub async fn chunks(&mut self, chunk_bytes: u64) -> Result<Vec<ChunkId>, StoreError> {
        self.keyless = self.find_tables_without_key().await?;
        let heaps = self.heap_sizes().await?;
        let step = Pages::per_chunk(chunk_bytes);
        let mut chunks = Vec::new();
        for table in MOVING {
            if let Some(&pages) = heaps.get(table.name).filter(|_| table.code != ATTACHMENT.code) {
                self.is_large |= pages > step;
                let name = self.database().name().as_str().as_bytes();
                for first in (0..pages).step_by(step as usize) {
                    chunks.push((table.code, position(BY_PAGE, first, name)));
                }
            } else {
                for range in &self.ranges {
                    chunks.push((table.code, position(BY_KEY, range.from.0, &[])));
                }
            }
        }
        Ok(chunks)
    }

    /// Opens the same snapshot on another connection, if the [chunks](Self::chunks) are worth it and the
    /// server allows it.
    #[tim_macros::boxed]
    pub async fn fork(&self) -> Result<Option<Self>, StoreError> {
        if !self.is_large {
            return Ok(None);
        }
        let export = "SELECT pg_export_snapshot()";
        let name: Option<String> = self
            .transaction
            .first(summary("SELECT", ""), export, Vec::new())
            .await?;
        let import = format!("SET TRANSACTION SNAPSHOT '{}'", name.unwrap_or_default());
        let database = self.database().with_own_connections();
        let opened = async {
            let transaction = database.begin_isolated(Access::Read, Isolation::Snapshot).await?;
            transaction.run_plain(summary("SET", ""), &import).await?;
            allow_idling(&transaction).await?;
            table_checks::pin(&transaction, &table_checks::backed_up()).await?;
            let mut view = Self::new(transaction, self.ranges.clone(), self.salt);
            view.keyless.clone_from(&self.keyless);
            view.enable_page_scans().await?;
            Ok::<_, StoreError>(view)
        };
        let opened = opened.await;
        if let Err(error) = &opened {
            tracing::debug!(%error, "the backup gets no further connection");
            database.close().await;
        }
        Ok(opened.ok())
    }

    /// Returns the number and the wrapping sum of a chunk's stamps, if that is cheaper than
    /// [listing](Self::list) them. `next` is the [`Listing::next`] with which the chunk was stored.
    #[tim_macros::boxed]
    pub async fn sum(
        &self,
        chunk: &ChunkId,
        next: Option<&[u8]>,
        chunk_bytes: u64,
    ) -> Result<Option<(u64, u64)>, StoreError> {
        let (Some(table), Some(after)) = (Table::of_code(chunk.0), address_of(&chunk.1)) else {
            return Ok(None);
        };
        let last = next
            .and_then(address_of)
            .unwrap_or(Pages::end_of_range(after, chunk_bytes));
        self.sum_pages(table, after, last).await
    }

    /// Lists the rows of a chunk.
    #[tim_macros::boxed]
    pub async fn list(&mut self, chunk: &ChunkId, chunk_bytes: u64) -> Result<Listing, StoreError> {
        let (Some(table), Some((&[_, a, b, c, d], key))) =
            (Table::of_code(chunk.0), chunk.1.split_first_chunk::<5>())
        else {
            return Err(self.refused("the position of a chunk is malformed"));
        };
        let number = u32::from_be_bytes([a, b, c, d]);
        if let Some(after) = address_of(&chunk.1) {
            let (pages, stamps) = self.list_pages(table, after, chunk_bytes).await?;
            let name = self.database().name().as_str().as_bytes();
            let next =
                |(page, line): Address| position(BY_LINE, page, &[&line.to_be_bytes()[..], name].concat());
            return Ok(Listing {
                stamps,
                next: pages.cut.map(next),
                table,
                content: Content::Pages(pages),
            });
        }
        if self.ahead.chunk != *chunk {
            self.ahead = ReadAhead::default();
        }
        let (rows, next) = self.read_by_key(table, number, key, chunk_bytes).await?;
        self.ahead.chunk = (table.code, next.clone().unwrap_or_default());
        Ok(Listing {
            stamps: rows.iter().map(|row| row_hash(row)).collect(),
            next,
            table,
            content: Content::Rows(rows),
        })
    }

    /// Reads up to the next row that ends a chunk. That depends on the row alone, so a change moves no other
    /// boundary.
    async fn read_by_key(
        &mut self,
        table: &'static Table,
        slot: u32,
        key: &[u8],
        chunk_bytes: u64,
    ) -> Result<(Vec<Row>, Option<Vec<u8>>), StoreError> {
        let mut rows: Vec<Row> = Vec::new();
        let range = self
            .ranges
            .iter()
            .find(|range| (range.from.0..range.until.0).contains(&slot));
        let Some(&range) = range else {
            return Ok((rows, None));
        };
        let mut bytes = 0;
        loop {
            if self.ahead.rows.is_empty() && !self.ahead.is_last {
                let last = rows.last().map(|row| table.key_of(row).to_vec());
                let behind = Behind(last.or_else(|| table.parse_key(slot.into(), key)));
                let piece = self.read_newest(table, range, &behind).await?;
                self.ahead.rows = piece.rows.into();
                self.ahead.is_last = piece.last;
            }
            let Some(row) = self.ahead.rows.pop_front() else {
                return Ok((rows, None));
            };
            let after = position(BY_KEY, row[0].as_number() as u32, &table.row_key(&row));
            let size = memory_of(&row);
            bytes += size;
            rows.push(row);
            if xxh3_64(&after) % chunk_bytes < 2 * size || bytes > 4 * chunk_bytes {
                return Ok((rows, Some(after)));
            }
        }
    }

    /// Returns the first of the `wanted` rows: at least one, and as many as fit in a batch. `wanted` holds
    /// ascending indexes of the listing's stamps. Each row can be taken once.
    #[tim_macros::boxed]
    pub async fn take(&self, listing: &mut Listing, wanted: &[usize]) -> Result<Batch, StoreError> {
        let table = listing.table;
        let wanted = &wanted[..wanted.len().min(BATCH_ROWS)];
        let rows = match &mut listing.content {
            Content::Pages(pages) => self.read_pages(table, pages, wanted).await?,
            Content::Rows(all) => take_rows(all, wanted),
        };
        // A restore would refuse the whole backup.
        if let Some(row) = rows.iter().find(|row| !fits(table, row)) {
            return Err(self
                .database()
                .corrupt_row(table, row, "a value does not fit its column"));
        }
        Ok(Batch {
            table: table.code,
            rows,
        })
    }

    pub(super) fn refused(&self, reason: &'static str) -> StoreError {
        let database = self.database().name().clone();
        StoreError::StepRefused { database, reason }
    }

    /// Keeps an unused view open. Most calls send nothing.
    #[tim_macros::boxed]
    pub async fn keep_alive(&mut self) -> Result<(), StoreError> {
        if self.kept_alive.elapsed() >= KEEPALIVE_INTERVAL {
            self.transaction
                .rows(summary("SELECT", ""), "SELECT 1", Vec::new())
                .await?;
            self.kept_alive = Instant::now();
        }
        Ok(())
    }

    /// Ends the transaction and closes its connection.
    #[tim_macros::boxed]
    pub async fn close(self) {
        let database = self.database().clone();
        self.transaction.rollback().await;
        database.close().await;
    }
}

fn take_rows(all: &mut [Row], wanted: &[usize]) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    for &index in wanted {
        bytes += memory_of(&all[index]);
        if bytes > MAX_PIECE_BYTES && !rows.is_empty() {
            break;
        }
        rows.push(std::mem::take(&mut all[index]));
    }
    rows
}
