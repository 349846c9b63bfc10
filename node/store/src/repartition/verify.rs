//! Compares source and target row by row, a few pieces per step, and repairs the target where they differ.
//!
//! Writes and drains may run concurrently. The target is read before the source, and no row is deleted while a range is
//! being copied, so a correct copy is either identical or, if the source has a change record for it, older or missing.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join;
use tim_core::repartition::Done;

use super::copy::read_ahead_from;
use super::{Move, refuse};
use crate::connection::Isolation;
use crate::entity::MOVING;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{CHANGE, Table};
use crate::sql::rows::{Behind, Piece};
use crate::statement::{Cell, Row};
use crate::transaction::Transaction;

/// The position of a verification: a table, and the last key compared in it.
#[derive(Debug, PartialEq, Eq)]
struct Cursor {
    /// Index into [`MOVING`].
    table: usize,
    behind: Behind,
}

impl Cursor {
    /// Encodes the table's index (1 byte) and, unless it is at the table's start, the slot (8 bytes) and the row key.
    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.table as u8];
        if let Some(key) = &self.behind.0 {
            bytes.extend(key[0].as_number().to_be_bytes());
            bytes.extend(MOVING[self.table].row_key(key));
        }
        bytes
    }

    /// An empty cursor is the start of the first table.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (table, key) = bytes
            .split_first()
            .map_or((0, bytes), |(table, key)| (usize::from(*table), key));
        let schema = MOVING.get(table)?;
        let behind = match key.split_first_chunk() {
            Some((slot, key)) => Some(schema.parse_key(i64::from_be_bytes(*slot), key)?),
            None if key.is_empty() => None,
            None => return None,
        };
        let behind = Behind(behind);
        Some(Self { table, behind })
    }

    /// Returns the position after `last_key`, or the start of the next table; `None` after the last table.
    fn advance(&self, last_key: Option<Row>) -> Option<Self> {
        let table = self.table + usize::from(last_key.is_none());
        let behind = Behind(last_key);
        (table < MOVING.len()).then_some(Self { table, behind })
    }
}

/// The result of comparing one piece.
#[derive(Debug, Default)]
struct Comparison {
    /// The last key compared, or `None` if both sides were read to the end of the table.
    last_key: Option<Row>,
    identical: u64,
    /// Source rows whose copy is older or missing.
    lagging: Vec<Row>,
    /// Source rows whose copy is wrong.
    to_write: Vec<Row>,
    /// Target rows that the source never had in this form.
    to_delete: Vec<Row>,
}

impl Comparison {
    fn differs(&self) -> bool {
        !self.to_write.is_empty() || !self.to_delete.is_empty()
    }
}

impl Move<'_> {
    /// Compares the pieces that follow the cursor `after`.
    pub(super) async fn verify(&self, after: &[u8]) -> Result<Done, StoreError> {
        let cursor = Cursor::decode(after)
            .ok_or_else(|| refuse(&self.plan.source, "the verification cursor is invalid"))?;
        let fence = self.announce_source().await?;
        if self.has_moved(&fence) {
            // The cutover followed an earlier verification, and the target may have changed since.
            return Ok(Done::Verified {
                equal: true,
                rows: 0,
                next: None,
            });
        }
        self.announce_copy(&fence).await?;
        let table = MOVING[cursor.table];
        let comparison = Box::pin(self.compare_pieces(table, cursor.behind.clone())).await?;
        if comparison.differs() {
            self.repair(table, &comparison).await?;
            return Ok(Done::Verified {
                equal: false,
                rows: 0,
                next: Some(cursor.encode()),
            });
        }
        let next = cursor.advance(comparison.last_key);
        if next.is_none() {
            // The last check of both sides comes here, because the cutover that follows has a time limit.
            self.check_compatible().await?;
        }
        Ok(Done::Verified {
            equal: true,
            rows: comparison.identical,
            next: next.map(|next| next.encode()),
        })
    }

    /// Returns the comparison of the step's last piece, with the identical rows of all. A difference ends the step.
    async fn compare_pieces(
        &self,
        table: &'static Table,
        mut behind: Behind,
    ) -> Result<Comparison, StoreError> {
        let target = self.target()?;
        let mut copy = self.read_piece(target, table, &behind).await?;
        let (mut number, mut identical) = (1, 0);
        loop {
            let ahead = read_ahead_from(table, &copy, number);
            let read = self.read_ahead(target, table, ahead.as_ref());
            let (comparison, next) = join(self.compare_piece(table, &behind, copy), read).await;
            let mut comparison = comparison?;
            comparison.identical += identical;
            match ahead.zip(next?) {
                // The source's piece ends earlier if the target lags.
                Some((ahead, next)) if ahead.0 == comparison.last_key && !comparison.differs() => {
                    (behind, copy, number, identical) = (ahead, next, number + 1, comparison.identical);
                }
                _ => return Ok(comparison),
            }
        }
    }

    async fn compare_piece(
        &self,
        table: &'static Table,
        behind: &Behind,
        copy: Piece,
    ) -> Result<Comparison, StoreError> {
        let source = self.source()?;
        let snapshot = source.begin_isolated(Access::Read, Isolation::Snapshot).await?;
        let original = snapshot.read_piece(table, self.range(), behind).await?;
        let mut comparison = compare(table, original, copy);
        let lagging = std::mem::take(&mut comparison.lagging);
        let lost = snapshot.without_change_record(table, lagging).await?;
        snapshot.rollback().await;
        comparison.to_write.extend(lost);
        Ok(comparison)
    }

    /// Replaces the wrong copies. A row that a concurrent drain has updated is kept.
    async fn repair(&self, table: &'static Table, comparison: &Comparison) -> Result<(), StoreError> {
        self.source()?.authenticate(table, &comparison.to_write)?;
        tracing::warn!(
            tim.repartition.id = self.plan.operation.0,
            table = table.name,
            written = comparison.to_write.len(),
            deleted = comparison.to_delete.len(),
            "source and target differ; repairing the target"
        );
        self.target()?
            .transact(Access::Write, async |transaction| {
                self.hold_target(transaction).await?;
                transaction.delete_unchanged(table, &comparison.to_delete).await?;
                transaction
                    .upsert_unrecorded(table, comparison.to_write.clone())
                    .await
            })
            .await
    }
}

/// Compares two pieces that start at the same key, up to the end of the shorter one.
fn compare(table: &Table, original: Piece, copy: Piece) -> Comparison {
    let ends = [&original, &copy]
        .into_iter()
        .filter(|piece| !piece.last)
        .filter_map(|piece| piece.rows.last());
    let last_key = ends.map(|row| table.key_of(row).to_vec()).min();
    let is_compared = |row: &Row| last_key.as_deref().is_none_or(|last| table.key_of(row) <= last);
    let mut copies: BTreeMap<Row, Row> = (copy.rows.into_iter().filter(is_compared))
        .map(|row| (table.key_of(&row).to_vec(), row))
        .collect();
    let mut comparison = Comparison::default();
    for row in original.rows.into_iter().filter(is_compared) {
        match copies.remove(table.key_of(&row)) {
            Some(copy) if copy == row => comparison.identical += 1,
            // The last column is the version.
            Some(copy) if copy.last() >= row.last() => {
                comparison.to_delete.push(copy);
                comparison.to_write.push(row);
            }
            _ => comparison.lagging.push(row),
        }
    }
    comparison.to_delete.extend(copies.into_values());
    comparison.last_key = last_key;
    comparison
}

impl Transaction {
    /// Returns those of `rows` that no drain is going to copy.
    async fn without_change_record(
        &self,
        table: &'static Table,
        mut rows: Vec<Row>,
    ) -> Result<Vec<Row>, StoreError> {
        if rows.is_empty() {
            return Ok(rows);
        }
        let record_key = |row: &Row| {
            let code = Cell::Number(table.code.into());
            vec![row[0].clone(), code, Cell::Bytes(table.row_key(row))]
        };
        let keys: Vec<Row> = rows.iter().map(record_key).collect();
        let records = self.rows_by_key(&CHANGE, &keys).await?;
        let recorded: BTreeSet<&[Cell]> = records.iter().map(|record| CHANGE.key_of(record)).collect();
        rows.retain(|row| !recorded.contains(record_key(row).as_slice()));
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entity::TRIMMED;
    use proptest::prelude::*;

    fn row(slot: i64, value: i64, version: i64) -> Row {
        let [slot, value, version] = [slot, value, version].map(Cell::Number);
        vec![slot, Cell::bytes(&[0; 16]), value, version]
    }

    #[test]
    fn comparison_classifies_rows_up_to_the_end_of_the_shorter_piece() {
        let original = Piece {
            rows: [1, 2, 3, 4, 5, 7].map(|slot| row(slot, 0, 2)).to_vec(),
            last: true,
        };
        let copy = Piece {
            rows: vec![
                row(1, 0, 2),
                row(2, 0, 1),
                row(4, 9, 2),
                row(5, 0, 3),
                row(6, 0, 2),
            ],
            last: false,
        };
        let found = compare(&TRIMMED, original, copy);
        assert_eq!(found.identical, 1);
        assert_eq!(found.lagging, [row(2, 0, 2), row(3, 0, 2)]);
        assert_eq!(found.to_write, [row(4, 0, 2), row(5, 0, 2)]);
        assert_eq!(found.to_delete, [row(4, 9, 2), row(5, 0, 3), row(6, 0, 2)]);
        assert_eq!(found.last_key.unwrap()[0], Cell::Number(6));
    }

    proptest! {
        #[test]
        fn cursor_is_rejected_or_round_trips(table in 0_u8..16, key in prop::collection::vec(any::<u8>(), 0..48)) {
            let bytes = [&[table], key.as_slice()].concat();
            if let Some(cursor) = Cursor::decode(&bytes) {
                prop_assert_eq!(cursor.encode(), bytes);
            }
        }
    }
}
