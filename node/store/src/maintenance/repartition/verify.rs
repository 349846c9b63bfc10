//! Compares source and target row by row, and repairs the target where they differ.
//!
//! Each table takes two passes. The first scans the target in its stored order, and compares the rows with
//! the source. The copy has kept the source's order, so those lookups are nearly sequential too. The second
//! checks that the target has each key of the source. It follows the primary key, because a scan of pages can
//! miss a row that another program moves.
//!
//! Writes may run concurrently, so a row that differs is read again, first in the target. A correct copy is
//! identical, or older or missing if the source has a change record for it. One with a deletion record is
//! about to be replaced, and is not compared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::FutureExt as _;
use tim_core::repartition::Done;

use super::deletions::with_deletion_record;
use super::sweep::{Columns, Swept};
use super::verified::Stage;
use super::{Move, refuse};
use crate::sql::connection::Isolation;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::rows::{MAX_PIECE_BYTES, MAX_PIECE_ROWS};
use crate::sql::scan::Position;
use crate::sql::schema::{CHANGE, Table};
use crate::sql::statement::{Cell, Row};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::table_checks;

/// The position of a verification.
#[derive(Debug, Default, PartialEq, Eq)]
struct Cursor {
    /// The number of complete passes. An even pass compares the target's rows, and an odd one looks for
    /// missing rows. In this order, a wrong row is deleted before the right one needs its unique keys.
    pass: u16,
    position: Position,
}

impl Cursor {
    /// Returns `None` after the last table.
    fn table(&self) -> Option<&'static Table> {
        MOVING.get(usize::from(self.pass / 2)).copied()
    }

    fn encode(&self) -> Vec<u8> {
        let position = self.table().map(|table| self.position.encode(table));
        [self.pass.to_be_bytes().to_vec(), position.unwrap_or_default()].concat()
    }

    /// An empty cursor is the start of the first table.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Self::default();
        if !bytes.is_empty() {
            let (pass, position) = bytes.split_first_chunk()?;
            cursor.pass = u16::from_be_bytes(*pass);
            if !position.is_empty() {
                cursor.position = Position::decode(cursor.table()?, position)?;
            }
        }
        Some(cursor)
    }
}

/// What the streams of one step have found.
#[derive(Debug, Default)]
struct Findings {
    identical: AtomicU64,
    repaired: AtomicBool,
    /// The copy was correct once, so a row that only it has, or has in a newer version, is one that the
    /// source has lost.
    keeps_surplus: bool,
}

/// The differences among some rows.
#[derive(Debug, Default)]
struct Comparison {
    /// Source rows whose copy is older or missing.
    lagging: Vec<Row>,
    /// Source rows whose copy is wrong.
    to_write: Vec<Row>,
    /// Target rows that the source never had in this form.
    to_delete: Vec<Row>,
}

impl Comparison {
    /// Limits the deletions to the rows that are replaced with the same version.
    fn keep_surplus(&mut self, table: &Table) {
        let written = BTreeSet::from_iter(self.to_write.iter().map(|row| (table.key_of(row), row.last())));
        let is_replaced = |row: &&Row| written.contains(&(table.key_of(row), row.last()));
        self.to_delete = self.to_delete.iter().filter(is_replaced).cloned().collect();
    }

    fn differs(&self) -> bool {
        !self.to_write.is_empty() || !self.to_delete.is_empty()
    }
}

impl Move<'_> {
    /// Compares the batches that follow the cursor `after`, up to the end of the first table that has rows.
    #[tim_macros::boxed]
    pub(super) async fn verify(&self, after: &[u8]) -> Result<Done, StoreError> {
        let mut cursor = Cursor::decode(after)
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
        if cursor.table().is_none() {
            // The last check of both sides comes here, because the cutover that follows has a time limit.
            self.check_compatible().await?;
            return Ok(Done::Verified {
                equal: true,
                rows: 0,
                next: None,
            });
        }
        if after.is_empty() {
            self.begin_verification().await?;
        }
        let findings = Findings::default();
        while let Some(table) = cursor.table() {
            let swept = self.continue_pass(table, &cursor, &findings).await?;
            if let Some(position) = swept.next {
                // The table takes several steps, so its second pass is worth preparing.
                if cursor.position == Position::Start && cursor.pass.is_multiple_of(2) {
                    self.start_vacuums(table);
                }
                cursor.position = position;
                break;
            }
            cursor.pass += 1;
            cursor.position = Position::Start;
            if swept.rows > 0 && cursor.pass.is_multiple_of(2) {
                break;
            }
        }
        if findings.repaired.into_inner() {
            return Ok(Done::Verified {
                equal: false,
                rows: 0,
                next: Some(after.to_vec()),
            });
        }
        Ok(Done::Verified {
            equal: true,
            rows: findings.identical.into_inner(),
            next: Some(cursor.encode()),
        })
    }

    async fn continue_pass(
        &self,
        table: &'static Table,
        cursor: &Cursor,
        findings: &Findings,
    ) -> Result<Swept, StoreError> {
        let from = cursor.position.clone();
        if cursor.pass.is_multiple_of(2) {
            let source = self.source()?;
            let check = move |copies| self.check_rows(source, table, copies, findings).boxed();
            self.sweep(self.target()?, table, Columns::All, from, &check)
                .await
        } else {
            let check = move |keys| self.check_present(table, keys, findings).boxed();
            self.sweep(self.source()?, table, Columns::Key, from, &check)
                .await
        }
    }

    /// Continues to repair a table whose verification was withdrawn. Both passes read the source, and the
    /// target loses no row.
    #[tim_macros::boxed]
    pub(super) async fn verify_again(
        &self,
        table: &'static Table,
        mut stage: Stage,
    ) -> Result<Stage, StoreError> {
        let findings = &Findings {
            keeps_surplus: true,
            ..Findings::default()
        };
        if let Stage::Rows(from) = stage {
            let target = self.target()?;
            let check = move |rows| self.check_rows(target, table, rows, findings).boxed();
            let swept = self
                .sweep(self.source()?, table, Columns::All, from, &check)
                .await?;
            stage = swept.next.map_or(Stage::Keys(Position::Start), Stage::Rows);
        }
        if let Stage::Keys(from) = stage {
            let check = move |keys| self.check_present(table, keys, findings).boxed();
            let swept = self
                .sweep(self.source()?, table, Columns::Key, from, &check)
                .await?;
            stage = swept.next.map_or(Stage::Done, Stage::Keys);
        }
        Ok(stage)
    }

    /// Compares rows of one side with the `other`. Only equal versions are read, which are no larger than the
    /// batch.
    async fn check_rows(
        &self,
        other: &Database,
        table: &'static Table,
        mut rows: Vec<Row>,
        findings: &Findings,
    ) -> Result<(), StoreError> {
        rows.sort_unstable();
        let read = other.transact(Access::Read, async |transaction| {
            let mut found = Vec::new();
            for piece in rows.chunks(MAX_PIECE_ROWS) {
                found.extend(transaction.rows_by_version(table, piece).await?);
            }
            Ok(found)
        });
        let mut found = read.await?;
        found.sort_unstable();
        let mut suspects = Vec::new();
        if found != rows {
            let different = rows.iter().filter(|row| found.binary_search(row).is_err());
            suspects.extend(different.map(|row| table.key_of(row).to_vec()));
        }
        findings
            .identical
            .fetch_add((rows.len() - suspects.len()) as u64, Ordering::Relaxed);
        self.recheck(table, &suspects, findings).await
    }

    /// Checks that the target has a row for each of the source's keys.
    async fn check_present(
        &self,
        table: &'static Table,
        keys: Vec<Row>,
        findings: &Findings,
    ) -> Result<(), StoreError> {
        let read = self.target()?.transact(Access::Read, async |transaction| {
            let mut suspects = Vec::new();
            for piece in keys.chunks(MAX_PIECE_ROWS) {
                suspects.extend(transaction.missing_keys(table, piece).await?);
            }
            Ok(suspects)
        });
        self.recheck(table, &read.await?, findings).await
    }

    /// Repairs those of the rows with these keys whose difference no drain is going to remove.
    #[tim_macros::boxed]
    async fn recheck(
        &self,
        table: &'static Table,
        keys: &[Row],
        findings: &Findings,
    ) -> Result<(), StoreError> {
        let mut pieces: Vec<&[Row]> = keys.chunks(MAX_PIECE_ROWS).collect();
        while let Some(keys) = pieces.pop() {
            match self.compare_keys(table, keys).await? {
                None => pieces.extend(keys.chunks(keys.len().div_ceil(2))),
                Some(mut comparison) if comparison.differs() => {
                    if findings.keeps_surplus {
                        comparison.keep_surplus(table);
                    }
                    self.repair(table, &comparison).await?;
                    findings.repaired.store(true, Ordering::Relaxed);
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Returns `None` if the rows are too large to be read together.
    async fn compare_keys(
        &self,
        table: &'static Table,
        keys: &[Row],
    ) -> Result<Option<Comparison>, StoreError> {
        let read = self.target()?.transact(Access::Read, async |transaction| {
            piece_by_key(transaction, table, keys).await
        });
        let Some(mut copies) = read.await? else {
            return Ok(None);
        };
        let snapshot = self
            .source()?
            .begin_isolated(Access::Read, Isolation::Snapshot)
            .await?;
        table_checks::pin(&snapshot, &[table.name, CHANGE.name]).await?;
        let deleted = with_deletion_record(&snapshot, table, keys).await?;
        let mut originals = piece_by_key(&snapshot, table, keys).await?;
        for rows in originals.iter_mut().chain([&mut copies]) {
            rows.retain(|row| !deleted.contains(table.key_of(row)));
        }
        let mut comparison = originals.map(|originals| compare(table, originals, copies));
        if let Some(comparison) = &mut comparison {
            let lagging = std::mem::take(&mut comparison.lagging);
            let lost = without_change_record(&snapshot, table, lagging).await?;
            comparison.to_write.extend(lost);
        }
        snapshot.rollback().await;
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

/// Compares the rows that both sides have for the same keys.
fn compare(table: &Table, originals: Vec<Row>, copies: Vec<Row>) -> Comparison {
    let mut copies: BTreeMap<Row, Row> = copies
        .into_iter()
        .map(|row| (table.key_of(&row).to_vec(), row))
        .collect();
    let mut comparison = Comparison::default();
    for row in originals {
        match copies.remove(table.key_of(&row)) {
            Some(copy) if copy == row => {}
            // The last column is the version.
            Some(copy) if copy.last() >= row.last() => {
                comparison.to_delete.push(copy);
                comparison.to_write.push(row);
            }
            _ => comparison.lagging.push(row),
        }
    }
    comparison.to_delete.extend(copies.into_values());
    comparison
}

/// Reads the rows with the given primary keys, unless they are several and exceed a piece.
async fn piece_by_key(
    transaction: &Transaction,
    table: &'static Table,
    keys: &[Row],
) -> Result<Option<Vec<Row>>, StoreError> {
    if keys.len() > 1 && transaction.bytes_by_key(table, keys).await? > MAX_PIECE_BYTES {
        return Ok(None);
    }
    transaction.rows_by_key(table, keys).await.map(Some)
}

/// Returns those of `rows` that no drain is going to copy.
async fn without_change_record(
    transaction: &Transaction,
    table: &'static Table,
    mut rows: Vec<Row>,
) -> Result<Vec<Row>, StoreError> {
    if rows.is_empty() {
        return Ok(rows);
    }
    let keys: Vec<Row> = rows.iter().map(|row| table.change_key(row)).collect();
    let records = transaction.rows_by_key(&CHANGE, &keys).await?;
    let recorded: BTreeSet<&[Cell]> = records.iter().map(|record| CHANGE.key_of(record)).collect();
    rows.retain(|row| !recorded.contains(table.change_key(row).as_slice()));
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::TRIMMED;
    use proptest::prelude::*;

    fn row(slot: i64, value: i64, version: i64) -> Row {
        let [slot, value, version] = [slot, value, version].map(Cell::Number);
        vec![slot, Cell::bytes(&[0; 16]), value, version]
    }

    #[test]
    fn comparison_tells_lagging_copies_from_wrong_ones() {
        let originals = [1, 2, 3, 4, 5].map(|slot| row(slot, 0, 2)).to_vec();
        let copies = vec![
            row(1, 0, 2),
            row(2, 0, 1),
            row(4, 9, 2),
            row(5, 0, 3),
            row(6, 0, 2),
        ];
        let found = compare(&TRIMMED, originals, copies);
        assert_eq!(found.lagging, [row(2, 0, 2), row(3, 0, 2)]);
        assert_eq!(found.to_write, [row(4, 0, 2), row(5, 0, 2)]);
        assert_eq!(found.to_delete, [row(4, 9, 2), row(5, 0, 3), row(6, 0, 2)]);
    }

    proptest! {
        #[test]
        fn cursor_is_rejected_or_round_trips(pass in 0_u8..80, key in prop::collection::vec(any::<u8>(), 0..48)) {
            let bytes = [&[0, pass], key.as_slice()].concat();
            if let Some(cursor) = Cursor::decode(&bytes) {
                prop_assert_eq!(Cursor::decode(&cursor.encode()), Some(cursor));
            }
        }
    }
}
