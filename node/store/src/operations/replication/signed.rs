//! Reads the state of signed logs, which conversations between addresses have.

use std::sync::Arc;

use tim_core::conversation::{ConversationState, EventRef};
use tim_core::id::{ConversationId, Epoch, Seq};
use tim_federation::Conversation;

use super::log::load_logs;
use crate::sql::admit::Admitted;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::room;

/// The extent of a signed log.
#[derive(Debug, Clone)]
pub struct SignedLog {
    pub name: Conversation,
    /// Its newest entry.
    pub head: Seq,
    /// The events that no other event depends on.
    pub heads: Vec<EventRef>,
}

/// Returns the extent of each conversation's log, or `None` if it has no signed event.
pub async fn signed_logs(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<Option<SignedLog>>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            signed_logs_in(transaction, conversations).await
        })
        .await
}

async fn signed_logs_in(
    transaction: &mut Transaction,
    conversations: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<Option<SignedLog>>>, StoreError> {
    let logs = load_logs(transaction, conversations.to_vec()).await?;
    let keys: Vec<RowKey> = logs
        .iter()
        .map(|log| log.as_ref().map(|log| log.key).unwrap_or_default())
        .collect();
    let mut states = Vec::with_capacity(logs.len());
    let mut rooms = KeyRows::new();
    for (index, log) in logs.into_iter().enumerate() {
        states.push(match log {
            Err(refusal) => Err(refusal),
            Ok(log) => {
                let replica = log.replica?;
                if replica.as_ref().is_some_and(|replica| replica.parties.is_none()) {
                    let row = rooms.row().number(index as i64);
                    row.number(i64::from(log.slot.0)).bytes(&log.key);
                }
                Ok(ConversationState {
                    head: log.head,
                    replica: replica.map(Arc::new),
                    ..ConversationState::default()
                })
            }
        });
    }
    for (index, room) in room::find_by(transaction, rooms, |index| keys[index]).await? {
        if let Ok(state) = &mut states[index] {
            state.room = Some(Arc::new(room));
        }
    }
    let extent = |state: ConversationState| {
        Some(SignedLog {
            name: Conversation::of(&state)?,
            head: state.head,
            heads: state.replica?.heads.clone(),
        })
    };
    Ok(states.into_iter().map(|state| state.map(extent)).collect())
}
