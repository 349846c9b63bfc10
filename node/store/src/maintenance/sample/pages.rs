//! Samples PostgreSQL's tables at evenly spaced pages, so that unchanged data gives unchanged estimates.

use sea_orm::Value;
use tim_core::id::Slot;

use super::{BUCKET_SLOTS, Sample, Source, row_bytes, sampled};
use crate::sql::entity::{MESSAGE, MESSAGE_BLOCK};
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::rows::SlotRange;
use crate::sql::schema::Table;
use crate::sql::transaction::Transaction;

/// The most pages that one statement reads, and the usual size of a small table's sample.
const ROUND_PAGES: u64 = 1_024;
/// The distance between the sampled pages of a larger table, until they would exceed [`SAMPLED_PAGES_MAX`].
const USUAL_STRIDE: u64 = 9;
const SAMPLED_PAGES_MAX: u64 = 32_768;
/// Includes the partitions that an administrator has made.
const PAGES: &str = "SELECT (GREATEST(pg_relation_size(t), (SELECT SUM(pg_relation_size(relid)) FROM pg_partition_tree(t))) \
    / current_setting('block_size')::int)::bigint FROM (SELECT ?::text::regclass AS t) named";
const ON_PAGE: &str = "ctid >= ('(' || page || ',0)')::tid AND ctid < ('(' || page + 1 || ',0)')::tid";

impl Source {
    pub(super) async fn sample_pages(
        &self,
        table: &'static Table,
        sample: &mut Sample,
    ) -> Result<(), StoreError> {
        let pages: Vec<u64> = sampled(&self.database, table, PAGES, &[table.name.into()]).await?;
        let pages = pages.first().copied().unwrap_or(0);
        let stride = stride(pages);
        let rounds = pages.div_ceil(stride * ROUND_PAGES);
        let factor = stride as f64;
        let time = if [MESSAGE.code, MESSAGE_BLOCK.code].contains(&table.code) {
            "timestamp_ns"
        } else {
            "NULL::bigint"
        };
        // `OFFSET 0` keeps the subquery, so that each page gets a scan of its own.
        let text = format!(
            "SELECT MIN(slot), COUNT(*), SUM(bytes), COALESCE(SUM(bytes) FILTER (WHERE made >= ?), 0), \
             COALESCE(SUM(bytes) FILTER (WHERE made < ?), 0), MIN(made) \
             FROM generate_series(?::bigint, ?::bigint, ?::bigint) page, \
             LATERAL (SELECT slot, {} AS bytes, {time} AS made FROM {} \
             WHERE {ON_PAGE} OFFSET 0) sampled \
             GROUP BY slot / {BUCKET_SLOTS}",
            row_bytes(table),
            table.name
        );
        // The rounds interleave, because each partition of a table numbers its pages from 0.
        for round in 0..rounds {
            let values: [Value; 5] = [
                self.periods.recent_from_ns.into(),
                self.periods.expiring_until_ns.into(),
                ((stride / 2 + round * stride) as i64).into(),
                (pages as i64 - 1).into(),
                ((rounds * stride) as i64).into(),
            ];
            let groups: Vec<(Slot, u64, u64, u64, u64, Option<i64>)> =
                sampled(&self.database, table, &text, &values).await?;
            for (slot, rows, bytes, recent, expiring, oldest_ns) in groups {
                if self
                    .ranges
                    .iter()
                    .any(|range| (range.from.0..range.until.0).contains(&slot.0))
                {
                    sample.oldest_ns = sample.oldest_ns.min(oldest_ns.unwrap_or(i64::MAX));
                    let bucket = sample.bucket(slot);
                    bucket.rows += factor * rows as f64;
                    bucket.bytes += factor * bytes as f64;
                    bucket.recent_bytes += factor * recent as f64;
                    bucket.expiring_bytes += factor * expiring as f64;
                }
            }
        }
        Ok(())
    }
}

/// Estimates a table's rows in a range from one round of pages.
pub(crate) async fn rows(
    transaction: &Transaction,
    table: &'static Table,
    range: SlotRange,
) -> Result<u64, StoreError> {
    let pages = transaction.number(table, PAGES, params![table.name]).await?;
    let stride = (pages / ROUND_PAGES) | 1;
    let text = format!(
        "SELECT COUNT(*) FROM generate_series(?::bigint, ?::bigint, ?::bigint) page, \
         LATERAL (SELECT slot FROM {} WHERE {ON_PAGE} OFFSET 0) sampled WHERE slot >= ? AND slot < ?",
        table.name
    );
    let mut values = Vec::from([stride / 2, pages, stride].map(|page| Value::from(page.cast_signed())));
    values.extend(range.values());
    Ok(stride * transaction.number(table, &text, values).await?)
}

/// Returns the distance between sampled pages. It is odd, so that it does not follow a pattern of concurrent
/// writers.
fn stride(pages: u64) -> u64 {
    let usual = (pages / ROUND_PAGES).min(USUAL_STRIDE);
    usual.max(pages.div_ceil(SAMPLED_PAGES_MAX)) | 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_table_of_16_mib_is_read_whole_and_the_sample_is_bounded() {
        assert_eq!([0, 2_047].map(stride), [1, 1]);
        for pages in (11..32).flat_map(|power| [1_u64 << power, 3 << (power - 1)]) {
            let limit = (pages / 3).min(SAMPLED_PAGES_MAX);
            assert!((600..=limit).contains(&(pages / stride(pages))), "{pages}");
        }
    }
}
