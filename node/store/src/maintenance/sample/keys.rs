//! Samples by key, for the engines that cannot sample pages.
//!
//! Slots are hashes, so the first rows of a stratum of slots stand for all of it. Messages cluster in few
//! conversations. They are counted from the conversations' heads, and evenly spaced ones are read for their
//! size and age. A packed one counts with its share of its block.

use sea_orm::Value;
use tim_core::id::Slot;

use super::{Sample, Source, row_bytes, sampled};
use crate::sql::decode::{FromColumns, Length};
use crate::sql::entity::{CONVERSATION, MESSAGE, MESSAGE_BLOCK};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::log::BLOCK_ENTRIES;
use crate::sql::param::{param, params};
use crate::sql::rows::SlotRange;
use crate::sql::schema::{LANE, Table};

const STRATUM_SLOTS: u32 = 16_384;
/// The most rows that are read from a stratum.
const ROWS_MAX: usize = 512;
const CONVERSATIONS_MAX: usize = 4_096;
/// The messages that are read from a database, and by one statement.
const PROBES: f64 = 8_192.0;
const PROBES_AT_ONCE: usize = 64;
/// A conversation with more than one in this many of a stratum's sampled messages stands only for itself.
const OUTLIER_ONE_IN: i64 = 10;

/// The first rows of a stratum.
struct Stratum<T> {
    from: Slot,
    /// The stratum's width over the width that the rows cover.
    factor: f64,
    rows: Vec<(Slot, T)>,
}

impl<T> Stratum<T> {
    fn new(range: SlotRange, mut rows: Vec<(Slot, T)>, limit: usize) -> Self {
        let mut factor = 1.0;
        // The last slot of a truncated result is incomplete.
        if let Some(last) = rows.get(limit - 1).map(|row| row.0.0)
            && last > rows[0].0.0
        {
            rows.retain(|row| row.0.0 < last);
            factor = f64::from(range.until.0 - range.from.0) / f64::from(last - range.from.0);
        }
        Self {
            from: range.from,
            factor,
            rows,
        }
    }

    /// Stretches the covered slots over the stratum.
    fn spread(&self, slot: Slot) -> Slot {
        Slot(self.from.0 + (f64::from(slot.0 - self.from.0) * self.factor) as u32)
    }
}

/// A conversation's key, its last deleted position and its head.
type Log = (RowKey, i64, i64);

/// A message to read.
struct Probe {
    slot: Slot,
    conversation: RowKey,
    seq: i64,
    /// Where it is counted.
    counted_at: Slot,
}

/// The index of a probe, and the size, the time and the number of entries of the row that has its message.
type Probed = (Length, Length, i64, Length);

impl Source {
    pub(super) async fn sample_keys(
        &self,
        table: &'static Table,
        sample: &mut Sample,
    ) -> Result<(), StoreError> {
        if table.code == MESSAGE.code {
            return self.sample_messages(sample).await;
        }
        if table.code == MESSAGE_BLOCK.code {
            return Ok(());
        }
        let select = format!("SELECT t.slot, {} FROM {} t", row_bytes(table), table.name);
        for stratum in self.strata::<Length>(table, &select, ROWS_MAX).await? {
            for (slot, bytes) in &stratum.rows {
                let bucket = sample.bucket(stratum.spread(*slot));
                bucket.rows += stratum.factor;
                bucket.bytes += stratum.factor * bytes.0 as f64;
            }
        }
        Ok(())
    }

    /// Reads the first rows of each stratum. A range with few rows is one stratum.
    async fn strata<T: FromColumns + Send>(
        &self,
        table: &'static Table,
        select: &str,
        limit: usize,
    ) -> Result<Vec<Stratum<T>>, StoreError> {
        let text = format!("{select} WHERE t.slot >= ? AND t.slot < ? ORDER BY t.slot LIMIT {limit}");
        let mut strata = Vec::new();
        let mut pending = self.ranges.clone();
        while let Some(range) = pending.pop() {
            let rows: Vec<(Slot, T)> = sampled(&self.database, table, &text, &range.values()).await?;
            if rows.len() < limit || range.until.0 - range.from.0 <= STRATUM_SLOTS {
                strata.push(Stratum::new(range, rows, limit));
                continue;
            }
            // Strata lie on a fixed grid, so that the same rows are sampled after a move.
            for index in range.from.0 / STRATUM_SLOTS..range.until.0.div_ceil(STRATUM_SLOTS) {
                pending.push(SlotRange {
                    from: Slot(range.from.0.max(index * STRATUM_SLOTS)),
                    until: Slot(range.until.0.min((index + 1) * STRATUM_SLOTS)),
                });
            }
        }
        Ok(strata)
    }

    async fn sample_messages(&self, sample: &mut Sample) -> Result<(), StoreError> {
        const LOGS: &str = "SELECT t.slot, t.conversation, COALESCE(d.up_to, 0), t.head FROM tim_conversation t \
            LEFT JOIN tim_trimmed d ON d.slot = t.slot AND d.conversation = t.conversation";
        let (probes, weight) = probes(&self.strata::<Log>(&CONVERSATION, LOGS, CONVERSATIONS_MAX).await?);
        for batch in probes.chunks(PROBES_AT_ONCE) {
            let (text, values) = probe_query(batch);
            let mut found: Vec<Probed> = sampled(&self.database, &MESSAGE, &text, &values).await?;
            if found.len() < batch.len() {
                let (text, values) = block_query(batch);
                found.extend(sampled::<Probed>(&self.database, &MESSAGE_BLOCK, &text, &values).await?);
            }
            for (index, bytes, made_ns, entries) in found {
                sample.oldest_ns = sample.oldest_ns.min(made_ns);
                let weight = weight / entries.0.max(1) as f64;
                let bytes = weight * bytes.0 as f64;
                let bucket = sample.bucket(batch[index.0].counted_at);
                bucket.rows += weight;
                bucket.bytes += bytes;
                if made_ns >= self.periods.recent_from_ns {
                    bucket.recent_bytes += bytes;
                }
                if made_ns < self.periods.expiring_until_ns {
                    bucket.expiring_bytes += bytes;
                }
            }
        }
        Ok(())
    }
}

/// Returns evenly spaced messages, and the number that each stands for.
fn probes(strata: &[Stratum<Log>]) -> (Vec<Probe>, f64) {
    let length = |(_, trimmed, head): &Log| (head - trimmed).max(0);
    let mut logs: Vec<(&(Slot, Log), Slot, f64)> = Vec::new();
    for stratum in strata {
        let sampled: i64 = stratum.rows.iter().map(|row| length(&row.1)).sum();
        for row in &stratum.rows {
            if length(&row.1) > sampled / OUTLIER_ONE_IN {
                logs.push((row, row.0, 1.0));
            } else {
                logs.push((row, stratum.spread(row.0), stratum.factor));
            }
        }
    }
    let total: f64 = logs
        .iter()
        .map(|(row, _, factor)| factor * length(&row.1) as f64)
        .sum();
    let spacing = (total / PROBES).max(1.0);
    let mut probes = Vec::new();
    let mut offset = spacing / 2.0;
    for ((slot, log), counted_at, factor) in logs {
        let end = factor * length(log) as f64;
        while offset < end {
            probes.push(Probe {
                slot: *slot,
                conversation: log.0,
                seq: log.1 + 1 + (offset / factor) as i64,
                counted_at,
            });
            offset += spacing;
        }
        offset -= end;
    }
    (probes, spacing)
}

/// Returns the query for a [`Probed`] of each message that is a row.
fn probe_query(batch: &[Probe]) -> (String, Vec<Value>) {
    let bytes = row_bytes(&MESSAGE);
    let mut selects = Vec::new();
    let mut values: Vec<Value> = Vec::new();
    for (index, probe) in batch.iter().enumerate() {
        selects.push(format!(
            "SELECT {index}, {bytes}, timestamp_ns, 1 FROM tim_message \
             WHERE slot = ? AND conversation = ? AND lane = {LANE} AND seq = ?"
        ));
        values.push(param(probe.slot));
        values.push(param(probe.conversation));
        values.push(param(probe.seq));
    }
    (selects.join(" UNION ALL "), values)
}

/// [`probe_query`] for the packed messages.
fn block_query(batch: &[Probe]) -> (String, Vec<Value>) {
    let bytes = row_bytes(&MESSAGE_BLOCK);
    let mut selects = Vec::new();
    let mut values: Vec<Value> = Vec::new();
    for (index, probe) in batch.iter().enumerate() {
        selects.push(format!(
            "SELECT {index}, {bytes}, timestamp_ns, last_seq - first_seq + 1 FROM tim_message_block \
             WHERE slot = ? AND conversation = ? AND last_seq >= ? AND last_seq < ? AND first_seq <= ?"
        ));
        let end = probe.seq + BLOCK_ENTRIES.cast_signed();
        values.extend(params![probe.slot, probe.conversation, probe.seq, end, probe.seq]);
    }
    (selects.join(" UNION ALL "), values)
}
