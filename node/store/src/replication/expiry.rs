//! Retention in signed logs. Events and headers stay, because a new holder needs the whole log; content is deleted.

use bytes::Bytes;
use tim_core::id::Slot;

use super::usage::UsageChanges;
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::read;
use crate::schema::{EVENT, SIGNED_EVENT};
use crate::statement::Cell;
use crate::transaction::{Transaction, summary};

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
        let range = "slot = ? AND conversation = ? AND seq >= ? AND seq <= ?";
        let key = conversation.to_vec();
        let values: Vec<sea_orm::Value> = vec![(slot.0 as i32).into(), key.into(), first.into(), last.into()];
        let text =
            format!("UPDATE tim_event SET listed = 0, version = version + 1 WHERE {range} AND listed = 1");
        self.run(summary("UPDATE", EVENT.name), &text, values.clone())
            .await?;
        let text = format!("SELECT event FROM tim_event WHERE {range}");
        let (mut keys, mut changes) = (Vec::new(), UsageChanges::default());
        for row in self.rows(summary("SELECT", EVENT.name), &text, values).await? {
            let event = read::key(&row, 0).map_err(|error| self.database.error(error))?;
            let slot = Cell::Number(i64::from(slot.0));
            keys.push(vec![slot, Cell::bytes(conversation), Cell::bytes(&event)]);
        }
        for keys in keys.chunks(EVENTS_AT_ONCE) {
            let mut rows = Vec::new();
            for row in self
                .lock_in_order(&SIGNED_EVENT, keys.to_vec())
                .await?
                .into_values()
            {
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
                    (event.transfer, event.version) = (expired, event.version + 1);
                    changes.charge(&event, 0);
                    rows.push(self.database.signed_event_row(&event)?);
                }
            }
            self.upsert(&SIGNED_EVENT, rows).await?;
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
        let rows = self
            .rows(summary("SELECT", SIGNED_EVENT.name), text, values)
            .await?;
        let found = rows
            .first()
            .and_then(|row| self.database.signed_header(conversation, row, 0).ok());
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
        let rows = self.rows(summary("SELECT", EVENT.name), &text, values).await?;
        let last = rows
            .first()
            .map_or(Ok(None), |row| row.try_get_by_index::<Option<i64>>(0));
        let Some(last) = last.map_err(|error| self.database.error(error))? else {
            return Ok(false);
        };
        self.delete_events(slot, &conversation, last).await?;
        Ok(true)
    }
}
