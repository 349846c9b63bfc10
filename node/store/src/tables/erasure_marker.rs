//! The erasure marker of a conversation. It changes when an account's deletion erases content, because no
//! notice announces that.
//!
//! It is a row of `tim_trimmed` in the conversation's slot, under a key of its own. Repartitions, backups and
//! joins copy that table by slot, so they keep the marker.

use tim_core::id::{AccountId, ConversationId, Seq, Slot};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::transaction::Transaction;

/// A conversation's erasure marker. It is stored in `tim_trimmed`, under a key that no conversation has.
#[derive(Default)]
struct Marker {
    hash: i64,
    version: i64,
}

impl Marker {
    fn of(row: &entity::Trimmed) -> Self {
        Self {
            hash: row.up_to,
            version: row.version,
        }
    }

    fn row(self, (slot, key): (Slot, RowKey)) -> entity::Trimmed {
        entity::Trimmed {
            slot: RowSlot(slot),
            conversation: KeyedId(key),
            up_to: self.hash,
            version: self.version,
        }
    }
}

/// Returns the markers of conversations in order; 0 for one without erasures.
pub(crate) async fn read(
    transaction: &Transaction,
    conversations: &[ConversationId],
) -> Result<Vec<u64>, StoreError> {
    let keys: Vec<_> = conversations
        .iter()
        .map(|id| marker_key(transaction, id))
        .collect();
    let found = transaction.find_all::<entity::Trimmed>(&keys).await?;
    let marker = |key| {
        found
            .get(key)
            .map_or(0, |row| Marker::of(row).hash.unsigned_abs())
    };
    Ok(keys.iter().map(marker).collect())
}

/// Records the erasure of an account's entries in locked conversations, each up to a position.
///
/// The value is a hash chain. Counters of two data centres could be equal after different erasures.
#[tim_macros::boxed]
pub(crate) async fn change(
    transaction: &mut Transaction,
    account: &AccountId,
    erased: &[(ConversationId, Seq)],
) -> Result<(), StoreError> {
    let keys = Vec::from_iter(erased.iter().map(|(id, _)| marker_key(transaction, id)));
    let stored = transaction.find_all::<entity::Trimmed>(&keys).await?;
    let account = transaction.database.keys().account(account);
    let mut rows = Vec::with_capacity(keys.len());
    for (key, (_, until)) in keys.into_iter().zip(erased) {
        let mut marker = stored.get(&key).map(Marker::of).unwrap_or_default();
        let chain = [&marker.hash.to_be_bytes()[..], &account, &until.0.to_be_bytes()].concat();
        marker.hash = (placement::hash(&chain) >> 1).cast_signed();
        rows.push(marker.row(key));
    }
    transaction.update(rows).await
}

pub(crate) async fn delete(
    transaction: &Transaction,
    conversation: &ConversationId,
) -> Result<(), StoreError> {
    transaction
        .delete_by_key::<entity::Trimmed>(marker_key(transaction, conversation))
        .await
}

fn marker_key(transaction: &Transaction, conversation: &ConversationId) -> (Slot, RowKey) {
    let key = transaction.database.keys().erasure_marker(conversation);
    (placement::slot(&conversation.0), key)
}
