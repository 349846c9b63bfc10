//! The progress of the scan that compares every subject with its terms. It is a row in slot 0, so it moves
//! and is restored with the data.

use tim_core::id::{Epoch, Slot};

use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

const KEY: (Slot, RowKey) = (Slot(0), [0; 16]);

/// The state of the scan. Its times are Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NameScan {
    /// A keyed hash of the settings that decide the terms.
    pub settings: [u8; 16],
    /// When the settings last changed.
    pub changed_ms: i64,
    /// When the latest pass began.
    pub began_ms: i64,
    /// The first slot that it has not finished.
    pub next: Slot,
    /// Whether any pass with these settings has ended.
    pub is_complete: bool,
}

impl NameScan {
    fn decode(row: &entity::NameScan) -> Self {
        Self {
            settings: row.settings.0,
            changed_ms: row.changed_ms,
            began_ms: row.began_ms,
            next: row.next_slot.0,
            is_complete: row.complete.0,
        }
    }
}

/// Returns `None` if no tenant has ever had the directory. The database must hold slot 0.
pub async fn scan(database: &Database, epoch: Epoch) -> Result<Option<NameScan>, StoreError> {
    let row = database.read(async |transaction| {
        transaction.admit_slot(KEY.0, epoch, Access::Read).await?;
        transaction.find::<entity::NameScan>(KEY).await
    });
    Ok(row.await?.as_ref().map(NameScan::decode))
}

/// Replaces the state if it is still `expected`, and returns whether it was.
pub async fn replace_scan(
    database: &Database,
    epoch: Epoch,
    expected: Option<NameScan>,
    scan: NameScan,
) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_slot(KEY.0, epoch, Access::Write).await?;
            replace_scan_in(transaction, expected, scan).await
        })
        .await
}

async fn replace_scan_in(
    transaction: &mut Transaction,
    expected: Option<NameScan>,
    scan: NameScan,
) -> Result<bool, StoreError> {
    let stored = transaction.lock::<entity::NameScan>(KEY).await?;
    if stored.as_ref().map(NameScan::decode) != expected {
        return Ok(false);
    }
    let rows = vec![entity::NameScan {
        slot: RowSlot(KEY.0),
        scan: KeyedId(KEY.1),
        settings: KeyedId(scan.settings),
        changed_ms: scan.changed_ms,
        began_ms: scan.began_ms,
        next_slot: RowSlot(scan.next),
        complete: Flag(scan.is_complete),
        version: stored.map_or(1, |row| row.version + 1),
    }];
    if expected.is_none() {
        return Ok(transaction.insert_absent(rows).await? == 1);
    }
    transaction.upsert(rows).await?;
    Ok(true)
}
