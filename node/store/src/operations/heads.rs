//! The cheap part of a session's periodic check: which conversations have grown.

use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::CONVERSATION;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::model::{Cells as _, cells, columns};
use crate::sql::statement::{join, row_source};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

columns! {
    struct KnownHead {
        slot: RowSlot,
        conversation: KeyedId,
        known: i64,
        place: i64,
    }
}

/// Returns for each conversation whether it certainly has no entry after the given one. A fence's refusal
/// gives `false`.
pub async fn ends_by(
    database: &Database,
    known: &[(ConversationId, Epoch, Seq)],
) -> Result<Vec<bool>, StoreError> {
    database
        .read(async |transaction| ends_by_in(transaction, known).await)
        .await
}

async fn ends_by_in(
    transaction: &mut Transaction,
    known: &[(ConversationId, Epoch, Seq)],
) -> Result<Vec<bool>, StoreError> {
    let uses = known
        .iter()
        .map(|(id, epoch, _)| (placement::slot(&id.0), *epoch));
    let uses: Vec<_> = uses.collect();
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let mut rows = Vec::with_capacity(known.len());
    for (index, ((conversation, _, seq), (slot, _))) in known.iter().zip(&uses).enumerate() {
        rows.push(KnownHead {
            slot: RowSlot(*slot),
            conversation: KeyedId(transaction.database.keys().conversation(conversation)),
            known: seq.0.cast_signed(),
            place: index as i64,
        });
    }
    rows.sort_unstable_by_key(|row| (row.slot.0, row.conversation.0));
    let (keys, values) = row_source(transaction.engine(), KnownHead::COLUMNS, cells(rows));
    let text = format!(
        "SELECT k.place FROM {keys} {join} tim_conversation c \
         ON c.slot = k.slot AND c.conversation = k.conversation AND c.head > k.known",
        join = join(transaction.engine()),
    );
    let grown: Vec<usize> = transaction.query(CONVERSATION.select(), &text, values).await?;
    let mut ends: Vec<bool> = admitted.iter().map(Result::is_ok).collect();
    for index in grown {
        ends[index] = false;
    }
    Ok(ends)
}
