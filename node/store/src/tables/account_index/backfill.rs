//! Indexes the rows that older releases have written, in one scan over all slots.
//!
//! Its progress is the version of one row in slot 0, so it moves and is restored with the data. A rewind may
//! have lost a part of the scan, so each rewind epoch has its own.

use std::collections::BTreeMap;

use tim_core::id::{Epoch, Slot};
use tim_core::placement::SLOT_COUNT;

use super::write::{row_of, write};
use crate::sql::contents::unless_damaged;
use crate::sql::entity::{self, ACCOUNT, ROOM};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::index_row::{IndexRow, Kind};
use crate::sql::keys::RowKey;
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{account_row, room};

/// The rows of one step. A room's row can have 64 KiB.
const SOURCES: [(&Table, usize); 2] = [(&ACCOUNT, 1_000), (&ROOM, 250)];
/// The index of the encrypted column that both tables have after their key.
const SEALED: usize = 2;

fn progress(rewind_epoch: u64, scanned: Slot) -> i64 {
    rewind_epoch.cast_signed() * (i64::from(SLOT_COUNT) + 1) + i64::from(scanned.0)
}

/// Returns the row that replaces `stored`, unless that is right. `wanted` is `None` if the subject is deleted
/// or has no row.
fn corrected(stored: Option<IndexRow>, wanted: Option<IndexRow>) -> Option<IndexRow> {
    let Some(stored) = stored else { return wanted };
    if stored.is_of_deleted_room() && wanted.is_none_or(|wanted| wanted.kind == 0) {
        return None;
    }
    let mut row = match wanted {
        None if stored.kind == Kind::Deletions as i16 => return None,
        None => IndexRow {
            slot: stored.slot,
            subject: stored.subject,
            ..IndexRow::default()
        },
        Some(wanted) if wanted.keeps_tenant() => IndexRow {
            tenant: stored.tenant,
            ..wanted
        },
        Some(wanted) => IndexRow {
            is_pending: stored.is_pending,
            ..wanted
        },
    };
    let is_right = stored
        == IndexRow {
            version: stored.version,
            ..row
        };
    row.version = row.version.max(stored.version + 1);
    (!is_right).then_some(row)
}

/// Returns the first slot that the scan of a rewind epoch has not passed. The database must hold slot 0.
pub async fn indexed_until(database: &Database, epoch: Epoch, rewind_epoch: u64) -> Result<Slot, StoreError> {
    let row = database.read(async |transaction| {
        transaction.admit_all(&[Slot(0)], epoch, Access::Read).await?;
        transaction.find(IndexRow::default().key()).await
    });
    let version = row.await?.map_or(0, |row: entity::AccountIndex| row.version);
    Ok(Slot(
        (version - progress(rewind_epoch, Slot(0))).clamp(0, SLOT_COUNT.into()) as u32,
    ))
}

/// Raises [`indexed_until`].
pub async fn record_indexed(
    database: &Database,
    epoch: Epoch,
    rewind_epoch: u64,
    until: Slot,
) -> Result<(), StoreError> {
    let row = &[IndexRow {
        version: progress(rewind_epoch, until),
        ..IndexRow::default()
    }];
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_all(&[Slot(0)], epoch, Access::Write).await?;
            write(transaction, row).await
        })
        .await
}

/// Indexes the accounts and rooms of some slots, and returns the next slot. Safe to repeat.
pub async fn index_slots(database: &Database, epoch: Epoch, from: Slot) -> Result<Slot, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            index_slots_in(transaction, epoch, from).await
        })
        .await
}

/// Returns the index rows for rows of any table that another data centre has sent.
pub(crate) fn rows_of(database: &Database, table: &Table, rows: &[Row]) -> Result<Vec<IndexRow>, StoreError> {
    let mut indexed = Vec::new();
    for row in rows {
        let (key, sealed, version) = if table.code == ACCOUNT.code {
            let row: entity::Account = database.model(row.clone())?;
            ((row.slot.0, row.account.0), row.credential, row.version)
        } else if table.code == ROOM.code {
            let row: entity::Room = database.model(row.clone())?;
            ((row.slot.0, row.conversation.0), row.sealed, row.version)
        } else {
            break;
        };
        indexed.extend(wanted_row(database, table, key, sealed, version)?);
    }
    Ok(indexed)
}

fn wanted_row(
    database: &Database,
    table: &Table,
    key: (Slot, RowKey),
    sealed: Vec<u8>,
    version: i64,
) -> Result<Option<IndexRow>, StoreError> {
    if table.code == ROOM.code {
        let room = unless_damaged(room::decode(database, &key.1, sealed))?;
        return Ok(room.and_then(|room| IndexRow::of_room(key, None, &room, version)));
    }
    let account = account_row::decode_without_profile(database, &key.1, sealed)?;
    Ok(account.and_then(|account| row_of(database, &account, version)))
}

async fn index_slots_in(transaction: &mut Transaction, epoch: Epoch, from: Slot) -> Result<Slot, StoreError> {
    transaction.admit_all(&[from], epoch, Access::Write).await?;
    let mut range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
    for (table, rows_max) in SOURCES {
        range = transaction.first_slots(table, range, rows_max).await?;
    }
    // The index is read first, so that the row of a concurrent change has a higher version than any
    // correction.
    let rows: Vec<entity::AccountIndex> = transaction
        .find_where("slot >= ? AND slot < ?", range.values())
        .await?;
    let mut stored = BTreeMap::new();
    let mut changed = Vec::new();
    for row in rows {
        let row = IndexRow::decode(&row);
        stored.insert(row.subject, row);
    }
    for (table, _) in SOURCES {
        let text = format!(
            "SELECT slot, {}, {}, version FROM {} WHERE slot >= ? AND slot < ?",
            table.columns[1].name, table.columns[SEALED].name, table.name
        );
        for (slot, key, sealed, version) in transaction.query(table.select(), &text, range.values()).await? {
            let wanted = wanted_row(&transaction.database, table, (slot, key), sealed, version)?;
            changed.extend(corrected(stored.remove(&key), wanted));
        }
    }
    // An older node has freed these IDs.
    changed.extend(stored.into_values().filter_map(|row| corrected(Some(row), None)));
    write(transaction, &changed).await?;
    Ok(range.until)
}
