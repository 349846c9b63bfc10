//! Erasure and retention in signed logs. Both delete content. Events and headers stay, because a new holder
//! needs the whole log.

use bytes::Bytes;
use sea_orm::{ColumnTrait as _, Condition, EntityTrait as _, QueryFilter as _, QuerySelect as _};
use tim_core::id::Slot;
use tim_federation::{Body, Erasure, MessageGroup};

use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::entity::event::{Column, Entity};
use crate::sql::entity::{self, EVENT, SIGNED_EVENT};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::transaction::Transaction;
use crate::tables::remote_usage::{self, UsageChanges};
use crate::tables::{replica, signed_event};

/// The events that are in memory at once. Each has up to 1 MiB.
const EVENTS_AT_ONCE: usize = 16;

/// Deletes the content of the events from `first` to `last`. The caller holds the conversation's lock in a
/// range that allows deletions.
pub(crate) async fn expire(
    transaction: &mut Transaction,
    (slot, conversation): (Slot, &RowKey),
    (first, last): (i64, i64),
) -> Result<(), StoreError> {
    let range = Condition::all()
        .add(Column::Slot.eq(RowSlot(slot)))
        .add(Column::Conversation.eq(KeyedId(*conversation)))
        .add(Column::Seq.between(first, last));
    let listed = range.clone().add(Column::Listed.eq(Flag(true)));
    transaction
        .update_where::<Entity>((Column::Listed, Flag(false)), listed)
        .await?;
    let events = Entity::find().select_only().column(Column::Event).filter(range);
    let events: Vec<RowKey> = transaction.select(events).await?;
    let keys = Vec::from_iter(events.into_iter().map(|event| (slot, *conversation, event)));
    let mut changes = UsageChanges::default();
    for keys in keys.chunks(EVENTS_AT_ONCE) {
        let mut rows = Vec::new();
        for row in transaction
            .lock_all::<entity::SignedEvent>(keys)
            .await?
            .into_values()
        {
            // A damaged row is not relayed either.
            let Ok(mut event) = signed_event::decode(&transaction.database, &row) else {
                continue;
            };
            let header = event.transfer.stored_header().ok();
            let target = match header.and_then(|header| header.target) {
                Some(target) => header_of(transaction, (slot, conversation), &target.id.0).await?,
                None => None,
            };
            if let Some(expired) = event.transfer.expired(target) {
                changes.refund(&event);
                event.transfer = expired;
                changes.charge(&event, 0);
                rows.push(signed_event::encode(&transaction.database, &event)?);
            }
        }
        transaction.update(rows).await?;
    }
    remote_usage::write(transaction, changes).await
}

/// Returns an event's signed header, unless it is missing or damaged.
async fn header_of(
    transaction: &Transaction,
    (slot, conversation): (Slot, &RowKey),
    event: &RowKey,
) -> Result<Option<Bytes>, StoreError> {
    let text = "SELECT event, message, header FROM tim_signed_event WHERE slot = ? AND conversation = ? AND event = ?";
    let values = params![slot, conversation, event];
    let row = transaction.first(SIGNED_EVENT.select(), text, values).await?;
    let found = row
        .and_then(|columns| signed_event::decode_header(&transaction.database, conversation, columns).ok());
    Ok(found.map(|(.., header)| header))
}

/// Deletes the oldest `limit` events of a conversation. Returns whether it had any.
pub(crate) async fn delete_oldest_events(
    transaction: &Transaction,
    (slot, conversation): (Slot, RowKey),
    limit: u32,
) -> Result<bool, StoreError> {
    let text = format!(
        "SELECT MAX(seq) FROM (SELECT seq FROM tim_event WHERE slot = ? AND conversation = ? \
         ORDER BY seq LIMIT {limit}) oldest"
    );
    let values = params![slot, conversation];
    let Some(Some(last)) = transaction.first(EVENT.select(), &text, values).await? else {
        return Ok(false);
    };
    replica::delete_events(transaction, slot, &conversation, last).await?;
    Ok(true)
}

/// Replaces the bodies of a group with the proof of their erasure. The caller holds the conversation's lock.
pub(crate) async fn erase_bodies(
    transaction: &mut Transaction,
    conversation: &RowKey,
    group: &MessageGroup,
    proof: Erasure,
    usage: &mut UsageChanges,
) -> Result<(), StoreError> {
    let body = Body::Erased(proof);
    let condition = "conversation = ? AND message = ? AND erased = 0";
    loop {
        let values = params![conversation, group];
        let mut piece = transaction
            .find_piece::<entity::SignedEvent>(condition, "event", values)
            .await?;
        for row in &mut piece.rows {
            // A damaged body is erased too, but stays charged.
            if let Ok(mut event) = signed_event::decode(&transaction.database, row) {
                usage.refund(&event);
                event.transfer.body = body.clone();
                usage.charge(&event, 0);
            }
            let keys = [conversation, &row.event.0, group];
            row.erased = Flag(true);
            row.body = transaction
                .database
                .encrypt(signed_event::place("body", &keys), &body)?;
        }
        transaction.update(piece.rows).await?;
        if piece.last {
            return Ok(());
        }
    }
}
