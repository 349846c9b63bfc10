//! The copies of events that the router queues for each webhook.

use tim_core::id::Slot;

use super::{Event, Recipient};
use crate::entity::{self, OUTBOX};
use crate::error::StoreError;
use crate::fence::FenceState;
use crate::store::Database;
use crate::transaction::Transaction;

impl Database {
    /// A copy's ID derives from that of its original, so a repeated move delivers it under the same ID.
    pub(super) fn copy_rows(
        &self,
        copies: &[(Event, Recipient)],
    ) -> Result<Vec<(Slot, entity::Outbox)>, StoreError> {
        let mut rows = Vec::with_capacity(copies.len());
        for (event, to) in copies {
            if let Some(happened) = &event.happened {
                let id = self.keys().event_copy(&event.id, to.code());
                let row = self.event_row(event.slot, id, to.code(), event.at_ns, happened)?;
                rows.push((event.slot, row));
            }
        }
        Ok(rows)
    }
}

impl Transaction {
    /// Skips closed ranges, in which the originals stay too. The caller holds the fences.
    pub(super) async fn insert_copies(&mut self, rows: &[(Slot, entity::Outbox)]) -> Result<(), StoreError> {
        let mut open = Vec::with_capacity(rows.len());
        for (slot, row) in rows {
            let fence = self.fences.iter().find(|fence| fence.covers(*slot));
            if fence.is_some_and(|fence| fence.state == FenceState::Open) {
                open.push(row.clone());
            }
        }
        if !open.is_empty() {
            self.insert_absent(open).await?;
        }
        Ok(())
    }

    /// Returns the condition for the rows of all queues whose `sent` equals a parameter. It names each `target`, so that it
    /// matches the index: many events may be queued.
    pub(crate) async fn sent_events_condition(&self) -> Result<String, StoreError> {
        let (mut targets, mut last) = (String::from("1, 2, 3, 4"), 4_i64);
        loop {
            let text = "SELECT target FROM tim_outbox WHERE target > ? ORDER BY target LIMIT 1";
            let Some(target) = self
                .first::<i16>(OUTBOX.select(), text, vec![last.into()])
                .await?
            else {
                return Ok(format!("target IN ({targets}) AND sent = ?"));
            };
            last = i64::from(target);
            targets = format!("{targets}, {last}");
        }
    }
}
