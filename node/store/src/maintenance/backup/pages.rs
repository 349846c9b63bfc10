//! Reads PostgreSQL's tables in physical order.
//!
//! PostgreSQL never changes a row version, so its file, its address (`ctid`) and its transaction (`xmin`)
//! identify its content within one [history](super::Witness). The stamp is a hash of these. The server
//! computes it, so for an unchanged chunk it sends only a sum.
//!
//! A chunk is a fixed range of pages. Large values are stored outside the pages, so a range with such rows is
//! divided further.

use std::collections::BTreeMap;

use sea_orm::Value;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::restore::ALL_SLOTS;
use super::view::View;
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::rows::{MAX_PIECE_BYTES, encrypted_length};
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::transaction::summary;

/// Selects from `pg_class t` the tables that keep their own rows in a heap, unlike a partitioned one.
pub(super) const IS_HEAP: &str = "t.relkind = 'r' AND NOT t.relhassubclass AND t.relam = 2";
const BETWEEN: &str = "ctid BETWEEN ?::text::tid AND ?::text::tid";

/// PostgreSQL moves the values of a larger row out of its page.
const INLINE_BYTES_MAX: u64 = 2_000;

/// A row version's page and line.
pub(super) type Address = (u32, u16);
/// A row version's page (4 bytes), line (2), encrypted size (4) and stamp (8), in big-endian order.
type Version = [u8; 18];

/// The row versions of a chunk, in physical order.
pub(super) struct Pages {
    versions: Vec<Version>,
    /// The last row, if the rest of the range belongs to further chunks.
    pub(super) cut: Option<Address>,
    /// Falls while the rows are too large for a batch.
    batch_rows: usize,
}

fn address(&[a, b, c, d, e, f, ..]: &Version) -> Address {
    (u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f]))
}

fn tid((page, line): Address) -> String {
    format!("({page},{line})")
}

/// Returns the index of the row that ends a chunk before the end of its range. As for a range of keys, that
/// mostly depends on the row alone, so a change moves no other boundary.
fn last_of_chunk(versions: &[Version], chunk_bytes: u64) -> Option<usize> {
    let mut bytes = 0;
    versions.iter().position(|version| {
        let &[_, _, _, _, _, _, a, b, c, d, ..] = version;
        let size = u64::from(u32::from_be_bytes([a, b, c, d]));
        if size <= INLINE_BYTES_MAX {
            return false;
        }
        bytes += size;
        xxh3_64(&version[..6]) % chunk_bytes < 2 * size || bytes > 2 * chunk_bytes
    })
}

impl Pages {
    pub(super) fn per_chunk(chunk_bytes: u64) -> u32 {
        chunk_bytes.div_ceil(8_192) as u32
    }

    /// Returns an address between the range of this page and the next range.
    pub(super) fn end_of_range((page, _): Address, chunk_bytes: u64) -> Address {
        let step = Self::per_chunk(chunk_bytes);
        ((page - page % step).saturating_add(step), 0)
    }

    /// Returns the condition for the rows at some ascending indexes.
    fn condition(&self, wanted: &[usize]) -> (&'static str, Vec<Value>) {
        let at = |index: usize| tid(address(&self.versions[index]));
        match *wanted {
            [first, .., last] if last - first + 1 == wanted.len() => (BETWEEN, params![at(first), at(last)]),
            _ => {
                let list = Vec::from_iter(wanted.iter().map(|index| format!("\"{}\"", at(*index))));
                (
                    "ctid = ANY (?::text::tid[])",
                    params![format!("{{{}}}", list.join(","))],
                )
            }
        }
    }
}

impl View {
    pub(super) async fn enable_page_scans(&self) -> Result<(), StoreError> {
        self.transaction
            .run_plain(summary("SET", ""), "SET LOCAL enable_tidscan = on")
            .await
    }

    /// Returns the number of pages of each heap that has any. Later pages hold no row of the snapshot.
    pub(super) async fn heap_sizes(&self) -> Result<BTreeMap<String, u32>, StoreError> {
        if self.transaction.engine() != Engine::Postgres {
            return Ok(BTreeMap::new());
        }
        let names = MOVING.map(|table| table.name).join(",");
        self.enable_page_scans().await?;
        let text = format!(
            "SELECT relname::text, pg_relation_size(oid) / current_setting('block_size')::bigint \
             FROM pg_catalog.pg_class t WHERE oid = ANY ('{{{names}}}'::regclass[]) AND {IS_HEAP} AND pg_relation_size(oid) > 0"
        );
        let sizes: Vec<(String, u64)> = self
            .transaction
            .query(summary("SELECT", ""), &text, Vec::new())
            .await?;
        Ok(sizes
            .into_iter()
            .map(|(name, pages)| (name, pages as u32))
            .collect())
    }

    /// Returns the condition for the served slots, in a form that uses no index.
    fn served(&self) -> String {
        if self.ranges == [ALL_SLOTS] {
            return "true".to_owned();
        }
        let ranges = self.ranges.iter();
        let terms =
            ranges.map(|range| format!("slot + 0 >= {} AND slot + 0 < {}", range.from.0, range.until.0));
        format!("({})", Vec::from_iter(terms).join(" OR "))
    }

    /// Returns a statement that selects `aggregates` of the columns `ctid`, `size` and `stamp` of the rows
    /// after one address and up to another.
    fn over_stamps(
        &self,
        table: &Table,
        (page, line): Address,
        last: Address,
        aggregates: &str,
    ) -> (String, Vec<Value>) {
        // The difference of the ages is `xmin` - 3. A cast would go through text, which takes longer than the
        // rest of the scan.
        let text = format!(
            "SELECT {aggregates} FROM (SELECT ctid, {2} AS size, hashtidextended(ctid, \
             (((SELECT age('3'::xid)::bigint) - age(xmin)) & 4294967295) # \
             (SELECT hashoidextended(pg_relation_filenode('{0}'), ?))) AS stamp FROM {0} WHERE {BETWEEN} AND {1}) stamps",
            table.name,
            self.served(),
            encrypted_length(table).unwrap_or_else(|| "0".to_owned())
        );
        // A new column changes the rows, but not their versions.
        let seed = xxh3_64_with_seed(table.column_list().as_bytes(), self.salt);
        let mut values = params![seed.cast_signed()];
        let first = (page, line.saturating_add(1));
        values.extend([first, last].map(|bound| Value::from(tid(bound))));
        (text, values)
    }

    /// Returns the number and the wrapping sum of the stamps after one address and up to another.
    pub(super) async fn sum_pages(
        &self,
        table: &'static Table,
        after: Address,
        last: Address,
    ) -> Result<Option<(u64, u64)>, StoreError> {
        let (text, values) = self.over_stamps(table, after, last, "count(*), COALESCE(sum(stamp), 0)::text");
        let found: Option<(u64, String)> = self.transaction.first(table.select(), &text, values).await?;
        Ok(found.and_then(|(rows, sum)| Some((rows, sum.parse::<i128>().ok()? as u64))))
    }

    /// Returns the chunk that begins after an address, and its stamps.
    pub(super) async fn list_pages(
        &self,
        table: &'static Table,
        after: Address,
        chunk_bytes: u64,
    ) -> Result<(Pages, Vec<u64>), StoreError> {
        let aggregate = "COALESCE(string_agg(tidsend(ctid) || int4send(size) || int8send(stamp), ''), '')";
        let end = Pages::end_of_range(after, chunk_bytes);
        let (text, values) = self.over_stamps(table, after, end, aggregate);
        let bytes: Option<Vec<u8>> = self.transaction.first(table.select(), &text, values).await?;
        let mut versions: Vec<Version> = bytes.unwrap_or_default().as_chunks().0.to_vec();
        versions.sort_unstable();
        let last = last_of_chunk(&versions, chunk_bytes);
        versions.truncate(last.map_or(usize::MAX, |last| last + 1));
        let stamps = versions
            .iter()
            .map(|&[.., a, b, c, d, e, f, g, h]| u64::from_be_bytes([a, b, c, d, e, f, g, h]))
            .collect();
        Ok((
            Pages {
                cut: last.map(|last| address(&versions[last])),
                versions,
                batch_rows: usize::MAX,
            },
            stamps,
        ))
    }

    /// Reads the first of the wanted rows. The server returns none if they exceed a batch's bytes, and fewer
    /// are requested.
    pub(super) async fn read_pages(
        &self,
        table: &'static Table,
        pages: &mut Pages,
        wanted: &[usize],
    ) -> Result<Vec<Row>, StoreError> {
        loop {
            let count = wanted.len().min(pages.batch_rows);
            let (condition, mut values) = pages.condition(&wanted[..count]);
            let mut source = format!("FROM {} WHERE {condition} AND {}", table.name, self.served());
            if let Some(length) = encrypted_length(table).filter(|_| count > 1) {
                source = format!("{source} AND (SELECT sum({length}) {source}) <= {MAX_PIECE_BYTES}");
                values.extend_from_within(..);
            }
            let text = format!("SELECT {} {source} ORDER BY ctid", table.column_list());
            let rows = self.transaction.rows(table.select(), &text, values).await?;
            if rows.len() == count {
                pages.batch_rows = 2 * count;
                return self.database().decode_rows(table, &rows);
            }
            if count == 1 || !rows.is_empty() {
                return Err(self.refused("the rows of a snapshot have changed"));
            }
            pages.batch_rows = count.div_ceil(4);
        }
    }
}
