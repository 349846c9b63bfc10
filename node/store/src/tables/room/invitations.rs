//! Reads a room's open invitations. Each is a member row that points to the entry which names the inviter.

use tim_core::conversation::{Invitation, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch};

use super::load::{room_page, wanted_rooms};
use crate::sql::admit::Admitted;
use crate::sql::entity::ROOM_MEMBER;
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
                Some(&[Standing::INVITED]),
                (behind, limit),
            );
            let rows = page.await?.into_iter().map(|(_, row)| row).collect();
            invitations_of(transaction, conversation, rows).await
        })
        .await
}

/// Returns whether each conversation is a room with an open invitation.
pub async fn have_invitations(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let wanted = &wanted_rooms(database, conversations);
    let invited = &format!(
        " AND t.standing = {} GROUP BY k.place",
        Standing::INVITED.to_byte()
    );
    database
        .read(async |transaction| {
            let counts = transaction.admit_rows::<bool, u64, 1>(wanted, &ROOM_MEMBER, "COUNT(*)", invited);
            let (rows, mut found) = counts.await?;
            for (index, _) in rows {
                found[index] = Ok(true);
            }
            Ok(found)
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
