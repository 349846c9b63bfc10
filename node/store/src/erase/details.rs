//! Erases the topic and the other details of a room whose last member has been deleted.

use tim_core::conversation::{Room, RoomProfile, Write};
use tim_core::id::{ConversationId, Epoch, Seq};

use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::ROOM_RELATIONS;
use crate::statement::KeyRows;
use crate::store::Database;
use crate::transaction::Transaction;

/// The events that one step scans.
const PAGE_EVENTS: u64 = 256;

impl Database {
    /// Erases a cancelled room's details from the next page of its events, and at the end from its row. Returns the last position
    /// scanned, or `None` at the end. Safe to repeat.
    pub async fn erase_room_details(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        behind: Seq,
    ) -> Result<Option<Seq>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            transaction.erase_room_details(conversation, behind).await
        })
        .await
    }
}

impl Transaction {
    async fn erase_room_details(
        &mut self,
        id: &ConversationId,
        behind: Seq,
    ) -> Result<Option<Seq>, StoreError> {
        let Some((state, true)) = self.lock_conversation(id).await? else {
            return Ok(None);
        };
        let ((slot, key), mut keys) = (self.database.key_of(id), KeyRows::new());
        keys.row().number(0).number(slot.0.into()).bytes(&key);
        let room = self.rooms_by(keys, |_| key).await?.pop().map(|(_, room)| room);
        let Some(room) = room.filter(|room| room.cancelled && room.profile != RoomProfile::default()) else {
            return Ok(None);
        };
        if state.replica.is_some() && behind < state.head {
            let until = Seq(behind.0 + PAGE_EVENTS);
            self.scrub_events(id, (behind, until), &|record| {
                let mut left = record.clone();
                left.header
                    .writes
                    .retain(|write| !matches!(write, Write::Profile(_)));
                (left != *record).then_some(left)
            })
            .await?;
            return Ok(Some(until));
        }
        let left = Room {
            profile: RoomProfile::default(),
            ..room.clone()
        };
        let changed = self.conversation_row(id, &state, ROOM_RELATIONS);
        self.upsert(vec![changed]).await?;
        self.replace_room((slot, key), &room, &left, state.version.next().0.cast_signed())
            .await?;
        Ok(None)
    }
}
