//! A conversation's row, for writers other than the group commit.

use tim_core::conversation::ConversationState;
use tim_core::id::ConversationId;
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, CONVERSATION, REPLICA};
use crate::sql::error::StoreError;
use crate::sql::read::{self, StoredState};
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
