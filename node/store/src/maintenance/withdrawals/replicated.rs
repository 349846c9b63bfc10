//! Repeats register writes in a conversation that other data centres or clusters hold too, so that those
//! learn of them.

use tim_core::conversation::{ConversationState, EventRef, KnownEvent, Replica, Room, RoomMember, Write};
use tim_core::id::{AccountId, ConversationId};
use tim_core::withdrawal::{ConversationWithdrawal, ReplicatedWithdrawal};
use tim_federation::{Address, Conversation, RoomName};

use super::conversation::{key_rows, member_row};
use crate::operations::erase::replace_room;
use crate::sql::error::StoreError;
use crate::sql::schema::ROOM_RELATIONS;
use crate::sql::statement::{KeyRows, signed};
use crate::sql::transaction::Transaction;
use crate::tables::replica::{self, KNOWN_COLUMNS};
use crate::tables::{conversation, hosting_task, room};

/// Applies writes with their stamps, and has them sent to the other holders. Does nothing in a conversation
/// without a replica.
#[tim_macros::boxed]
pub(super) async fn repeat_writes(
    transaction: &mut Transaction,
    record: &ConversationWithdrawal,
    writes: &[(EventRef, Write)],
) -> Result<(), StoreError> {
    if writes.is_empty() {
        return Ok(());
    }
    let id = &record.conversation;
    let (state, is_room) = conversation::lock(transaction, id).await?.unwrap_or_default();
    let Some(stored) = state.replica.clone() else {
        return Ok(());
    };
    let mut replica = Replica::clone(&stored);
    let key = transaction.database.key_of(id);
    let mut federated = None;
    let mut relations = ROOM_RELATIONS;
    let mut is_changed = false;
    if is_room {
        let found = room::find_by(transaction, key_rows(key, None), |_| key.1).await?;
        if let Some((_, room)) = found.first() {
            federated = RoomName::of(&room.id).map(Conversation::Room);
            is_changed = repeat_in_room(transaction, (id, &state), (&mut replica, room), writes).await?;
        }
    } else {
        let mut after = state.relations;
        for (stamp, write) in writes {
            after = replica.repeat_in_chat(*stamp, write);
        }
        relations = i16::from(after.to_byte());
        // A baseline needs them.
        if let (None, Some((_, [one, other]))) = (&replica.parties, &record.relations) {
            replica.parties = Some((one.clone(), other.clone()));
        }
        let parties = replica.parties.as_ref();
        let addresses = parties.and_then(|(one, other)| Address::of(one).zip(Address::of(other)));
        federated = addresses.map(|(one, other)| Conversation::Direct(one, other));
    }
    if !is_changed && replica == *stored {
        return Ok(());
    }
    let federated = federated.filter(|_| replica.is_signed);
    replica::update(transaction, key.0, &key.1, move |own| *own = replica).await?;
    let row = conversation::row(transaction, id, &state, relations);
    transaction.upsert(vec![row]).await?;
    // Between data centres, the sweep sends the registers. Other clusters accept only signed events.
    if let Some(federated) = federated {
        hosting_task::queue_restatement(transaction, federated).await?;
    }
    Ok(())
}

/// Returns whether it has changed the room's row or a member's.
#[tim_macros::boxed]
async fn repeat_in_room(
    transaction: &mut Transaction,
    (id, state): (&ConversationId, &ConversationState),
    (replica, before): (&mut Replica, &Room),
    writes: &[(EventRef, Write)],
) -> Result<bool, StoreError> {
    let key = transaction.database.key_of(id);
    let version = state.version.next().0.cast_signed();
    let mut after = before.clone();
    let mut is_changed = false;
    for (stamp, write) in writes {
        let leaders: Vec<AccountId> = write.leaders().cloned().collect();
        let mut present = Vec::new();
        for leader in leaders {
            if member_row(transaction, key, &leader).await?.standing.is_member() {
                present.push(leader);
            }
        }
        let stored: Option<RoomMember> = match write.member() {
            Some(account) => Some(member_row(transaction, key, account).await?),
            None => None,
        };
        let mut row = stored.clone();
        replica.repeat_in_room((*stamp, write), (&mut after, state.head), row.as_mut(), &present);
        if let Some(row) = row.filter(|row| Some(row) != stored.as_ref()) {
            is_changed = true;
            let changed = room::member_row(&transaction.database, key.0, &key.1, &row, version)?;
            transaction.upsert(vec![changed]).await?;
        }
    }
    if after != *before {
        replace_room(transaction, key, before, &after, version).await?;
    }
    Ok(is_changed || after != *before)
}

/// Repeats the writes whose events no peer or device has returned. Returns whether the peers have, or will
/// get, all that the commit has withdrawn.
#[tim_macros::boxed]
pub(super) async fn settle(
    transaction: &mut Transaction,
    record: &ConversationWithdrawal,
    events: &ReplicatedWithdrawal,
) -> Result<bool, StoreError> {
    let id = &record.conversation;
    let stored = conversation::lock(transaction, id).await?;
    let Some(replica) = stored.and_then(|(state, _)| state.replica) else {
        return Ok(false);
    };
    let key = transaction.database.keys().conversation(id);
    let mut missing: Vec<EventRef> = events.writes.iter().map(|(stamp, _)| *stamp).collect();
    missing.extend(&events.targeting);
    missing.dedup();
    missing.retain(|event| !replica.floor.covers(event.mid));
    let mut keys = KeyRows::new();
    for event in &missing {
        keys.row().number(0).bytes(&key).number(signed(event.mid.0));
    }
    let query = replica::events_by_mid(transaction, KNOWN_COLUMNS, keys);
    let found: Vec<(usize, KnownEvent)> = transaction.fetch(query).await?;
    missing.retain(|event| found.iter().all(|(_, known)| known.event != *event));
    let mut writes = events.writes.clone();
    writes.retain(|(stamp, _)| missing.contains(stamp));
    repeat_writes(transaction, record, &writes).await?;
    // A restatement leaves out some writes, such as a member's departure.
    missing.retain(|event| events.is_signed || events.targeting.contains(event));
    Ok(missing.is_empty())
}
