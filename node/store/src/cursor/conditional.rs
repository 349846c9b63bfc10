//! Moves cursors on PostgreSQL without reading them first.

use std::collections::HashMap;
use std::sync::LazyLock;

use tim_core::id::{Epoch, Slot};

use super::{CursorAdvance, MemberKey};
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{Kind, MEMBER};
use crate::sql::conditional::{ConditionalUpdate, INDEX, parameter};
use crate::transaction::Transaction;

static MOVE_CURSORS: ConditionalUpdate = ConditionalUpdate {
    table: &MEMBER,
    columns: &[
        parameter("slot", Kind::Int),
        parameter("conversation", Kind::Key),
        parameter("account", Kind::Key),
        parameter("class", Kind::Small),
        parameter("expected", Kind::Big),
        parameter("target", Kind::Big),
        INDEX,
    ],
    assignments: "position = k.target, version = t.version + 1",
    condition: "t.position = k.expected",
};

static TEXT: LazyLock<String> = LazyLock::new(|| MOVE_CURSORS.text(""));

impl Transaction {
    /// Moves the cursors that are where their callers expect, and returns for each advance whether it was applied.
    ///
    /// Skips advances that share a cursor, which must be applied in order, and ranges that are being copied, whose change
    /// records need the row's version.
    pub(super) async fn move_expected_cursors(
        &mut self,
        advances: &[CursorAdvance],
        keys: &[MemberKey],
        uses: &[(Slot, Epoch)],
    ) -> Result<Vec<bool>, StoreError> {
        let admitted = self.admit(uses, Access::Write).await?;
        #[cfg(feature = "planted-bugs")]
        let admitted = self
            .database
            .planted_admission(crate::sql::planted::PlantedBug::SkipCursorFence, admitted);
        let mut counts: HashMap<&MemberKey, usize> = HashMap::with_capacity(keys.len());
        for key in keys {
            *counts.entry(key).or_default() += 1;
        }
        let mut rows = Vec::with_capacity(keys.len());
        for (index, (advance, key)) in advances.iter().zip(keys).enumerate() {
            let is_copied = self.fences.iter().any(|fence| fence.notes_changes(key.slot));
            if admitted[index].is_ok() && advance.from != advance.to && counts[key] == 1 && !is_copied {
                let (from, to) = (advance.from.0.cast_signed(), advance.to.0.cast_signed());
                rows.push(key.row([from, to, index as i64]));
            }
        }
        self.update_if((&MOVE_CURSORS, &TEXT), rows, Vec::new(), keys.len())
            .await
    }
}
