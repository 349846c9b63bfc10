//! A conversation's row, for writers other than the group commit.

use tim_core::conversation::ConversationState;
use tim_core::id::{ConversationId, Seq, Version};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, CONVERSATION, REPLICA};
use crate::sql::error::StoreError;
use crate::sql::read::{self, StoredState};
use crate::sql::schema::{ARCHIVED, ENCRYPTED, REPLICATED, SIGNED};
use crate::sql::transaction::Transaction;
use crate::tables::{key_epoch, replica};

/// Locks and reads a conversation's row with its replica, but without its room. Also returns whether it is a
/// room.
pub(crate) async fn lock(
    transaction: &Transaction,
    conversation: &ConversationId,
) -> Result<Option<(ConversationState, bool)>, StoreError> {
    let database = &transaction.database;
    let text = format!(
        "SELECT head, version, last_timestamp_ns, relations FROM tim_conversation \
         WHERE slot = ? AND conversation = ?{}",
        transaction.row_lock()
    );
    let values = transaction.conversation_key(conversation);
    let Some(row) = transaction
        .first::<StoredState>(CONVERSATION.select(), &text, values)
        .await?
    else {
        return Ok(None);
    };
    let mut state = row.state();
    state.is_archived_without_room = row.relations.is_archived;
    if row.relations.is_replicated {
        let key = database.keys().conversation(conversation);
        let stored = replica::find(transaction, placement::slot(&conversation.0), &key).await?;
        state.replica = Some(
            stored
                .ok_or_else(|| database.damaged(REPLICA.name))?
                .replica
                .into(),
        );
    }
    if row.relations.is_encrypted {
        let key = database.keys().conversation(conversation);
        let epochs = key_epoch::read(transaction, &[(placement::slot(&conversation.0), key)]).await?;
        state.key_epoch = epochs[0];
    }
    Ok(Some((state, row.relations.is_room())))
}

/// [`lock`] for many conversations in one statement. It returns only the *plain* ones, which are neither
/// replicated nor encrypted.
pub(crate) async fn lock_plain(
    transaction: &Transaction,
    conversations: &[ConversationId],
) -> Result<Vec<Option<(ConversationState, bool)>>, StoreError> {
    let database = &transaction.database;
    let keys = Vec::from_iter(conversations.iter().map(|id| database.key_of(id)));
    let rows = transaction.lock_all::<entity::Conversation>(&keys).await?;
    let mut states = Vec::with_capacity(keys.len());
    for key in &keys {
        let plain = rows
            .get(key)
            .filter(|row| row.relations & (REPLICATED | SIGNED | ENCRYPTED) == 0);
        let Some(row) = plain else {
            states.push(None);
            continue;
        };
        let direct = read::decode_relations(row.relations).map_err(|error| database.error(error))?;
        let state = ConversationState {
            head: Seq(row.head.unsigned_abs()),
            version: Version(row.version.unsigned_abs()),
            last_timestamp_ns: row.last_timestamp_ns,
            relations: direct.unwrap_or_default(),
            is_archived_without_room: row.relations & ARCHIVED != 0,
            ..ConversationState::default()
        };
        states.push(Some((state, direct.is_none())));
    }
    Ok(states)
}

/// Returns the next version of a conversation's row, with new relations. Its home then gets a conflict and
/// reloads it.
pub(crate) fn row(
    transaction: &Transaction,
    conversation: &ConversationId,
    state: &ConversationState,
    relations: i16,
) -> entity::Conversation {
    entity::Conversation {
        slot: RowSlot(placement::slot(&conversation.0)),
        conversation: KeyedId(transaction.database.keys().conversation(conversation)),
        head: state.head.0 as i64,
        last_timestamp_ns: state.last_timestamp_ns,
        relations: relations | read::flags(state),
        version: state.version.next().0 as i64,
    }
}
