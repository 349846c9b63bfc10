//! Samples PostgreSQL's tables by page, so that every row is equally likely to be seen.

use sea_orm::Value;
use tim_core::id::Slot;

use super::{BUCKET_SLOTS, Sample, Source, row_bytes};
use crate::entity::MESSAGE;
use crate::error::StoreError;
use crate::schema::Table;

/// A table of at most this many pages is counted exactly.
const EXACT_PAGES_MAX: u64 = 4_096;
/// The pages of one statement, and the statements per table. Together they give a standard error of 0.6 %.
const ROUND_PAGES: f64 = 1_024.0;
const ROUNDS: i32 = 32;
/// Includes the partitions that an administrator has made.
const PAGES: &str = "SELECT (GREATEST(pg_relation_size(t), (SELECT SUM(pg_relation_size(relid)) FROM pg_partition_tree(t))) \
    / current_setting('block_size')::int)::bigint FROM (SELECT ?::text::regclass AS t) named";

impl Source {
    pub(super) async fn sample_pages(
        &self,
        table: &'static Table,
        sample: &mut Sample,
    ) -> Result<(), StoreError> {
        let pages: Vec<u64> = self.database.sampled(table, PAGES, &[table.name.into()]).await?;
        let (rounds, fraction): (i32, f64) = match pages.first().copied().unwrap_or(0) {
            0 => return Ok(()),
            1..=EXACT_PAGES_MAX => (1, 1.0),
            pages => (ROUNDS, ROUND_PAGES / pages as f64),
        };
        let factor = 1.0 / (fraction * f64::from(rounds));
        let time = if table.code == MESSAGE.code {
            "timestamp_ns"
        } else {
            "NULL::bigint"
        };
        // Fixed seeds select the same pages each time, so unchanged data gives unchanged estimates.
        let text = format!(
            "SELECT MIN(slot), COUNT(*), SUM(bytes), COALESCE(SUM(bytes) FILTER (WHERE made >= ?), 0), \
             COALESCE(SUM(bytes) FILTER (WHERE made < ?), 0), MIN(made) \
             FROM (SELECT slot, {} AS bytes, {time} AS made FROM {} \
             TABLESAMPLE SYSTEM (?::text::real) REPEATABLE (?::int)) sampled GROUP BY slot / {BUCKET_SLOTS}",
            row_bytes(table),
            table.name
        );
        for seed in 0..rounds {
            let values: [Value; 4] = [
                self.periods.recent_from_ns.into(),
                self.periods.expiring_until_ns.into(),
                (100.0 * fraction).to_string().into(),
                seed.into(),
            ];
            let groups: Vec<(Slot, u64, u64, u64, u64, Option<i64>)> =
                self.database.sampled(table, &text, &values).await?;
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
