//! The key epochs of end-to-end encrypted conversations.

use tim_core::conversation::{ConversationState, shown_key_epoch, stored_key_epoch};

use crate::sql::admit::ConversationKey;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, KEY_EPOCH};
use crate::sql::error::StoreError;
use crate::sql::statement::signed;
use crate::sql::transaction::Transaction;

/// Returns a row for [`write()`].
pub(crate) fn row((slot, conversation): ConversationKey, state: &ConversationState) -> entity::KeyEpoch {
    entity::KeyEpoch {
        slot: RowSlot(slot),
        conversation: KeyedId(conversation),
        key_epoch: signed(state.key_epoch),
        version: signed(state.version.0),
    }
}

/// Reads the key epochs of encrypted conversations, in order. Without any it runs no statement.
pub(crate) async fn read(
    transaction: &Transaction,
    conversations: &[ConversationKey],
) -> Result<Vec<u64>, StoreError> {
    if conversations.is_empty() {
        return Ok(Vec::new());
    }
    let found = transaction.find_all::<entity::KeyEpoch>(conversations).await?;
    let epoch = |key: &ConversationKey| decode(transaction, found.get(key).map(|row| row.key_epoch));
    conversations.iter().map(epoch).collect()
}

/// Converts the `key_epoch` column of an encrypted conversation.
pub(crate) fn decode(transaction: &Transaction, stored: Option<i64>) -> Result<u64, StoreError> {
    match stored {
        Some(epoch) if epoch > 0 => Ok(shown_key_epoch(epoch.unsigned_abs(), transaction.rewind_epoch())),
        // A default would admit unencrypted messages.
        _ => Err(transaction
            .database
            .corrupt(&KEY_EPOCH, "an encrypted conversation has no key epoch")),
    }
}

/// Writes rows of [`row`], so that [`read`] returns their values until the next rewind.
pub(crate) async fn write(
    transaction: &mut Transaction,
    mut rows: Vec<entity::KeyEpoch>,
) -> Result<(), StoreError> {
    for row in &mut rows {
        let stored = stored_key_epoch(row.key_epoch.unsigned_abs(), transaction.rewind_epoch());
        row.key_epoch = signed(stored);
    }
    transaction.upsert(rows).await
}
