//! The edits and reactions of a group commit. A batch without any, and without erasures, runs no statement for them.

use std::collections::BTreeMap;

use tim_core::conversation::{Annotations, ConversationState, EntryKind, Verdict};
use tim_core::id::{Seq, Version};

use super::Prepared;
use super::load::Target;
use super::write::rewritten_row;
use crate::annotation::AnnotationRow;
use crate::error::StoreError;
use crate::schema::MESSAGE;
use crate::statement::Row;
use crate::store::Database;
use crate::transaction::Transaction;

/// The most edits that are in memory at once while they are erased. Each can be as large as a message.
const EDITS_PER_QUERY: usize = 16;

/// The changed annotations of all conversations of a batch.
#[derive(Default)]
pub(super) struct AnnotationWrites {
    rows: Vec<AnnotationRow>,
    /// The messages with the content of their latest edit.
    edited: Vec<Row>,
    /// The stored edits and reactions to erase by conversation index and `seq`, with the conversation's new version.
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
            // A ciphertext is bound to its own entry.
            if let (Some(target), Some(edit), 0) = (target, edit, state.key_epoch)
                && let Some(entry) = database.edited(&target.entry, edit)
            {
                self.edited
                    .push(rewritten_row(database, one, target, &entry, state.version)?);
            }
            self.rows.push(AnnotationRow {
                slot: one.slot,
                conversation: one.conversation,
                seq,
                annotations: annotations.unwrap_or_default(),
                version: stored.map_or(0, |(_, version)| *version),
            });
        }
        Ok(())
    }
}

impl Transaction {
    pub(super) async fn write_annotated(
        &mut self,
        prepared: &[Prepared<'_>],
        writes: AnnotationWrites,
    ) -> Result<(), StoreError> {
        if writes.rows.is_empty() {
            return Ok(());
        }
        let edits: Vec<(usize, Seq)> = writes.erased_edits.keys().copied().collect();
        let mut rewritten = writes.edited;
        for chunk in edits.chunks(EDITS_PER_QUERY) {
            for (index, edit) in self.targets_at(prepared, chunk).await? {
                let version = writes.erased_edits.get(&(index, edit.known.seq));
                if let Some(version) = version.filter(|_| edit.known.kind != EntryKind::Tombstone) {
                    let erased = edit.entry.erased();
                    rewritten.push(rewritten_row(
                        &self.database,
                        &prepared[index],
                        &edit,
                        &erased,
                        *version,
                    )?);
                }
            }
        }
        self.upsert(&MESSAGE, rewritten).await?;
        self.write_annotations(writes.rows).await
    }
}
