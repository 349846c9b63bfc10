//! Hides a direct conversation's past from the next owner of a deleted ID.
//!
//! The messages that the account received stay, for their sender. The ID gets a member row like that of a room, whose only window
//! opens after the newest entry. Direct conversations have no other such rows.

use tim_core::conversation::RoomMember;
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::error::StoreError;
use crate::fence::Access;
use crate::store::Database;

impl Database {
    /// Hides the present entries of a conversation with another account from `account`. It follows [`Self::remove_traces`].
    /// Safe to repeat.
    pub async fn hide_history(
        &self,
        epoch: Epoch,
        id: &ConversationId,
        account: &AccountId,
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(&id.0, epoch, Access::Write).await?;
            if let Some((state, false)) = transaction.lock_conversation(id).await? {
                let mut member = RoomMember::non_member(account.clone());
                member.windows.open(state.head);
                let (slot, key) = (placement::slot(&id.0), self.keys().conversation(id));
                let row = self.member_row(slot, &key, &member, state.version.next().0 as i64)?;
                transaction.upsert(vec![row]).await?;
            }
            Ok(())
        })
        .await
    }
}
