//! Estimates how data and writes are spread over the slots. The work is bounded, whatever the size of the
//! tables.

mod keys;
mod pages;

use std::collections::BTreeMap;

use tim_core::id::{DatabaseName, RoomId, Slot};
use tim_core::map::PartitionMap;
use tim_core::placement::SLOT_COUNT;

use crate::sql::decode::FromColumns;
use crate::sql::dsn::Engine;
use crate::sql::entity::{MOVING, ROOM};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::rows::{SlotRange, encrypted_length};
use crate::sql::schema::{Column, Table};
use crate::sql::store::{Database, Store};
use crate::tables::room;

pub(crate) use pages::rows;

const BUCKET_SLOTS: u32 = 256;
/// A row's header and padding.
const ROW_OVERHEAD: u64 = 32;
/// The same for an index entry.
const ENTRY_OVERHEAD: u64 = 16;
/// The typical key of a secondary index.
const SECONDARY_KEY: u64 = 32;

/// The times, in Unix nanoseconds, by which messages are classified.
#[derive(Debug, Clone, Copy)]
pub struct Periods {
    pub recent_from_ns: i64,
    pub expiring_until_ns: i64,
}

/// Estimates for 256 adjacent slots.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Bucket {
    pub rows: f64,
    /// Live rows with their index entries. The formula is the same for all engines, so a move does not change
    /// it.
    pub bytes: f64,
    /// The part of `bytes` in recent messages.
    pub recent_bytes: f64,
    /// The part of `bytes` in messages that expire soon.
    pub expiring_bytes: f64,
}

/// Estimates for all slots.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    /// In slot order.
    pub buckets: Vec<Bucket>,
    /// The time of the oldest sampled message, or `i64::MAX`.
    pub oldest_ns: i64,
    /// The room that has at least half of the largest bucket's entries.
    pub largest_room: Option<RoomId>,
}

impl Sample {
    /// Returns the bytes of each database of `map`. A bucket counts where its first slot is.
    pub fn bytes_by_database(&self, map: &PartitionMap) -> BTreeMap<DatabaseName, f64> {
        let mut sizes = BTreeMap::<DatabaseName, f64>::new();
        for (index, bucket) in (0_u32..).zip(&self.buckets) {
            let database = &map.range_of(Slot(index * BUCKET_SLOTS)).database;
            *sizes.entry(database.clone()).or_default() += bucket.bytes;
        }
        sizes
    }

    fn bucket(&mut self, slot: Slot) -> &mut Bucket {
        &mut self.buckets[(slot.0.min(SLOT_COUNT - 1) / BUCKET_SLOTS) as usize]
    }
}

/// One database, and the slots that it serves. It may have further rows from a repartition.
struct Source {
    database: Database,
    ranges: Vec<SlotRange>,
    periods: Periods,
}

/// Samples the databases of `map`, one statement at a time.
#[tim_macros::boxed]
pub async fn take(store: &Store, map: &PartitionMap, periods: Periods) -> Result<Sample, StoreError> {
    let mut sample = Sample {
        buckets: vec![Bucket::default(); (SLOT_COUNT / BUCKET_SLOTS) as usize],
        oldest_ns: i64::MAX,
        largest_room: None,
    };
    for (name, ranges) in ranges_by_database(map) {
        let database = store.database(&name)?;
        let source = Source {
            database,
            ranges,
            periods,
        };
        for table in MOVING {
            match source.database.engine() {
                Engine::Postgres => source.sample_pages(table, &mut sample).await?,
                Engine::MySql | Engine::Sqlite => source.sample_keys(table, &mut sample).await?,
            }
        }
    }
    let largest = largest_bucket(&sample.buckets);
    let database = store.database(&map.range_of(largest.from).database)?;
    sample.largest_room = dominant_room(&database, largest).await?;
    Ok(sample)
}

async fn dominant_room(database: &Database, range: SlotRange) -> Result<Option<RoomId>, StoreError> {
    const TEXT: &str = "SELECT r.conversation, r.sealed FROM tim_room r \
        JOIN tim_conversation c ON c.slot = r.slot AND c.conversation = r.conversation \
        WHERE r.slot >= ? AND r.slot < ? \
        AND 2 * c.head >= (SELECT SUM(head) FROM tim_conversation WHERE slot >= ? AND slot < ?) LIMIT 1";
    let values = [range.values(), range.values()].concat();
    let mut rooms: Vec<(RowKey, Vec<u8>)> = sampled(database, &ROOM, TEXT, &values).await?;
    // A damaged row costs only the name.
    Ok(rooms
        .pop()
        .and_then(|(key, sealed)| Some(room::decode(database, &key, sealed).ok()?.id)))
}

async fn sampled<T: FromColumns + Send>(
    database: &Database,
    table: &'static Table,
    text: &str,
    values: &[sea_orm::Value],
) -> Result<Vec<T>, StoreError> {
    database
        .read_once(async |transaction| {
            transaction
                .query::<T>(table.select(), text, values.to_vec())
                .await
        })
        .await
}

fn ranges_by_database(map: &PartitionMap) -> BTreeMap<DatabaseName, Vec<SlotRange>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for range in map.ranges() {
        let from = range.from;
        let until = map.end_of(range.from);
        all.entry(range.database.clone())
            .or_default()
            .push(SlotRange { from, until });
    }
    all
}

fn largest_bucket(buckets: &[Bucket]) -> SlotRange {
    let largest = (0..)
        .zip(buckets)
        .max_by(|left, right| left.1.bytes.total_cmp(&right.1.bytes));
    let from = largest.map_or(0, |(index, _): (u32, _)| index * BUCKET_SLOTS);
    SlotRange {
        from: Slot(from),
        until: Slot(from + BUCKET_SLOTS),
    }
}

/// Returns the SQL for the size of a row with its index entries.
fn row_bytes(table: &Table) -> String {
    let fixed = fixed_row_bytes(table);
    encrypted_length(table).map_or_else(|| fixed.to_string(), |length| format!("{fixed} + {length}"))
}

/// Returns that size without the encrypted columns. Index pages are about two thirds full.
pub(crate) fn fixed_row_bytes(table: &Table) -> u64 {
    let width = |columns: &[Column]| {
        columns
            .iter()
            .map(|column| column.kind.fixed_bytes())
            .sum::<u64>()
    };
    let secondary = if table.unique.is_empty() {
        0
    } else {
        SECONDARY_KEY + ENTRY_OVERHEAD
    };
    ROW_OVERHEAD + width(table.columns) + (width(table.key()) + ENTRY_OVERHEAD + secondary) * 3 / 2
}
