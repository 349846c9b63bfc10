//! Reads a room's open invitations. Each is a member row that points to the entry which names the inviter.

use tim_core::conversation::{Entry, Invitation, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use super::load::room_page;
use crate::sql::admit::BY_SEQ;
use crate::sql::entity::MESSAGE;
use crate::sql::entry::StoredEntry;
use crate::sql::error::StoreError;
use crate::sql::queries::Query;
use crate::sql::read;
use crate::sql::schema::LANE;
use crate::sql::statement::{KeyRows, join, key_rows, signed};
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
    let conversation = transaction.database.keys().conversation(id);
    let slot = placement::slot(&id.0);
    let mut keys = KeyRows::new();
    for (place, invitee) in invitees.iter().enumerate() {
        keys.row()
            .number(place as i64)
            .number(i64::from(slot.0))
            .bytes(&conversation)
            .number(signed(invitee.invited_at.0));
    }
    let query = Query::over(keys, MESSAGE.select(), || {
        format!(
            "SELECT k.place, {entry} FROM {keys} {join} tim_message m \
             ON m.slot = k.slot AND m.conversation = k.conversation AND m.lane = {LANE} AND m.seq = k.seq",
            entry = read::ENTRY_COLUMNS,
            keys = key_rows(transaction.engine(), &BY_SEQ),
            join = join(transaction.engine()),
        )
    });
    let mut entries: Vec<Option<Entry>> = vec![None; invitees.len()];
    for (index, stored) in transaction.fetch::<(usize, StoredEntry)>(query).await? {
        entries[index] = Some(transaction.database.decrypt_entry(&conversation, stored)?);
    }
    let pairs = invitees.into_iter().zip(entries);
    Ok(pairs
        .map(|(row, entry)| Invitation::of(row.account, entry.as_ref()))
        .collect())
}
