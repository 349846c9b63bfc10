//! The databases' part of backup and restore: a consistent [`Snapshot`] of all of them, and a [`Restore`]
//! into empty ones.
//!
//! Rows are copied byte for byte. A restore changes only the row of a conversation that is behind its
//! entries.

mod capacity;
mod consistency;
mod copy_identity;
mod duplicates;
mod indexes;
mod lease;
mod load;
mod pages;
mod progress;
mod read_back;
mod restore;
mod snapshot;
mod view;
mod witness;

use std::collections::{BTreeMap, BTreeSet};

use tim_core::feature::FeatureLevel;
use tim_core::id::Slot;
use tim_core::placement::{self, SLOT_COUNT};
use xxhash_rust::xxh3::xxh3_64_with_seed;
use zeroize::Zeroizing;

use crate::maintenance::sample::fixed_row_bytes;
use crate::sql::entity::ATTACHMENT;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::integrity::{authenticate_row, shown_key};
use crate::sql::schema::{KEY_BYTES, Kind, Table};
use crate::sql::store::{Database, Store};
use crate::tables::attachment::{self, Attachment, AttachmentState, MessageState};

pub use crate::sql::statement::Cell;
pub use consistency::{CheckPosition, CheckedPage, Disagreement};
pub use lease::{Lease, Restore};
pub use load::Stream;
pub use progress::Checked;
pub use restore::Writer;
pub use snapshot::{Snapshot, snapshot};
pub use view::{ChunkId, Listing, Origin, View, origin};
pub use witness::Witness;

/// Starts the HKDF info of a backup's key. That of a row starts with its table's name, so the two never
/// collide.
const LABEL_BACKUP: &[u8] = b"tim backup v1\0";

/// Rows of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The table's code.
    pub table: i16,
    /// The rows, each with all columns.
    pub rows: Vec<Vec<Cell>>,
}

/// The state that the databases record outside their ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The active feature level.
    pub level: FeatureLevel,
    /// The generation of the oldest storage key that a row may have.
    pub oldest_key: u32,
    /// The generation of the newest storage key that a row may have.
    pub newest_key: u32,
    /// See [`crate::migration::account_rule_check`].
    pub account_rule: Option<Vec<u8>>,
    /// See [`crate::migration::protect`]. A restore records those of its own configuration.
    pub protections: BTreeSet<u16>,
    /// See [`crate::migration::has_founding_record`].
    pub founded_empty: bool,
    /// The distinct copies of the data centre's record.
    pub data_center: Vec<Vec<u8>>,
    /// The time of the snapshot, in Unix milliseconds.
    pub point_ms: i64,
    /// The slots of each database in the snapshot, as the first of each range and the first after it.
    pub layout: BTreeMap<String, Vec<(u32, u32)>>,
    /// The number of slots that the snapshot lacks, because their database was lost.
    pub lost_slots: u64,
}

impl Batch {
    /// Whether the rows are those of attachments.
    #[must_use]
    pub fn is_of_attachments(&self) -> bool {
        self.table == ATTACHMENT.code
    }

    /// Whether this version has the table, and every row fits its columns.
    #[must_use]
    pub fn fits_schema(&self) -> bool {
        Table::of_code(self.table).is_some_and(|table| self.rows.iter().all(|row| fits(table, row)))
    }

    /// Returns the slot of each row, and the bytes with which it counts towards a database's capacity. The
    /// batch must [fit the schema](Self::fits_schema).
    #[must_use]
    pub fn sizes(&self) -> Vec<(Slot, u64)> {
        let Some(table) = Table::of_code(self.table) else {
            return Vec::new();
        };
        let fixed = fixed_row_bytes(table);
        let size = |row: &Vec<Cell>| {
            let cells = table.columns.iter().zip(row);
            let encrypted = cells.filter(|(column, _)| column.kind == Kind::Sealed);
            let bytes: usize = encrypted.map(|(_, cell)| cell.as_bytes().len()).sum();
            (Slot(row[0].as_number() as u32), fixed + bytes as u64)
        };
        self.rows.iter().map(size).collect()
    }
}

/// Returns the code of the attachments' table.
#[must_use]
pub fn attachment_table() -> i16 {
    ATTACHMENT.code
}

fn row_hash(row: &[Cell]) -> u64 {
    row.iter().fold(0, |hash, cell| match cell {
        Cell::Number(number) => xxh3_64_with_seed(&number.to_be_bytes(), hash),
        Cell::Bytes(_) | Cell::Nothing => xxh3_64_with_seed(cell.as_bytes(), hash),
    })
}

fn fits(table: &Table, row: &[Cell]) -> bool {
    let fits_column = |kind: Kind, cell: &Cell| match (kind, cell) {
        (Kind::Int, Cell::Number(number)) => i32::try_from(*number).is_ok(),
        (Kind::Small, Cell::Number(number)) => i16::try_from(*number).is_ok(),
        (Kind::Key | Kind::KeyOptional, Cell::Bytes(key)) => key.len() == KEY_BYTES,
        (Kind::Big, Cell::Number(_))
        | (Kind::Sealed, Cell::Bytes(_))
        | (Kind::KeyOptional, Cell::Nothing) => true,
        _ => false,
    };
    row.len() == table.columns.len()
        && (0..i64::from(SLOT_COUNT)).contains(&row[0].as_number())
        && (table.columns.iter().zip(row)).all(|(column, cell)| fits_column(column.kind, cell))
}

/// Describes each row that does not decrypt, by its table and primary key.
#[must_use]
pub fn damaged_rows(store: &Store, batch: &Batch) -> Vec<String> {
    let Some(table) = Table::of_code(batch.table) else {
        return Vec::new();
    };
    let mut damaged = Vec::new();
    for row in &batch.rows {
        if let Err(reason) = authenticate_row(&store.shared.keys.seal, table, row) {
            damaged.push(format!("{} ({reason}) at {}", table.name, shown_key(table, row)));
        }
    }
    damaged
}

/// Returns whether the attachment in a row of a snapshot is known to have been deleted since. One whose
/// message is erased counts as deleted, because its record can remain until the nodes' next scan.
#[tim_macros::boxed]
pub async fn is_attachment_deleted(store: &Store, row: &[Cell]) -> bool {
    let key = &[ATTACHMENT.key_of(row).to_vec()];
    let slot = Slot(row[0].as_number() as u32);
    for name in store.databases() {
        let Ok(database) = store.database(&name) else {
            continue;
        };
        let read = database
            .transact(Access::Read, async |transaction| {
                let fences = transaction.all_fences().await?;
                let is_served = fences
                    .iter()
                    .any(|fence| fence.is_serving() && fence.covers(slot));
                let rows = transaction.rows_by_key(&ATTACHMENT, key).await?;
                Ok(is_served.then_some(rows))
            })
            .await;
        if let Ok(Some(rows)) = read {
            let current = rows.first().and_then(|row| attachment::of_cells(store, row));
            let stored = current.filter(|record| matches!(record.state, AttachmentState::Stored { .. }));
            return match stored {
                Some(record) => is_message_erased(store, &record).await,
                None => true,
            };
        }
    }
    false
}

/// Returns whether an attachment's message is known to be erased. An absent one may still be in flight.
async fn is_message_erased(store: &Store, record: &Attachment) -> bool {
    for name in store.databases() {
        let Ok(database) = store.database(&name) else {
            continue;
        };
        if let Ok(Some(state)) = served_message_state(&database, record).await {
            return state == MessageState::Erased;
        }
    }
    false
}

/// Returns the highest state of an attachment's messages, or `None` if the database does not serve their
/// conversation.
#[tim_macros::boxed]
async fn served_message_state(
    database: &Database,
    record: &Attachment,
) -> Result<Option<MessageState>, StoreError> {
    let slot = placement::slot(&record.conversation.0);
    let fences = database.fences().await?;
    let Some(fence) = fences
        .iter()
        .find(|fence| fence.is_serving() && fence.covers(slot))
    else {
        return Ok(None);
    };
    let mut state = MessageState::Absent;
    for carrier in record.carriers() {
        let found = attachment::message_state(database, fence.epoch, &record.conversation, *carrier).await?;
        state = state.max(found);
    }
    Ok(Some(state))
}

/// Returns a hash that identifies a storage key; `None` if that generation is not loaded or is retired.
#[must_use]
pub fn key_hash(store: &Store, generation: u32) -> Option<u32> {
    Some(store.shared.keys.seal.tag(generation)?.0 as u32)
}

/// Derives the key of the backup with this ID from a storage key.
#[must_use]
pub fn key(store: &Store, generation: u32, id: &str) -> Option<Zeroizing<[u8; 32]>> {
    let info = [LABEL_BACKUP, id.as_bytes()].concat();
    store.shared.keys.seal.expand(generation, &info)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::TRIMMED;

    #[test]
    fn rows_that_do_not_fit_the_schema_are_recognised() {
        let valid = vec![
            Cell::Number(1),
            Cell::bytes(&[0; 16]),
            Cell::Number(2),
            Cell::Number(3),
        ];
        let fits = |table, row| {
            Batch {
                table,
                rows: vec![row],
            }
            .fits_schema()
        };
        assert!(fits(TRIMMED.code, valid.clone()));
        assert!(!fits(-1, valid.clone()) && !fits(TRIMMED.code, valid[..3].to_vec()));
        for (column, cell) in [
            (0, Cell::Number(SLOT_COUNT.into())),
            (0, Cell::Number(-1)),
            (1, Cell::bytes(&[0; 15])),
            (1, Cell::Nothing),
            (2, Cell::bytes(&[])),
        ] {
            let mut row = valid.clone();
            row[column] = cell;
            assert!(!fits(TRIMMED.code, row), "column {column}");
        }
    }
}
