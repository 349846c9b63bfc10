//! Finds the stored message that a submission repeats.

use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ContentHash, ConversationId, Epoch};

use crate::sql::dsn::Engine;
use crate::sql::entity::MESSAGE;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::SIZED_COLUMNS;
use crate::sql::param::{param, params};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The most entries with one client ID that are read to find a sender's. The members of a room may all count
/// from 1.
const SAME_ID_MAX: usize = 32;

/// Returns the entry with this sender, client ID and content hash, which may be a tombstone.
pub async fn entry(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    (sender, client_id, content): (&AccountId, i64, ContentHash),
) -> Result<Option<Entry>, StoreError> {
    let client_key = database.keys().client(conversation, sender, client_id, &content);
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let found = entry_by_client_key(transaction, conversation, &client_key).await?;
            Ok(found.map(|(entry, _)| entry))
        })
        .await
}

/// Returns a message or tombstone with this sender and client ID, whatever its content, and its content hash.
/// Prefers the one with [`ContentHash::ANY`].
pub async fn message_with_id(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    (sender, client_id): (&AccountId, i64),
) -> Result<Option<(Entry, ContentHash)>, StoreError> {
    let key = database.keys().conversation(conversation);
    let preferred = database
        .keys()
        .client(conversation, sender, client_id, &ContentHash::ANY);
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let mut client_keys = client_keys(transaction, &key, client_id).await?;
            if !client_keys.is_empty() {
                client_keys.retain(|other| *other != preferred);
                client_keys.insert(0, preferred);
            }
            // One at a time, because each row can be as large as a message.
            for client_key in client_keys {
                let found = entry_by_client_key(transaction, conversation, &client_key).await?;
                if let Some(found) =
                    found.filter(|(entry, _)| entry.sender == *sender && is_or_was_message(entry.kind))
                {
                    return Ok(Some(found));
                }
            }
            Ok(None)
        })
        .await
}

fn is_or_was_message(kind: EntryKind) -> bool {
    use EntryKind::{Application, RoomApplication, System, Tombstone};
    kind.is_message() || matches!(kind, Application | RoomApplication | System | Tombstone)
}

#[tim_macros::boxed]
async fn entry_by_client_key(
    transaction: &Transaction,
    conversation: &ConversationId,
    client_key: &RowKey,
) -> Result<Option<(Entry, ContentHash)>, StoreError> {
    let key = transaction.database.keys().conversation(conversation);
    let mut values = params![key, client_key];
    let matches = match transaction.engine() {
        // The order rules out the primary key, also in a plan that was made for an empty table.
        Engine::Postgres => {
            values.push(param(client_key));
            "BETWEEN ? AND ? ORDER BY m.client_key LIMIT 1"
        }
        Engine::Sqlite | Engine::MySql => "= ?",
    };
    let text = format!(
        "SELECT {SIZED_COLUMNS} FROM tim_message m WHERE m.conversation = ? AND m.client_key {matches}"
    );
    let Some(sized) = transaction.first(MESSAGE.select(), &text, values).await? else {
        return Ok(None);
    };
    let Some(stored) = transaction.stored_entry(conversation, sized).await? else {
        return Ok(None);
    };
    let (known, entry) = transaction.database.known_entry(&key, stored)?;
    Ok(Some((entry, known.content_hash)))
}

/// A client key begins with the client's ID.
async fn client_keys(
    transaction: &Transaction,
    conversation: &RowKey,
    client_id: i64,
) -> Result<Vec<RowKey>, StoreError> {
    let mut values = params![conversation];
    values.extend([[0; 8], [0xff; 8]].map(|rest| [client_id.to_be_bytes(), rest].concat().into()));
    let text = format!(
        "SELECT client_key FROM tim_message WHERE conversation = ? AND client_key BETWEEN ? AND ? \
         ORDER BY client_key LIMIT {SAME_ID_MAX}"
    );
    transaction.query(MESSAGE.select(), &text, values).await
}
