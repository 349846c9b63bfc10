//! The edits and reactions of a group commit. A batch without any, and without erasures, runs no statement
//! for them.

use std::collections::BTreeMap;

use tim_core::conversation::{Annotations, ConversationState, Entry, EntryKind, Verdict};
use tim_core::id::{Seq, Version};

use super::Prepared;
use super::load::{Target, targets_at};
use super::write::replacement;
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::log::filter::{self, FilterKey};
use crate::sql::log::{self, Replacement};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::annotation::{self, AnnotationRow};
use crate::tables::{message, segment};

/// The edits and reactions that one query reads in order to erase them. It leaves out large contents.
const EDITS_PER_QUERY: usize = 128;

/// The edit of a large message, which is read again to merge the two.
struct LargeEdit {
    /// The index of its conversation.
    index: usize,
    target: Target,
    edit: Entry,
    version: Version,
}

/// The changed annotations of all conversations of a batch.
#[derive(Default)]
pub(super) struct AnnotationWrites {
    rows: Vec<AnnotationRow>,
    /// The index rows of reactions to older messages of rooms.
    segments: Vec<entity::SegmentAccount>,
    /// The messages with the content of their latest edit.
    edited: Vec<Replacement>,
    large_edits: Vec<LargeEdit>,
    /// The search filters that cover the edited messages.
    filters: Vec<FilterKey>,
    /// The stored edits and reactions to erase by conversation index and `seq`, with the conversation's new
    /// version.
    erased_edits: BTreeMap<(usize, Seq), Version>,
}

impl AnnotationWrites {
    /// Records the decision for one conversation. `None` stands for an erased message.
    pub(super) fn add(
        &mut self,
        database: &Database,
        (index, one): (usize, &Prepared<'_>),
        (verdicts, state): (&[Verdict], &ConversationState),
        decided: Vec<(Seq, Option<Annotations>)>,
        targets: &[Target],
    ) -> Result<(), StoreError> {
        let mut edits = BTreeMap::new();
        for verdict in verdicts {
            if let Verdict::Store {
                entry, erases_edits, ..
            } = verdict
            {
                self.erased_edits
                    .extend(erases_edits.iter().map(|seq| ((index, *seq), state.version)));
                edits.extend(entry.kind.is_extension().then_some((entry.seq, entry)));
            }
        }
        for (seq, annotations) in decided {
            let target = targets.iter().find(|target| target.known.seq == seq);
            let stored = target.and_then(|target| target.annotations.as_ref());
            if stored.is_none() && annotations.is_none() {
                continue;
            }
            let edit = annotations
                .as_ref()
                .and_then(|annotations| edits.get(&annotations.latest_edit()?));
            if edit.is_some() {
                self.filters
                    .extend(filter::key_of((one.slot, one.conversation), seq, state.head));
            }
            // A ciphertext is bound to its own entry.
            if let (Some(target), Some(edit), 0) = (target, edit, state.key_epoch) {
                self.add_edit(database, (index, one), target, edit, state.version)?;
            }
            for account in annotations
                .iter()
                .flat_map(|annotations| annotations.reactions.keys())
            {
                if stored.is_none_or(|(stored, _)| !stored.reactions.contains_key(account)) {
                    let row =
                        segment::reaction_row(database, (one.slot, one.conversation), account, seq, state);
                    self.segments.extend(row);
                }
            }
            self.rows.push(AnnotationRow {
                slot: one.slot,
                conversation: one.conversation,
                seq,
                annotations: annotations.unwrap_or_default(),
                separate: target.map_or_else(Vec::new, |target| target.separate.clone()),
                version: stored.map_or(0, |(_, version)| *version),
            });
        }
        Ok(())
    }

    fn add_edit(
        &mut self,
        database: &Database,
        (index, one): (usize, &Prepared<'_>),
        target: &Target,
        edit: &Entry,
        version: Version,
    ) -> Result<(), StoreError> {
        let Some(message) = &target.small else {
            let target = Target {
                known: target.known.clone(),
                form: target.form,
                tombstone: target.tombstone.clone(),
                small: None,
                annotations: None,
                has_damaged_annotations: false,
                separate: Vec::new(),
            };
            self.large_edits.push(LargeEdit {
                index,
                target,
                edit: edit.clone(),
                version,
            });
            return Ok(());
        };
        if let Some(entry) = database.edited(message, edit) {
            self.edited
                .push(replacement(database, one, target, &entry, version)?);
        }
        Ok(())
    }
}

#[tim_macros::boxed]
pub(super) async fn write_annotated(
    transaction: &mut Transaction,
    prepared: &[Prepared<'_>],
    writes: AnnotationWrites,
) -> Result<(), StoreError> {
    if writes.rows.is_empty() {
        return Ok(());
    }
    let edits: Vec<(usize, Seq)> = writes.erased_edits.keys().copied().collect();
    let mut rewritten = writes.edited;
    for chunk in edits.chunks(EDITS_PER_QUERY) {
        for (index, edit) in targets_at(transaction, prepared, chunk).await? {
            let version = writes.erased_edits.get(&(index, edit.known.seq));
            if let Some(version) = version.filter(|_| edit.known.kind != EntryKind::Tombstone) {
                rewritten.push(replacement(
                    &transaction.database,
                    &prepared[index],
                    &edit,
                    &edit.tombstone,
                    *version,
                )?);
            }
        }
    }
    log::replace(transaction, rewritten).await?;
    for large in writes.large_edits {
        merge_large_edit(transaction, &prepared[large.index], &large).await?;
    }
    filter::outdate(transaction, writes.filters).await?;
    transaction.insert_absent(writes.segments).await?;
    annotation::write_growing(transaction, writes.rows).await
}

/// Writes the row at once, so that only one large message is in memory.
async fn merge_large_edit(
    transaction: &mut Transaction,
    one: &Prepared<'_>,
    large: &LargeEdit,
) -> Result<(), StoreError> {
    let message = message::entry_at(transaction, &one.batch.conversation, large.target.known.seq).await?;
    let Some(entry) = message.and_then(|message| transaction.database.edited(&message, &large.edit)) else {
        return Ok(());
    };
    let row = replacement(&transaction.database, one, &large.target, &entry, large.version)?;
    log::replace(transaction, vec![row]).await
}
