//! Repeats the withdrawals and erasures of one commit in a conversation. It adds no entry, because clients
//! fetch their history again after a rewind.

use tim_core::conversation::{ConversationState, EntryKind, RoomMember};
use tim_core::id::{AccountId, ConversationId, MessageKey, Seq};
use tim_core::withdrawal::ConversationWithdrawal;

use super::replicated;
use crate::operations::erase::replace_room;
use crate::sql::admit::ConversationKey;
use crate::sql::column::Sealed;
use crate::sql::damage::Damage;
use crate::sql::error::StoreError;
use crate::sql::log::{self, Replacement};
use crate::sql::schema::ROOM_RELATIONS;
use crate::sql::statement::KeyRows;
use crate::sql::transaction::Transaction;
use crate::tables::annotation::separate::{self, Whose};
use crate::tables::annotation::{self, AnnotationRow};
use crate::tables::{conversation, room};

#[tim_macros::boxed]
pub(super) async fn repeat(
    transaction: &mut Transaction,
    record: &ConversationWithdrawal,
) -> Result<(), StoreError> {
    let id = &record.conversation;
    // A federated conversation admits content by its present state. A write that came before the lost
    // messages have returned would void them, so it waits for `replicated::settle`.
    if let Some(events) = record.replicated.as_ref().filter(|events| !events.is_signed) {
        replicated::repeat_writes(transaction, record, &events.writes).await?;
    }
    let stored = conversation::lock(transaction, id).await?;
    let is_new = stored.is_none();
    let (state, is_room) = stored.unwrap_or_default();
    let is_lost = state.last_timestamp_ns < record.timestamp_ns;
    let mut is_changed = false;
    // Peers return an edit, and need its message for that.
    let is_alone = record.replicated.is_none();
    let edited: &[(Seq, MessageKey)] = if is_lost && is_alone { &record.edited } else { &[] };
    // A message's key tells it from a later one with its number, so an erasure needs no other check.
    for (seq, key) in [&record.erased[..], edited].concat() {
        is_changed |= erase_entry(transaction, id, &state, seq, Some(key)).await?;
    }
    if is_lost {
        for (seq, key, account) in &record.reactions {
            is_changed |= erase_reaction(transaction, id, &state, (*seq, *key), account).await?;
        }
        is_changed |= unpin(transaction, record, &state).await?;
    }
    let mut relations = state.relations;
    let has_registers = record.is_signed() || (!is_alone && state.replica.is_some());
    let lacks_access = is_lost && !has_registers;
    if lacks_access && is_room {
        is_changed |= repeat_in_room(transaction, record, &state).await?;
    } else if lacks_access {
        relations = record.repeated_relations(relations);
    }
    if !is_changed && relations == state.relations {
        return Ok(());
    }
    let stored = if is_room {
        ROOM_RELATIONS
    } else {
        i16::from(relations.to_byte())
    };
    let row = conversation::row(transaction, id, &state, stored);
    if is_new {
        transaction.insert_new(vec![row]).await
    } else {
        transaction.upsert(vec![row]).await
    }
}

/// Erases an entry with its edits and reactions, unless it is not the given `message`. Returns whether it was
/// there.
#[tim_macros::boxed]
async fn erase_entry(
    transaction: &mut Transaction,
    id: &ConversationId,
    state: &ConversationState,
    seq: Seq,
    message: Option<MessageKey>,
) -> Result<bool, StoreError> {
    let key = transaction.database.key_of(id);
    let version = state.version.next().0.cast_signed();
    let mut pending = vec![seq];
    let mut tombstones = Vec::new();
    while let Some(next) = pending.pop() {
        let found = log::annotated_at(transaction, &[(key, next)])
            .await?
            .pop()
            .flatten();
        let Some((sized, form, annotations)) = found else {
            continue;
        };
        let Some(stored) = transaction.stored_entry(id, sized).await? else {
            continue;
        };
        let (known, entry) = transaction.database.known_entry(&key.1, stored)?;
        if entry.kind == EntryKind::Tombstone
            || (next == seq && message.is_some_and(|message| entry.key != message))
        {
            continue;
        }
        let content = (&entry.erased(), known.content_hash);
        tombstones.push(Replacement::new(
            &transaction.database,
            key,
            form,
            content,
            version,
        )?);
        if let Some(annotations) = annotations {
            let mut row = annotation_row(transaction, key, next, annotations, Whose::All).await?;
            pending.extend(std::mem::take(&mut row.annotations).places());
            annotation::write(transaction, vec![row]).await?;
        }
    }
    if tombstones.is_empty() {
        return Ok(false);
    }
    log::replace(transaction, tombstones).await?;
    let filters = Vec::from_iter(log::filter::key_of(key, seq, state.head));
    log::filter::outdate(transaction, filters).await.map(|()| true)
}

/// Decodes the annotations of the message at `seq` from their value and version, and loads reactions.
async fn annotation_row(
    transaction: &Transaction,
    key: ConversationKey,
    seq: Seq,
    (sealed, version): (Sealed, i64),
    whose: Whose,
) -> Result<AnnotationRow, StoreError> {
    let mut row = AnnotationRow {
        slot: key.0,
        conversation: key.1,
        seq,
        annotations: annotation::decrypt(&transaction.database, &key.1, seq, sealed)?,
        separate: Vec::new(),
        version,
    };
    let mut damage = Damage::default();
    separate::load(transaction, &mut row, whose, &mut damage).await?;
    damage.report(&transaction.database, key);
    Ok(row)
}

/// Erases an account's reaction to a message. Returns whether it had one.
#[tim_macros::boxed]
async fn erase_reaction(
    transaction: &mut Transaction,
    id: &ConversationId,
    state: &ConversationState,
    target: (Seq, MessageKey),
    account: &AccountId,
) -> Result<bool, StoreError> {
    let (seq, message) = target;
    let key = transaction.database.key_of(id);
    let found = log::annotated_at(transaction, &[(key, seq)])
        .await?
        .pop()
        .flatten();
    let Some((sized, _, Some(annotations))) = found else {
        return Ok(false);
    };
    let Some(stored) = transaction.stored_entry(id, sized).await? else {
        return Ok(false);
    };
    let (_, entry) = transaction.database.known_entry(&key.1, stored)?;
    let own = Whose::Accounts([account.clone()].into());
    let mut row = annotation_row(transaction, key, seq, annotations, own).await?;
    let reaction = row.annotations.reactions.remove(account);
    let Some(reaction) = reaction.filter(|reaction| entry.key == message && !reaction.body.is_empty()) else {
        return Ok(false);
    };
    if let Some(place) = reaction.place() {
        erase_entry(transaction, id, state, place, None).await?;
    }
    annotation::write(transaction, vec![row]).await.map(|()| true)
}

/// Returns whether one of the messages was pinned.
#[tim_macros::boxed]
async fn unpin(
    transaction: &mut Transaction,
    record: &ConversationWithdrawal,
    state: &ConversationState,
) -> Result<bool, StoreError> {
    if record.unpinned.is_empty() {
        return Ok(false);
    }
    let key = transaction.database.key_of(&record.conversation);
    let keys = key_rows(
        key,
        Some(transaction.database.keys().account(&AccountId::system())),
    );
    let stored = room::members_by(transaction, keys, |_| key.1).await?.pop();
    let Some((_, mut row)) = stored else {
        return Ok(false);
    };
    let mut is_changed = false;
    for mid in &record.unpinned {
        is_changed |= row.pins.unpin(*mid, record.timestamp_ns);
    }
    if is_changed {
        let version = state.version.next().0.cast_signed();
        let changed = room::member_row(&transaction.database, key.0, &key.1, &row, version)?;
        transaction.upsert(vec![changed]).await?;
    }
    Ok(is_changed)
}

pub(super) fn key_rows((slot, conversation): ConversationKey, account: Option<[u8; 16]>) -> KeyRows {
    let mut keys = KeyRows::new();
    keys.row()
        .number(0)
        .number(i64::from(slot.0))
        .bytes(&conversation);
    if let Some(account) = account {
        keys.bytes(&account);
    }
    keys
}

#[tim_macros::boxed]
pub(super) async fn member_row(
    transaction: &Transaction,
    key: ConversationKey,
    account: &AccountId,
) -> Result<RoomMember, StoreError> {
    let keys = key_rows(key, Some(transaction.database.keys().account(account)));
    let stored = room::members_by(transaction, keys, |_| key.1).await?.pop();
    Ok(stored.map_or_else(|| RoomMember::non_member(account.clone()), |(_, row)| row))
}

/// Returns whether anything has changed.
#[tim_macros::boxed]
async fn repeat_in_room(
    transaction: &mut Transaction,
    record: &ConversationWithdrawal,
    state: &ConversationState,
) -> Result<bool, StoreError> {
    let key = transaction.database.key_of(&record.conversation);
    let version = state.version.next().0.cast_signed();
    let found = room::find_by(transaction, key_rows(key, None), |_| key.1)
        .await?
        .pop();
    let Some((_, before)) = found else {
        return Ok(false);
    };
    let mut after = before.clone();
    let mut is_changed = false;
    for member in &record.members {
        let stored = member_row(transaction, key, &member.account).await?;
        let mut row = stored.clone();
        member.repeat(&mut row, &mut after, state.head);
        if row != stored {
            is_changed = true;
            let changed = room::member_row(&transaction.database, key.0, &key.1, &row, version)?;
            transaction.upsert(vec![changed]).await?;
        }
    }
    if let Some(access) = &record.room {
        let keys = key_rows(key, Some(transaction.database.keys().account(access.founder())));
        let founder = room::members_by(transaction, keys, |_| key.1).await?.pop();
        access.repeat(
            &mut after,
            founder.is_some_and(|(_, row)| row.standing.is_member()),
        );
    }
    if after != before {
        replace_room(transaction, key, &before, &after, version).await?;
    }
    Ok(is_changed || after != before)
}
