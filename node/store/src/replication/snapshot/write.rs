//! The receiver's side of the copy.

use std::collections::BTreeSet;

use tim_core::id::{Epoch, Slot};

use super::{CONVERSATION_TABLES, Checkpoint, CopyToken, Page, convert_sealed, slot_of};
use crate::entity::{self, ACCOUNT_CONVERSATION, CONVERSATION};
use crate::erase::Removal;
use crate::error::StoreError;
use crate::fence::Access;
use crate::roster;
use crate::schema::Table;
use crate::statement::{Cell, OnConflict, Row};
use crate::store::Database;
use crate::transaction::Transaction;

impl Database {
    /// Stores a page together with its checkpoint. Conversations that are already complete stay as they are.
    ///
    /// Returns false, and stores nothing, unless `token` owns the copy. Safe to repeat.
    pub async fn write_snapshot(
        &self,
        epoch: Epoch,
        token: CopyToken,
        page: &Page,
    ) -> Result<bool, StoreError> {
        let tables = page
            .tables()
            .map(|(table, rows)| Ok((table, self.encrypt_rows(table, rows.iter())?)));
        let tables = &tables.collect::<Result<Vec<_>, StoreError>>()?;
        self.transact(Access::Write, async |transaction| {
            let slots = tables.iter().flat_map(|(_, rows)| rows).map(|row| slot_of(row));
            let slots: Vec<Slot> = slots.collect();
            transaction.admit_all(&slots, epoch, Access::Write).await?;
            if transaction.hold_copy(token).await?.is_none() {
                return Ok(false);
            }
            let complete = transaction.complete_conversations(tables).await?;
            for (table, rows) in tables {
                let rows = rows.iter().filter(|row| !complete.contains(&row[..2]));
                let rows: Vec<Row> = rows.cloned().collect();
                let indexed = self.index_rows_of(table, &rows)?;
                transaction.write(table, rows, OnConflict::Upsert).await?;
                transaction.write_index(&indexed).await?;
            }
            transaction.save_position(&page.next).await?;
            Ok(true)
        })
        .await
    }

    /// Deletes one piece of the conversation that an earlier attempt left incomplete. The next source may order its entries
    /// differently. Returns `None` unless `token` owns the copy. Safe to repeat.
    pub async fn discard_partial_copy(
        &self,
        epoch: Epoch,
        token: CopyToken,
        checkpoint: Checkpoint,
    ) -> Result<Option<Removal>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_all(&[checkpoint.slot], epoch, Access::Write)
                .await?;
            let removal = match transaction.hold_copy(token).await? {
                Some(_) => Some(transaction.discard_piece(checkpoint).await?),
                None => None,
            };
            Ok(removal)
        })
        .await
    }

    /// Adds the conversations in a page of a peer's lists to the local lists, except those of deleted accounts. Returns how
    /// many were missing. Safe to repeat.
    pub async fn merge_lists(&self, epoch: Epoch, page: &Page) -> Result<u64, StoreError> {
        let lists = page
            .tables()
            .filter(|(table, _)| table.code == ACCOUNT_CONVERSATION.code);
        let rows = lists.flat_map(|(_, rows)| rows);
        let mut rows: Vec<entity::AccountConversation> =
            self.models(self.encrypt_rows(&ACCOUNT_CONVERSATION, rows)?)?;
        rows.retain(|row| row.listed == roster::CONVERSATION);
        let rows = &rows;
        self.transact(Access::Write, async |transaction| {
            let slots: Vec<Slot> = rows.iter().map(|row| row.slot.0).collect();
            transaction.admit_all(&slots, epoch, Access::Write).await?;
            let deleted = transaction.deleted_among(rows, &vec![Ok(()); rows.len()]).await?;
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
        &self,
        table: &'static Table,
        rows: impl Iterator<Item = &'a Row>,
    ) -> Result<Vec<Row>, StoreError> {
        let mut rows: Vec<Row> = rows.cloned().collect();
        for row in &mut rows {
            convert_sealed(table, row, |place, cell| match cell {
                Cell::Bytes(plain) => self.seal(place, &plain).map(Cell::Bytes),
                _ => Ok(Cell::Bytes(Vec::new())),
            })?;
        }
        Ok(rows)
    }
}

impl Transaction {
    /// Returns the keys of the conversations in a page whose own row is already stored.
    async fn complete_conversations(
        &self,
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
        let found = self.rows_by_key(&CONVERSATION, &Vec::from_iter(keys)).await?;
        Ok(found.iter().map(|row| row[..2].to_vec()).collect())
    }

    async fn discard_piece(&self, checkpoint: Checkpoint) -> Result<Removal, StoreError> {
        let Some(key) = checkpoint.partial.map(|partial| (checkpoint.slot, partial)) else {
            return Ok(Removal::Done);
        };
        if self.only_row(&CONVERSATION, key).await?.is_some() {
            return Ok(Removal::Done);
        }
        if !self.is_quiet(checkpoint.slot) {
            return Ok(Removal::Copying);
        }
        for table in CONVERSATION_TABLES {
            let piece = self
                .read_of(table, key, ("", Vec::new()), &table.key_list())
                .await?;
            if !piece.rows.is_empty() {
                self.delete_unchanged(table, &piece.rows).await?;
                return Ok(Removal::Some);
            }
        }
        Ok(Removal::Done)
    }
}
