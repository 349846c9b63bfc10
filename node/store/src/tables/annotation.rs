//! The index of each message's edits and reactions: its stored form, and its removal.
//!
//! The group commit maintains the rows under the conversation's lock. [`crate::annotation::read()`] reads
//! them for history.

mod read;
pub(crate) mod separate;

use tim_core::conversation::{Annotations, UnlistedReaction};
use tim_core::id::{Seq, Slot};

use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::damage::Damage;
use crate::sql::entity::{self, ANNOTATION};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::deletion::Deletion;
use separate::Whose;

pub use read::{Annotated, read};
pub(crate) use read::{Prefetched, prefetch, read_in};

/// A row of `tim_annotation`.
#[derive(Debug, Clone)]
pub(crate) struct AnnotationRow {
    pub(crate) slot: Slot,
    pub(crate) conversation: RowKey,
    pub(crate) seq: Seq,
    pub(crate) annotations: Annotations,
    /// The reactions that were loaded into `annotations` from rows of their own, as they are stored.
    pub(crate) separate: Vec<UnlistedReaction>,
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

/// Encryption binds a value only to its conversation, so the value repeats the `seq`.
pub(crate) fn decrypt(
    database: &Database,
    conversation: &RowKey,
    seq: Seq,
    sealed: Vec<u8>,
) -> Result<Annotations, StoreError> {
    let plain = database.open_sealed(place(&ANNOTATION, &[conversation]), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&ANNOTATION);
    let (stored, mut annotations): (Seq, Annotations) = fields.required().map_err(undecodable)?;
    if stored != seq {
        return Err(database.corrupt(&ANNOTATION, "the value belongs to another message"));
    }
    let places: Vec<Option<Seq>> = fields.added().map_err(undecodable)?;
    for (reaction, seq) in annotations.reactions.values_mut().zip(places) {
        reaction.seq = seq;
    }
    annotations.unlisted = fields.added().map_err(undecodable)?;
    Ok(annotations)
}

/// Decodes all columns of a row.
pub(crate) fn decode_row(database: &Database, row: entity::Annotation) -> Result<AnnotationRow, StoreError> {
    let seq = Seq(row.seq.unsigned_abs());
    Ok(AnnotationRow {
        slot: row.slot.0,
        conversation: row.conversation.0,
        seq,
        annotations: decrypt(database, &row.conversation.0, seq, row.sealed)?,
        separate: Vec::new(),
        version: row.version,
    })
}

pub(crate) fn encode_row(database: &Database, row: &AnnotationRow) -> Result<entity::Annotation, StoreError> {
    let reactions = row.annotations.reactions.values();
    let fields = (
        row.seq,
        &row.annotations,
        Vec::from_iter(reactions.map(|reaction| reaction.seq)),
    );
    let keys = [&row.conversation];
    let unlisted = &row.annotations.unlisted;
    let sealed = if unlisted.is_empty() {
        database.encrypt(place(&ANNOTATION, &keys), &fields)?
    } else {
        database.encrypt(place(&ANNOTATION, &keys), &(fields, unlisted))?
    };
    Ok(row.model(sealed))
}

/// Stores changed rows under their next version, and deletes those that have become empty. The caller holds
/// the locks of their conversations.
pub(crate) async fn write(transaction: &mut Transaction, rows: Vec<AnnotationRow>) -> Result<(), StoreError> {
    write_rows(transaction, rows, false).await
}

/// [`write()`] for rows that may have gained reactions. All but the first few get rows of their own.
pub(crate) async fn write_growing(
    transaction: &mut Transaction,
    rows: Vec<AnnotationRow>,
) -> Result<(), StoreError> {
    let limits_lists = separate::is_enabled(&transaction.database);
    write_rows(transaction, rows, limits_lists).await
}

async fn write_rows(
    transaction: &mut Transaction,
    mut rows: Vec<AnnotationRow>,
    limits_lists: bool,
) -> Result<(), StoreError> {
    separate::write(transaction, &mut rows, limits_lists).await?;
    let mut deleted = Vec::new();
    let mut updated = Vec::new();
    for row in rows {
        // Where a repartition prevents deletions, an empty row stays until retention removes it.
        if row.annotations.is_empty() && transaction.may_delete(row.slot) {
            deleted.push(row.model(Sealed::new()));
        } else {
            updated.push(encode_row(&transaction.database, &row)?);
        }
    }
    transaction.delete_all(deleted).await?;
    transaction.update(updated).await
}

/// Deletes the annotations of a conversation's messages up to `seq`.
pub(crate) async fn delete(
    transaction: &Transaction,
    slot: Slot,
    conversation: &RowKey,
    seq: i64,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND seq <= ?";
    let deleted = transaction
        .delete_where(&ANNOTATION, condition, params![slot, conversation, seq])
        .await?;
    if deleted > 0 {
        separate::delete_through(transaction, (slot, *conversation), seq).await?;
    }
    Ok(())
}

/// Removes a deleted account's reactions to the messages after `after` and up to `until`, and all annotations
/// of the `erased` ones among them. Returns the positions of the latter annotations' entries.
pub(crate) async fn scrub(
    transaction: &mut Transaction,
    (slot, conversation): (Slot, &RowKey),
    (mut after, until): (Seq, Seq),
    deletion: &Deletion,
    erased: &[Seq],
    damage: &mut Damage,
) -> Result<Vec<Seq>, StoreError> {
    let mut orphans = Vec::new();
    loop {
        let mut values = params![slot, conversation];
        values.extend(params![after, until]);
        let condition = "slot = ? AND conversation = ? AND seq > ? AND seq <= ?";
        let piece = transaction
            .find_piece::<entity::Annotation>(condition, "seq", values)
            .await?;
        let mut changed = Vec::new();
        for row in piece.rows {
            after = Seq(row.seq.unsigned_abs());
            let Some(mut row) = damage.pass(decode_row(&transaction.database, row))? else {
                continue;
            };
            let is_erased = erased.contains(&row.seq);
            let whose = if is_erased {
                Whose::All
            } else {
                Whose::Accounts([deletion.account.clone()].into())
            };
            separate::load(transaction, &mut row, whose, damage).await?;
            if is_erased {
                orphans.extend(std::mem::take(&mut row.annotations).places());
                changed.push(row);
            } else if let Some(left) = row.annotations.without_account(&deletion.account, deletion.sent) {
                row.annotations = left;
                changed.push(row);
            }
        }
        write(transaction, changed).await?;
        if piece.last {
            return Ok(orphans);
        }
    }
}
