//! Retention in signed logs. Events and headers stay, because a new holder needs the whole log; content is deleted.

use bytes::Bytes;
use sea_orm::{ColumnTrait as _, Condition, EntityTrait as _, QueryFilter as _, QuerySelect as _};
use tim_core::id::Slot;

use super::usage::UsageChanges;
use crate::column::{Flag, KeyedId, RowSlot};
use crate::entity::event::{Column, Entity};
use crate::entity::{self, EVENT, SIGNED_EVENT};
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::transaction::Transaction;

/// The events that are in memory at once. Each has up to 1 MiB.
const EVENTS_AT_ONCE: usize = 16;

impl Transaction {
    /// Deletes the content of the events from `first` to `last`. The caller holds the conversation's lock in a range that is
    /// not being copied.
    pub(crate) async fn expire_events(
        &mut self,
        (slot, conversation): (Slot, &RowKey),
        (first, last): (i64, i64),
    ) -> Result<(), StoreError> {
        let range = Condition::all()
            .add(Column::Slot.eq(RowSlot(slot)))
            .add(Column::Conversation.eq(KeyedId(*conversation)))
            .add(Column::Seq.between(first, last));
        let listed = range.clone().add(Column::Listed.eq(Flag(true)));
        self.update_where::<Entity>((Column::Listed, Flag(false)), listed)
            .await?;
        let events = Entity::find().select_only().column(Column::Event).filter(range);
        let events: Vec<RowKey> = self.select(events).await?;
        let keys = Vec::from_iter(events.into_iter().map(|event| (slot, *conversation, event)));
        let mut changes = UsageChanges::default();
        for keys in keys.chunks(EVENTS_AT_ONCE) {
            let mut rows = Vec::new();
            for row in self.lock_all::<entity::SignedEvent>(keys).await?.into_values() {
                // A damaged row is not relayed either.
                let Ok(mut event) = self.database.signed_row(&row) else {
                    continue;
                };
                let header = event.transfer.stored_header().ok();
                let target = match header.and_then(|header| header.target) {
                    Some(target) => self.header_of((slot, conversation), &target.id.0).await?,
                    None => None,
                };
                if let Some(expired) = event.transfer.expired(target) {
                    changes.refund(&event);
                    event.transfer = expired;
                    changes.charge(&event, 0);
                    rows.push(self.database.signed_event_row(&event)?);
                }
            }
            self.update(rows).await?;
        }
        self.write_usage(changes).await
    }

    /// Returns an event's signed header, unless it is missing or damaged.
    async fn header_of(
        &self,
        (slot, conversation): (Slot, &RowKey),
        event: &RowKey,
    ) -> Result<Option<Bytes>, StoreError> {
        let text = "SELECT event, message, header FROM tim_signed_event WHERE slot = ? AND conversation = ? AND event = ?";
        let values = vec![
            (slot.0 as i32).into(),
            conversation.to_vec().into(),
            event.to_vec().into(),
        ];
        let row = self.first(SIGNED_EVENT.select(), text, values).await?;
        let found = row.and_then(|columns| self.database.signed_header(conversation, columns).ok());
        Ok(found.map(|(.., header)| header))
    }

    /// Deletes the oldest `limit` events of a conversation. Returns whether it had any.
    pub(crate) async fn delete_oldest_events(
        &self,
        (slot, conversation): (Slot, RowKey),
        limit: u32,
    ) -> Result<bool, StoreError> {
        let text = format!(
            "SELECT MAX(seq) FROM (SELECT seq FROM tim_event WHERE slot = ? AND conversation = ? \
             ORDER BY seq LIMIT {limit}) oldest"
        );
        let values = vec![(slot.0 as i32).into(), conversation.to_vec().into()];
        let Some(Some(last)) = self.first(EVENT.select(), &text, values).await? else {
            return Ok(false);
        };
        self.delete_events(slot, &conversation, last).await?;
        Ok(true)
    }
}
