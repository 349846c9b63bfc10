//! Erases the topic and the other details of a room whose last member has been deleted.

use tim_core::conversation::{ConversationState, EventRecord, Room, RoomProfile, Write};
use tim_core::id::{ConversationId, Epoch, Seq, Slot};

use super::entries::scrub_events;
use super::room::replace_room;
use crate::sql::damage::Damage;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::schema::ROOM_RELATIONS;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{conversation, room};

/// The events that one step scans.
const PAGE_EVENTS: u64 = 256;

/// Erases a cancelled room's details from the next page of its events, and at the end from its row. Returns
/// the last position scanned, or `None` at the end. Safe to repeat.
pub async fn room_details(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    behind: Seq,
) -> Result<Option<Seq>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            room_details_in(transaction, conversation, behind).await
        })
        .await
}

async fn room_details_in(
    transaction: &mut Transaction,
    id: &ConversationId,
    behind: Seq,
) -> Result<Option<Seq>, StoreError> {
    let Some((state, true)) = conversation::lock(transaction, id).await? else {
        return Ok(None);
    };
    let room = find_room(transaction, transaction.database.key_of(id)).await?;
    let Some(room) = room.filter(|room| room.cancelled && room.profile != RoomProfile::default()) else {
        return Ok(None);
    };
    if state.replica.is_some() && behind < state.head {
        let until = Seq(behind.0 + PAGE_EVENTS);
        scrub_profile(transaction, id, (behind, until)).await?;
        return Ok(Some(until));
    }
    replace_profile(transaction, id, &state, &room, RoomProfile::default()).await?;
    Ok(None)
}

pub(super) async fn find_room(
    transaction: &Transaction,
    (slot, key): (Slot, RowKey),
) -> Result<Option<Room>, StoreError> {
    let mut keys = KeyRows::new();
    keys.row().number(0).number(slot.0.into()).bytes(&key);
    let found = room::find_by(transaction, keys, |_| key).await?.pop();
    Ok(found.map(|(_, room)| room))
}

/// Removes the details from the events of a range of entries.
pub(super) async fn scrub_profile(
    transaction: &mut Transaction,
    id: &ConversationId,
    range: (Seq, Seq),
) -> Result<(), StoreError> {
    let change = |record: &EventRecord| {
        let mut left = record.clone();
        left.header
            .writes
            .retain(|write| !matches!(write, Write::Profile(_)));
        (left != *record).then_some(left)
    };
    let mut damage = Damage::default();
    scrub_events(transaction, id, range, &change, &mut damage).await?;
    damage.report(&transaction.database, transaction.database.key_of(id));
    Ok(())
}

/// Replaces the details in the row of a locked room.
pub(super) async fn replace_profile(
    transaction: &mut Transaction,
    id: &ConversationId,
    state: &ConversationState,
    room: &Room,
    profile: RoomProfile,
) -> Result<(), StoreError> {
    let left = Room {
        profile,
        ..room.clone()
    };
    let changed = conversation::row(transaction, id, state, ROOM_RELATIONS);
    transaction.upsert(vec![changed]).await?;
    let key = transaction.database.key_of(id);
    replace_room(
        transaction,
        key,
        room,
        &left,
        state.version.next().0.cast_signed(),
    )
    .await
}
