//! The receiver's side of the copy.

use std::collections::BTreeSet;

use tim_core::id::{Epoch, Slot};

use super::checkpoint::{Checkpoint, CopyToken, hold_copy, save_position};
use super::read::{only_row, read_of};
use super::{CONVERSATION_TABLES, Page, slot_of};
use crate::sql::entity::{self, ACCOUNT_CONVERSATION, CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::key_state::convert_sealed;
use crate::sql::schema::Table;
use crate::sql::statement::{Cell, OnConflict, Row};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{account_index, mention, roster};

/// Stores a page together with its checkpoint. Conversations that are already complete stay as they are.
///
/// Returns false, and stores nothing, unless `token` owns the copy. Safe to repeat.
pub async fn write(
    database: &Database,
    epoch: Epoch,
    token: CopyToken,
    page: &Page,
) -> Result<bool, StoreError> {
    let tables = page
        .tables()
        .map(|(table, rows)| Ok((table, encrypt_rows(database, table, rows.iter())?)));
    let tables = &tables.collect::<Result<Vec<_>, StoreError>>()?;
    database
        .transact(Access::Write, async |transaction| {
            let slots = tables.iter().flat_map(|(_, rows)| rows).map(|row| slot_of(row));
            let slots: Vec<Slot> = slots.collect();
            transaction.admit_all(&slots, epoch, Access::Write).await?;
            if hold_copy(transaction, token).await?.is_none() {
                return Ok(false);
            }
            let complete = complete_conversations(transaction, tables).await?;
            for (table, rows) in tables {
                let rows = rows.iter().filter(|row| !complete.contains(&row[..2]));
                let rows: Vec<Row> = rows.cloned().collect();
                let indexed = account_index::rows_of(database, table, &rows)?;
                let mentions = mention::rows_of_copy(database, table, &rows)?;
                transaction.insert_absent(mentions).await?;
                transaction.write(table, rows, OnConflict::Upsert).await?;
                account_index::write(transaction, &indexed).await?;
            }
            save_position(transaction, &page.next).await?;
            Ok(true)
        })
        .await
}

/// Deletes one piece of the conversation that an earlier attempt left incomplete. The next source may order
/// its entries differently. Returns `None` unless `token` owns the copy. Safe to repeat.
pub async fn discard_partial_copy(
    database: &Database,
    epoch: Epoch,
    token: CopyToken,
    checkpoint: Checkpoint,
) -> Result<Option<Removal>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_all(&[checkpoint.slot], epoch, Access::Write)
                .await?;
            let removal = match hold_copy(transaction, token).await? {
                Some(_) => Some(discard_piece(transaction, checkpoint).await?),
                None => None,
            };
            Ok(removal)
        })
        .await
}

/// Adds the conversations in a page of a peer's lists to the local lists, except those of deleted accounts.
/// Returns how many were missing. Safe to repeat.
pub async fn merge_lists(database: &Database, epoch: Epoch, page: &Page) -> Result<u64, StoreError> {
    let lists = page
        .tables()
        .filter(|(table, _)| table.code == ACCOUNT_CONVERSATION.code);
    let rows = lists.flat_map(|(_, rows)| rows);
    let mut rows: Vec<entity::AccountConversation> =
        database.models(encrypt_rows(database, &ACCOUNT_CONVERSATION, rows)?)?;
    rows.retain(|row| row.listed == roster::CONVERSATION);
    let rows = &rows;
    database
        .transact(Access::Write, async |transaction| {
            let slots: Vec<Slot> = rows.iter().map(|row| row.slot.0).collect();
            transaction.admit_all(&slots, epoch, Access::Write).await?;
            let deleted = roster::deleted_among(transaction, rows, &vec![Ok(()); rows.len()]).await?;
            let kept = rows
                .iter()
                .enumerate()
                .filter(|(index, _)| !deleted.contains(index));
            let kept = kept.map(|(_, row)| row.clone()).collect();
            transaction.insert_absent(kept).await
        })
        .await
}

fn encrypt_rows<'a>(
    database: &Database,
    table: &'static Table,
    rows: impl Iterator<Item = &'a Row>,
) -> Result<Vec<Row>, StoreError> {
    let mut rows: Vec<Row> = rows.cloned().collect();
    for row in &mut rows {
        convert_sealed(table, row, |place, cell| match cell {
            Cell::Bytes(plain) => database.seal(place, &plain).map(Cell::Bytes),
            _ => Ok(Cell::Bytes(Vec::new())),
        })?;
    }
    Ok(rows)
}

/// Returns the keys of the conversations in a page whose own row is already stored.
async fn complete_conversations(
    transaction: &Transaction,
    tables: &[(&'static Table, Vec<Row>)],
) -> Result<BTreeSet<Row>, StoreError> {
    let mut keys = BTreeSet::new();
    for (table, rows) in tables {
        if CONVERSATION_TABLES.iter().any(|known| known.code == table.code) {
            keys.extend(rows.iter().map(|row| row[..2].to_vec()));
        }
    }
    if keys.is_empty() {
        return Ok(keys);
    }
    let found = transaction
        .rows_by_key(&CONVERSATION, &Vec::from_iter(keys))
        .await?;
    Ok(found.iter().map(|row| row[..2].to_vec()).collect())
}

async fn discard_piece(transaction: &Transaction, checkpoint: Checkpoint) -> Result<Removal, StoreError> {
    let Some(key) = checkpoint.partial.map(|partial| (checkpoint.slot, partial)) else {
        return Ok(Removal::Done);
    };
    if only_row(transaction, &CONVERSATION, key).await?.is_some() {
        return Ok(Removal::Done);
    }
    if !transaction.is_quiet(checkpoint.slot) {
        return Ok(Removal::Copying);
    }
    for table in CONVERSATION_TABLES {
        let piece = read_of(transaction, table, key, ("", Vec::new()), &table.key_list()).await?;
        if !piece.rows.is_empty() {
            transaction.delete_unchanged(table, &piece.rows).await?;
            return Ok(Removal::Some);
        }
    }
    Ok(Removal::Done)
}
