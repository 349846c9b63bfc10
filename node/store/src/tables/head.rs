//! Rebuilds a conversation's row that is missing, or whose head is behind its entries.
//!
//! A commit writes both together, so only damage separates them. The next entry would then get a position
//! that is taken, and the conversation would accept nothing.

use tim_core::id::Slot;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, MESSAGE};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::schema::{ARCHIVED, ENCRYPTED, LANE, REPLICATED, ROOM_RELATIONS, SIGNED};
use crate::sql::transaction::Transaction;
use crate::tables::{replica, room};

/// The conversation's other rows are replaced only by higher versions, and some commits raise the version
/// without an entry. A rebuilt row therefore skips far more versions than can have followed its last entry.
const SKIPPED_VERSIONS: i64 = 1 << 24;

/// Returns the row that ends at the conversation's last entry, or `None` if the `stored` one covers it. The
/// caller has locked that row.
#[tim_macros::boxed]
pub(crate) async fn rebuilt_row(
    transaction: &Transaction,
    key: (Slot, RowKey),
    stored: Option<&entity::Conversation>,
) -> Result<Option<entity::Conversation>, StoreError> {
    let text = format!(
        "SELECT seq, timestamp_ns, version FROM tim_message \
         WHERE slot = ? AND conversation = ? AND lane = {LANE} ORDER BY seq DESC LIMIT 1"
    );
    let last: Option<(i64, i64, i64)> = transaction
        .first(MESSAGE.select(), &text, params![key.0, key.1])
        .await?;
    let Some((seq, timestamp_ns, version)) = last else {
        return Ok(None);
    };
    let mut relations = match stored {
        Some(row) if row.head >= seq => return Ok(None),
        Some(row) if row.head > 0 => row.relations,
        // Refusing a retry creates a row without entries, which knows as little as none.
        _ => derived_relations(transaction, key).await?,
    };
    if relations & ROOM_RELATIONS != 0 {
        // The entries that the row has missed may have archived the room, or brought it back.
        relations &= !ARCHIVED;
        if is_archived(transaction, key).await? {
            relations |= ARCHIVED;
        }
    }
    Ok(Some(entity::Conversation {
        slot: RowSlot(key.0),
        conversation: KeyedId(key.1),
        head: seq,
        last_timestamp_ns: timestamp_ns.max(stored.map_or(0, |row| row.last_timestamp_ns)),
        relations,
        version: version.max(stored.map_or(0, |row| row.version)) + SKIPPED_VERSIONS,
    }))
}

/// Returns whether a room's own row says that it is archived. An unreadable one does not stop the repair.
async fn is_archived(transaction: &Transaction, key: (Slot, RowKey)) -> Result<bool, StoreError> {
    let Some(row) = transaction.find::<entity::Room>(key).await? else {
        return Ok(false);
    };
    let decoded = room::decode(&transaction.database, &key.1, row.sealed);
    Ok(decoded.is_ok_and(|room| room.declared_state().archived))
}

/// Returns the flags that follow from the conversation's other rows. A direct conversation gets no
/// friendship, because the entry of a silent block does not show what it has changed.
async fn derived_relations(transaction: &Transaction, key: (Slot, RowKey)) -> Result<i16, StoreError> {
    let mut relations = 0;
    if transaction.find::<entity::Room>(key).await?.is_some() {
        relations |= ROOM_RELATIONS;
    }
    if transaction.find::<entity::KeyEpoch>(key).await?.is_some() {
        relations |= ENCRYPTED;
    }
    if let Some(stored) = replica::find(transaction, key.0, &key.1).await? {
        relations |= REPLICATED;
        if stored.replica.is_signed {
            relations |= SIGNED;
        }
    }
    Ok(relations)
}
