//! Reads a room's open invitations. Each is a member row that points to the entry which names the inviter.

use tim_core::conversation::{Invitation, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch};

use super::load::room_page;
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::log::{self, Content};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// Returns up to `limit` open invitations that follow the invitee `after`, in an order that is fixed but has
/// no meaning.
pub async fn invitations(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    after: Option<&AccountId>,
    limit: usize,
) -> Result<Vec<Invitation>, StoreError> {
    let behind = after.map(|account| database.keys().account(account));
    database
        .read(async |transaction| {
            let page = room_page(
                transaction,
                conversation,
                epoch,
                &[Standing::INVITED],
                (behind, limit),
            );
            let rows = page.await?.into_iter().map(|(_, row)| row).collect();
            invitations_of(transaction, conversation, rows).await
        })
        .await
}

async fn invitations_of(
    transaction: &Transaction,
    id: &ConversationId,
    invitees: Vec<RoomMember>,
) -> Result<Vec<Invitation>, StoreError> {
    let key = transaction.database.key_of(id);
    let wanted = Vec::from_iter(invitees.iter().map(|invitee| (key, invitee.invited_at)));
    let found = log::at(transaction, &wanted, Content::All).await?;
    let invitation = |(row, entry): (RoomMember, Option<SizedEntry>)| {
        let stored = entry.and_then(|entry| entry.small);
        let entry = stored.map(|stored| transaction.database.decrypt_entry(&key.1, stored));
        Ok(Invitation::of(row.account, entry.transpose()?.as_ref()))
    };
    invitees.into_iter().zip(found).map(invitation).collect()
}
