//! Hides a direct conversation's past from the next owner of a deleted ID.
//!
//! The messages that the account received stay, for their sender. The ID gets a member row like that of a
//! room, whose only window opens after the newest entry. Direct conversations have no other such rows.

use tim_core::conversation::RoomMember;
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::tables::{conversation, room};

/// Hides the present entries of a conversation with another account from `account`. It follows
/// [`crate::erase::remove_traces`]. Safe to repeat.
pub async fn hide_history(
    database: &Database,
    epoch: Epoch,
    id: &ConversationId,
    account: &AccountId,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(&id.0, epoch, Access::Write).await?;
            if let Some((state, false)) = conversation::lock(transaction, id).await? {
                let mut member = RoomMember::non_member(account.clone());
                member.windows.open(state.head);
                let slot = placement::slot(&id.0);
                let key = database.keys().conversation(id);
                let row = room::member_row(database, slot, &key, &member, state.version.next().0 as i64)?;
                transaction.upsert(vec![row]).await?;
            }
            Ok(())
        })
        .await
}
