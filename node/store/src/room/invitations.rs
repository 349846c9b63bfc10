//! Reads a room's open invitations. Each is a member row that points to the entry which names the inviter.

use tim_core::conversation::{Entry, Invitation, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::entity::MESSAGE;
use crate::entry::StoredEntry;
use crate::error::StoreError;
use crate::queries::Query;
use crate::read;
use crate::replication::rows::{BY_SEQ, signed};
use crate::schema::LANE;
use crate::statement::{KeyRows, join, key_rows};
use crate::store::Database;
use crate::transaction::Transaction;

impl Database {
    /// Returns up to `limit` open invitations that follow the invitee `after`, in an order that is fixed but has no meaning.
    pub async fn invitations(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        after: Option<&AccountId>,
        limit: usize,
    ) -> Result<Vec<Invitation>, StoreError> {
        let behind = after.map(|account| self.keys().account(account));
        self.read(async |transaction| {
            let page = transaction.room_page(conversation, epoch, &[Standing::INVITED], (behind, limit));
            let rows = page.await?.into_iter().map(|(_, row)| row).collect();
            transaction.invitations_of(conversation, rows).await
        })
        .await
    }
}

impl Transaction {
    async fn invitations_of(
        &self,
        id: &ConversationId,
        invitees: Vec<RoomMember>,
    ) -> Result<Vec<Invitation>, StoreError> {
        let (conversation, slot) = (self.database.keys().conversation(id), placement::slot(&id.0));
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
                keys = key_rows(self.engine(), &BY_SEQ),
                join = join(self.engine()),
            )
        });
        let mut entries: Vec<Option<Entry>> = vec![None; invitees.len()];
        for (index, stored) in self.fetch::<(usize, StoredEntry)>(query).await? {
            entries[index] = Some(self.database.decrypt_entry(&conversation, stored)?);
        }
        let pairs = invitees.into_iter().zip(entries);
        Ok(pairs
            .map(|(row, entry)| Invitation::of(row.account, entry.as_ref()))
            .collect())
    }
}
