//! Comparing both sides: counts and checksums over canonical rows, sub-range by sub-range.
//!
//! Rows whose change is noted but not copied yet are left out on both sides; the source is read in one snapshot
//! together with its notes. Nobody drains meanwhile, as the coordinator does one thing at a time, so what the target
//! holds of the other rows is what the source held in that snapshot. A sub-range with more than [`NOTED_MAX`] notes is
//! drained first, which bounds the memory for the keys.

use std::collections::HashSet;

use aws_lc_rs::digest;
use tim_core::id::Slot;

use super::Move;
use super::changes::MAX_DRAIN_ROWS;
use super::rows::{Behind, SlotRange};
use crate::connection::Isolation;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{CHANGE, MOVING, Table};
use crate::statement::{Cell, Row};
use crate::transaction::{Transaction, summary};

/// Sub-ranges that are compared one by one: short snapshots, and a difference is near where it was seen.
const SUB_RANGES: u32 = 64;

/// A difference may be one that somebody else's step made; it counts when it is seen so often in a row.
const LOOKS_AT_A_DIFFERENCE: u32 = 2;

/// Most changed keys held in memory, about 100 bytes each.
const NOTED_MAX: usize = 4_096;

/// Most attempts to drain a sub-range below [`NOTED_MAX`]. After that the step fails and the coordinator retries it.
const DRAIN_ATTEMPTS_MAX: u32 = 64;

/// The result of comparing source and target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verification {
    /// No difference was found.
    pub equal: bool,
    /// Rows found equal. Excludes rows with pending changes, and is 0 after the cut-over.
    pub rows: u64,
}

/// Rows with their table that are left out.
type Noted = HashSet<(i16, Vec<u8>, i64)>;

/// Count and checksum of a sub-range.
#[derive(Debug, PartialEq, Eq)]
struct Summed {
    rows: u64,
    checksum: Vec<u8>,
}

impl Move<'_> {
    /// Compares the whole range.
    pub(super) async fn verify(&self) -> Result<Verification, StoreError> {
        let fence = self.announce_term(&self.source).await?;
        let fence =
            fence.ok_or_else(|| self.refuse(&self.source, "the source has no fence over the range"))?;
        if self.has_moved(&fence) {
            // The cut-over was decided on a comparison before; the target may have moved on since.
            return Ok(Verification { equal: true, rows: 0 });
        }
        if !fence.copying || !self.is_ours(&fence) {
            return Err(self.refuse(&self.source, "the source is not marked for this move"));
        }
        self.announce_term(&self.target).await?;
        let mut rows = 0;
        for sub_range in sub_ranges(self.range()) {
            let Some(compared) = self.verify_sub_range(sub_range).await? else {
                tracing::warn!(
                    from = sub_range.from.0, until = sub_range.until.0,
                    operation = %self.plan.operation.0, "source and target differ"
                );
                return Ok(Verification { equal: false, rows });
            };
            rows += compared;
        }
        // The last check of both sides comes here, because the cut-over that follows has a time limit.
        self.check_compatible().await?;
        Ok(Verification { equal: true, rows })
    }

    /// Returns the number of rows compared, or `None` if they differ.
    async fn verify_sub_range(&self, sub_range: SlotRange) -> Result<Option<u64>, StoreError> {
        for _ in 0..LOOKS_AT_A_DIFFERENCE {
            let (noted, source) = self.sum_drained_source(sub_range).await?;
            let noted = &noted;
            let target = self
                .target
                .transact(Access::Read, &move |mut transaction| {
                    Box::pin(async move {
                        self.hold_incoming(&mut transaction).await?;
                        let summed = transaction.sum(sub_range, noted).await?;
                        Ok((transaction, summed))
                    })
                })
                .await?;
            if source == target {
                return Ok(Some(source.rows));
            }
        }
        Ok(None)
    }

    /// Sums the source, after draining the sub-range if it has too many notes.
    async fn sum_drained_source(&self, sub_range: SlotRange) -> Result<(Noted, Summed), StoreError> {
        for _ in 0..DRAIN_ATTEMPTS_MAX {
            if let Some(summed) = self.sum_source(sub_range).await? {
                return Ok(summed);
            }
            for _ in 0..NOTED_MAX / MAX_DRAIN_ROWS {
                Box::pin(self.drain_changes(sub_range)).await?;
            }
        }
        Err(StoreError::Contention {
            database: self.source.name().clone(),
            attempts: DRAIN_ATTEMPTS_MAX,
        })
    }

    /// Notes and rows of the source in one snapshot; `None` if there are more than [`NOTED_MAX`] notes.
    async fn sum_source(&self, sub_range: SlotRange) -> Result<Option<(Noted, Summed)>, StoreError> {
        let transaction = self
            .source
            .begin_isolated(Access::Read, Isolation::Snapshot)
            .await?;
        let noted = transaction.noted(sub_range).await?;
        if noted.len() > NOTED_MAX {
            transaction.rollback().await;
            return Ok(None);
        }
        let summed = transaction.sum(sub_range, &noted).await?;
        transaction.rollback().await;
        Ok(Some((noted, summed)))
    }
}

/// Up to [`SUB_RANGES`] pieces of nearly equal size.
fn sub_ranges(range: SlotRange) -> Vec<SlotRange> {
    let (from, until) = (u64::from(range.from.0), u64::from(range.until.0));
    let slots = until.saturating_sub(from);
    let count = slots.min(u64::from(SUB_RANGES));
    let bound = |place: u64| Slot((from + slots * place / count) as u32);
    (0..count)
        .map(|place| SlotRange {
            from: bound(place),
            until: bound(place + 1),
        })
        .collect()
}

impl Transaction {
    async fn noted(&self, range: SlotRange) -> Result<Noted, StoreError> {
        let text = format!(
            "SELECT table_code, row_key, slot FROM tim_change WHERE slot >= ? AND slot < ? LIMIT {}",
            NOTED_MAX + 1
        );
        let rows = self
            .rows(summary("SELECT", CHANGE.name), &text, range.values())
            .await?;
        rows.iter()
            .map(|row| {
                let slot = i64::from(row.try_get_by_index::<i32>(2)?);
                Ok((row.try_get_by_index(0)?, row.try_get_by_index(1)?, slot))
            })
            .collect::<Result<_, _>>()
            .map_err(|error| self.database.error(error))
    }

    async fn sum(&self, range: SlotRange, noted: &Noted) -> Result<Summed, StoreError> {
        let mut checksum = digest::Context::new(&digest::SHA256);
        let mut rows = 0;
        for table in MOVING {
            let mut behind = Behind(None);
            loop {
                let piece = self.read_piece(table, range, &behind).await?;
                let Some(last) = piece.rows.last() else {
                    break;
                };
                behind = Behind(Some(last[..table.key_columns].to_vec()));
                for row in &piece.rows {
                    if !noted.contains(&(table.code, table.row_key(row), row[0].as_number())) {
                        rows += 1;
                        checksum.update(&canonical(table, row));
                    }
                }
            }
        }
        Ok(Summed {
            rows,
            checksum: checksum.finish().as_ref().to_vec(),
        })
    }
}

/// A row in a form that does not depend on the engine: table, then every cell with its kind and length.
fn canonical(table: &Table, row: &Row) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    bytes.extend_from_slice(&table.code.to_be_bytes());
    for cell in row {
        match cell {
            Cell::Number(number) => {
                bytes.push(1);
                bytes.extend_from_slice(&number.to_be_bytes());
            }
            Cell::Bytes(value) => {
                bytes.push(2);
                bytes.extend_from_slice(&(value.len() as u64).to_be_bytes());
                bytes.extend_from_slice(value);
            }
            Cell::Nothing => bytes.push(3),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn sub_ranges_cover_the_range_without_gap(from in 0_u32..1_000, slots in 1_u32..100_000) {
            let range = SlotRange { from: Slot(from), until: Slot(from + slots) };
            let parts = sub_ranges(range);
            prop_assert_eq!(parts[0].from, range.from);
            prop_assert_eq!(parts[parts.len() - 1].until, range.until);
            prop_assert!(parts.windows(2).all(|pair| pair[0].until == pair[1].from));
            prop_assert!(parts.iter().all(|part| part.from < part.until));
            prop_assert!(parts.len() <= SUB_RANGES as usize);
        }
    }
}
