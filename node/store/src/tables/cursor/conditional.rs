//! Moves cursors on PostgreSQL without reading them first.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::{CursorAdvance, MemberKey};
use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::conditional::ConditionalUpdate;
use crate::sql::entity::MEMBER;
use crate::sql::error::StoreError;
use crate::sql::model::{Cells as _, cells, columns};
use crate::sql::transaction::Transaction;

columns! {
    struct CursorMove {
        slot: RowSlot,
        conversation: KeyedId,
        account: KeyedId,
        class: i16,
        expected: i64,
        target: i64,
        index: i32,
    }
}

static MOVE_CURSORS: ConditionalUpdate = ConditionalUpdate {
    table: &MEMBER,
    columns: CursorMove::COLUMNS,
    assignments: "position = k.target, version = t.version + 1",
    condition: "t.position = k.expected",
};

static TEXT: LazyLock<String> = LazyLock::new(|| MOVE_CURSORS.text_with_indexes());

/// Moves the cursors that are where their callers expect, and returns for each advance whether it was
/// applied.
///
/// Skips advances that share a cursor, which must be applied in order, and ranges that are being copied,
/// whose change records need the row's version.
pub(super) async fn move_expected_cursors(
    transaction: &Transaction,
    advances: &[CursorAdvance],
    keys: &[MemberKey],
    admitted: &[Admitted<()>],
) -> Result<Vec<bool>, StoreError> {
    let mut counts: HashMap<&MemberKey, usize> = HashMap::with_capacity(keys.len());
    for key in keys {
        *counts.entry(key).or_default() += 1;
    }
    let mut rows = Vec::with_capacity(keys.len());
    for (index, (advance, key)) in advances.iter().zip(keys).enumerate() {
        let is_copied = transaction
            .fences
            .iter()
            .any(|fence| fence.notes_changes(key.slot));
        if admitted[index].is_ok() && advance.from != advance.to && counts[key] == 1 && !is_copied {
            rows.push(CursorMove {
                slot: RowSlot(key.slot),
                conversation: KeyedId(key.conversation),
                account: KeyedId(key.account),
                class: key.class.into(),
                expected: advance.from.0.cast_signed(),
                target: advance.to.0.cast_signed(),
                index: index as i32,
            });
        }
    }
    transaction
        .update_if((&MOVE_CURSORS, &TEXT), cells(rows), keys.len())
        .await
}
