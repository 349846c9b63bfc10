//! The index of each message's edits and reactions: its stored form, and its removal.
//!
//! The group commit maintains the rows under the conversation's lock. [`Database::annotations`] reads them for history.

mod read;

use sea_orm::{ColumnTrait as _, EntityTrait as _, QueryFilter as _};
use tim_core::conversation::Annotations;
use tim_core::id::{Seq, Slot};

use crate::column::{KeyedId, RowSlot, Sealed};
use crate::contents::Fields;
use crate::entity::annotation::{Column, Entity};
use crate::entity::{self, ANNOTATION};
use crate::erase::Deletion;
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::replication::rows::{place, signed};
use crate::store::Database;
use crate::transaction::Transaction;

pub use read::Annotated;
pub(crate) use read::Prefetched;

/// A row of `tim_annotation`.
#[derive(Debug, Clone)]
pub(crate) struct AnnotationRow {
    pub(crate) slot: Slot,
    pub(crate) conversation: RowKey,
    pub(crate) seq: Seq,
    pub(crate) annotations: Annotations,
    /// The stored version, or 0 if there is no row yet.
    pub(crate) version: i64,
}

impl AnnotationRow {
    fn model(&self, sealed: Sealed) -> entity::Annotation {
        entity::Annotation {
            slot: RowSlot(self.slot),
            conversation: KeyedId(self.conversation),
            seq: signed(self.seq.0),
            sealed,
            version: self.version,
        }
    }
}

impl Database {
    /// Encryption binds a value only to its conversation, so the value repeats the `seq`.
    pub(crate) fn decrypt_annotations(
        &self,
        conversation: &RowKey,
        seq: Seq,
        sealed: Vec<u8>,
    ) -> Result<Annotations, StoreError> {
        let plain = self.open_sealed(place(&ANNOTATION, &[conversation]), sealed)?;
        let (mut fields, undecodable) = (Fields(&plain), |_| self.undecodable(&ANNOTATION));
        let (stored, mut annotations): (Seq, Annotations) = fields.required().map_err(undecodable)?;
        if stored != seq {
            return Err(self.corrupt(&ANNOTATION, "the value belongs to another message"));
        }
        let places: Vec<Option<Seq>> = fields.added().map_err(undecodable)?;
        for (reaction, seq) in annotations.reactions.values_mut().zip(places) {
            reaction.seq = seq;
        }
        Ok(annotations)
    }

    /// Decodes all columns of a row.
    pub(crate) fn decode_annotation_row(&self, row: entity::Annotation) -> Result<AnnotationRow, StoreError> {
        let seq = Seq(row.seq.unsigned_abs());
        Ok(AnnotationRow {
            slot: row.slot.0,
            conversation: row.conversation.0,
            seq,
            annotations: self.decrypt_annotations(&row.conversation.0, seq, row.sealed)?,
            version: row.version,
        })
    }

    pub(crate) fn encode_annotation_row(
        &self,
        row: &AnnotationRow,
    ) -> Result<entity::Annotation, StoreError> {
        let reactions = row.annotations.reactions.values();
        let fields = (
            row.seq,
            &row.annotations,
            Vec::from_iter(reactions.map(|reaction| reaction.seq)),
        );
        let sealed = self.encrypt(place(&ANNOTATION, &[&row.conversation]), &fields)?;
        Ok(row.model(sealed))
    }
}

impl Transaction {
    /// Stores changed rows under their next version, and deletes those that have become empty. The caller holds the locks of
    /// their conversations.
    pub(crate) async fn write_annotations(&mut self, rows: Vec<AnnotationRow>) -> Result<(), StoreError> {
        let (mut deleted, mut updated) = (Vec::new(), Vec::new());
        for row in rows {
            // A repartition does not copy deletions, so there an empty row stays until retention removes it.
            if row.annotations.is_empty() && self.is_quiet(row.slot) {
                deleted.push(row.model(Sealed::new()));
            } else {
                updated.push(self.database.encode_annotation_row(&row)?);
            }
        }
        self.delete_all(deleted).await?;
        self.update(updated).await
    }

    /// Deletes the annotations of a conversation's messages up to `seq`.
    pub(crate) async fn delete_annotations(
        &self,
        slot: Slot,
        conversation: &RowKey,
        seq: i64,
    ) -> Result<(), StoreError> {
        let rows = Entity::delete_many()
            .filter(Column::Slot.eq(RowSlot(slot)))
            .filter(Column::Conversation.eq(KeyedId(*conversation)))
            .filter(Column::Seq.lte(seq));
        self.delete(rows).await.map(drop)
    }

    /// Removes a deleted account's reactions to the messages after `after` and up to `until`, and all annotations of
    /// the `erased` ones among them. Returns the positions of the latter annotations' entries.
    pub(crate) async fn scrub_annotations(
        &mut self,
        (slot, conversation): (Slot, &RowKey),
        (mut after, until): (Seq, Seq),
        deletion: &Deletion,
        erased: &[Seq],
    ) -> Result<Vec<Seq>, StoreError> {
        let mut orphans = Vec::new();
        loop {
            let mut values = vec![(slot.0 as i32).into(), conversation.to_vec().into()];
            values.extend([signed(after.0), signed(until.0)].map(sea_orm::Value::from));
            let condition = "slot = ? AND conversation = ? AND seq > ? AND seq <= ?";
            let piece = self.find_piece(condition, "seq", values).await?;
            let mut changed = Vec::new();
            for row in piece.rows {
                let mut row = self.database.decode_annotation_row(row)?;
                after = row.seq;
                if erased.contains(&row.seq) {
                    orphans.extend(std::mem::take(&mut row.annotations).places());
                    changed.push(row);
                } else if let Some(left) = row.annotations.without_account(&deletion.account, deletion.sent) {
                    row.annotations = left;
                    changed.push(row);
                }
            }
            self.write_annotations(changed).await?;
            if piece.last {
                return Ok(orphans);
            }
        }
    }
}
