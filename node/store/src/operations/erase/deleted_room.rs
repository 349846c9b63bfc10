//! Erases the content of deleted rooms.
//!
//! The commit that cancels a room also lists it as [`Kind::DeletedRooms`] in the account index, and the last
//! step of its erasure as [`Kind::ErasedRooms`]. A cancelled room in neither list is an *earlier* one: it was
//! deleted below [`ROOM_ERASURE_LEVEL`](crate::account_index::ROOM_ERASURE_LEVEL), and waits for an
//! administrator.
//!
//! Its notices stay, because they tell offline devices that the room is gone. Its messages become the
//! tombstones that readers have received in their place since the cancellation.

use std::collections::BTreeSet;

use tim_core::conversation::{ConversationState, Entry, Room, RoomProfile, SentMessages};
use tim_core::id::{ConversationId, Epoch, Seq, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_federation::RoomName;

use super::details::{find_room, replace_profile, scrub_profile};
use super::entries::{replace_entries, replacement};
use crate::sql::contents::unless_damaged;
use crate::sql::damage::Damage;
use crate::sql::entity::{self, ROOM, SEGMENT_ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::index_row::{IndexRow, Kind};
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Repair};
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{account_index, annotation, conversation, grant, mention, owed, room, segment};

/// About this many rooms are read in one step. A room's row can have 64 KiB.
const PAGE_ROOMS: usize = 250;

/// The result of one step of [`room_content`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoomErasure {
    /// The next step begins after this position.
    Continues(Seq),
    /// The room has not settled, another data centre lacks some of its entries, or its range is moving.
    Waits,
    Done,
}

/// Erases the next page of a deleted room after `behind`, and at the end its keys and details. It waits while
/// the room has an entry that is newer than `settled_ns`. Safe to repeat.
pub async fn room_content(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    behind: Seq,
    settled_ns: i64,
) -> Result<RoomErasure, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(&conversation.0, epoch).await? {
                return Ok(RoomErasure::Waits);
            }
            room_content_in(transaction, conversation, behind, settled_ns).await
        })
        .await
}

#[tim_macros::boxed]
async fn room_content_in(
    transaction: &mut Transaction,
    id: &ConversationId,
    behind: Seq,
    settled_ns: i64,
) -> Result<RoomErasure, StoreError> {
    let key = transaction.database.key_of(id);
    let Some((state, true)) = conversation::lock(transaction, id).await? else {
        return Ok(RoomErasure::Done);
    };
    // Another data centre may have found a successor for a deleted founder.
    let Some(room) = find_room(transaction, key).await?.filter(|room| room.cancelled) else {
        return Ok(RoomErasure::Done);
    };
    if is_deleted(&room) {
        if state.last_timestamp_ns > settled_ns
            || (state.replica.is_some() && owed::first_seq(transaction, key.0, &key.1).await?.is_some())
        {
            return Ok(RoomErasure::Waits);
        }
        if let Some(until) = segment::end_of_piece(transaction, key, behind).await? {
            erase_page(transaction, id, &state, (behind, until)).await?;
            return Ok(RoomErasure::Continues(until));
        }
        if state.key_epoch != 0
            && grant::delete(transaction, key, "1 = 1", Vec::new()).await? == Removal::Some
        {
            return Ok(RoomErasure::Continues(behind));
        }
        // A declared room's name stays taken, and queued webhook events need it and its tenant.
        let kept = RoomProfile {
            extra: room.declaration().map(|declaration| declaration.to_extra()),
            ..RoomProfile::default()
        };
        replace_profile(transaction, id, &state, &room, kept).await?;
    }
    let erased = IndexRow::of_deleted_room(key, Kind::ErasedRooms, 0);
    account_index::write_subjects(transaction, vec![erased]).await?;
    Ok(RoomErasure::Done)
}

/// A room between addresses is erased when its hosting ends.
fn is_deleted(room: &Room) -> bool {
    room.cancelled && RoomName::of(&room.id).is_none()
}

#[tim_macros::boxed]
async fn erase_page(
    transaction: &mut Transaction,
    id: &ConversationId,
    state: &ConversationState,
    (behind, until): (Seq, Seq),
) -> Result<(), StoreError> {
    let key = transaction.database.key_of(id);
    let mut tombstones = Vec::new();
    let mut mentioned = BTreeSet::new();
    let mut damage = Damage::default();
    for old in log::rewritable_within(transaction, key, (behind, until)).await? {
        let erase = |entry: &Entry| {
            if !entry.kind.ends_with_room() {
                return None;
            }
            let rows = mention::rows(&transaction.database, key, entry);
            mentioned.extend(rows.into_iter().map(|row| row.pseudonym.0));
            entry.without_account(&entry.sender, SentMessages::Erased, true)
        };
        let replaced = replacement(transaction, key, old, state.version, erase);
        tombstones.extend(damage.pass(replaced)?.flatten());
    }
    // Nothing in a deleted room is worth keeping for a repair from a backup.
    if damage.report(&transaction.database, key).is_some() {
        let repair = Repair {
            key,
            head: until,
            version: state.version.0.cast_signed(),
            timestamp_ns: state.last_timestamp_ns,
            unknown_keys: true,
            writes: true,
        };
        let mut next = Some(behind);
        while let Some(behind) = next.filter(|behind| *behind < until) {
            next = repair.step(transaction, behind).await?.next;
        }
    }
    if !tombstones.is_empty() {
        replace_entries(transaction, tombstones).await?;
        let filters = Vec::from_iter(log::filter::key_of(key, until, state.head));
        log::filter::outdate(transaction, filters).await?;
    }
    for pseudonym in mentioned {
        let condition = "slot = ? AND conversation = ? AND pseudonym = ? AND last_seq <= ?";
        let values = params![key.0, key.1, pseudonym, until];
        transaction
            .delete_where(&SEGMENT_ACCOUNT, condition, values)
            .await?;
    }
    annotation::delete(transaction, key.0, &key.1, until.0.cast_signed()).await?;
    if state.replica.is_some() {
        scrub_profile(transaction, id, (behind, until)).await?;
    }
    Ok(())
}

/// Counts the earlier deleted rooms in some slots, and returns the next slot.
pub async fn count_earlier_rooms(
    database: &Database,
    epoch: Epoch,
    from: Slot,
) -> Result<(usize, Slot), StoreError> {
    database
        .read(async |transaction| {
            let (rooms, next) = earlier_rooms(transaction, epoch, from).await?;
            Ok((rooms.len(), next))
        })
        .await
}

/// Queues the earlier deleted rooms in some slots for erasure. Returns their number and the next slot. Safe
/// to repeat.
pub async fn queue_earlier_rooms(
    database: &Database,
    epoch: Epoch,
    from: Slot,
) -> Result<(usize, Slot), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_all(&[from], epoch, Access::Write).await?;
            let (rooms, next) = earlier_rooms(transaction, epoch, from).await?;
            let count = rooms.len();
            account_index::write_subjects(transaction, rooms).await?;
            Ok((count, next))
        })
        .await
}

/// Returns the index rows that would queue them. Damaged rooms are left out.
#[tim_macros::boxed]
async fn earlier_rooms(
    transaction: &mut Transaction,
    epoch: Epoch,
    from: Slot,
) -> Result<(Vec<IndexRow>, Slot), StoreError> {
    let range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
    let range = transaction.first_slots(&ROOM, range, PAGE_ROOMS).await?;
    let rows: Vec<entity::Room> = transaction
        .find_where("slot >= ? AND slot < ?", range.values())
        .await?;
    let mut deleted = Vec::new();
    for row in rows {
        let key: (Slot, RowKey) = (row.slot.0, row.conversation.0);
        let room = unless_damaged(room::decode(&transaction.database, &key.1, row.sealed))?;
        if room.as_ref().is_some_and(is_deleted) {
            deleted.push(IndexRow::of_deleted_room(key, Kind::DeletedRooms, row.version));
        }
    }
    let keys = Vec::from_iter(deleted.iter().map(IndexRow::key));
    let indexed = transaction.find_all::<entity::AccountIndex>(&keys).await?;
    deleted.retain(|row| {
        !indexed
            .get(&row.key())
            .map(IndexRow::decode)
            .is_some_and(|row| row.is_of_deleted_room())
    });
    Ok((deleted, range.until))
}
