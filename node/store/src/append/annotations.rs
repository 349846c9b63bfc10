//! The edits and reactions of a group commit. A batch without any, and without erasures, runs no statement for them.

use std::collections::BTreeMap;

use tim_core::conversation::{Annotations, EntryKind};
use tim_core::id::{Seq, Version};

use super::Prepared;
use super::load::Target;
use super::write::tombstone_row;
use crate::annotation::AnnotationRow;
use crate::error::StoreError;
use crate::schema::MESSAGE;
use crate::transaction::Transaction;

/// The most edits that are in memory at once while they are erased. Each can be as large as a message.
const EDITS_PER_QUERY: usize = 16;

/// The changed annotations of all conversations of a batch.
#[derive(Default)]
pub(super) struct AnnotationWrites {
    rows: Vec<AnnotationRow>,
    /// The stored edits of erased messages by conversation index and `seq`, with the conversation's new version.
    erased_edits: BTreeMap<(usize, Seq), Version>,
}

impl AnnotationWrites {
    /// Records the decision for one conversation. `None` stands for an erased message.
    pub(super) fn add(
        &mut self,
        (index, one): (usize, &Prepared<'_>),
        decided: Vec<(Seq, Option<Annotations>)>,
        targets: &[Target],
        version: Version,
    ) {
        for (seq, annotations) in decided {
            let target = targets.iter().find(|target| target.known.seq == seq);
            let stored = target.and_then(|target| target.annotations.as_ref());
            match (stored, &annotations) {
                (None, None) => continue,
                (Some((stored, _)), None) => {
                    let edits = stored.edits.values().map(|edit| ((index, *edit), version));
                    self.erased_edits.extend(edits);
                }
                (_, Some(_)) => {}
            }
            self.rows.push(AnnotationRow {
                slot: one.slot,
                conversation: one.conversation,
                seq,
                annotations: annotations.unwrap_or_default(),
                version: stored.map_or(0, |(_, version)| *version),
            });
        }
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
        let mut tombstones = Vec::new();
        for chunk in edits.chunks(EDITS_PER_QUERY) {
            for (index, edit) in self.targets_at(prepared, chunk).await? {
                let version = writes.erased_edits.get(&(index, edit.known.seq));
                if let Some(version) = version.filter(|_| edit.known.kind != EntryKind::Tombstone) {
                    tombstones.push(tombstone_row(&prepared[index], &edit, *version));
                }
            }
        }
        self.upsert(&MESSAGE, tombstones).await?;
        self.write_annotations(writes.rows).await
    }
}
