//! The copies of events that the router queues for each webhook.

use tim_core::id::Slot;

use super::{Event, Recipient, event_row};
use crate::sql::entity::{self, OUTBOX};
use crate::sql::error::StoreError;
use crate::sql::fence::FenceState;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// A copy's ID derives from that of its original, so a repeated move delivers it under the same ID.
pub(super) fn copy_rows(
    database: &Database,
    copies: &[(Event, Recipient)],
) -> Result<Vec<(Slot, entity::Outbox)>, StoreError> {
    let mut rows = Vec::with_capacity(copies.len());
    for (event, to) in copies {
        if let Some(happened) = &event.happened {
            let id = database.keys().event_copy(&event.id, to.code());
            let row = event_row(database, event.slot, id, to.code(), event.at_ns, happened)?;
            rows.push((event.slot, row));
        }
    }
    Ok(rows)
}

/// Skips closed ranges, in which the originals stay too. The caller holds the fences.
pub(super) async fn insert_copies(
    transaction: &mut Transaction,
    rows: &[(Slot, entity::Outbox)],
) -> Result<(), StoreError> {
    let mut open = Vec::with_capacity(rows.len());
    for (slot, row) in rows {
        let fence = transaction.held_fence(*slot);
        if fence.is_some_and(|fence| fence.state == FenceState::Open) {
            open.push(row.clone());
        }
    }
    if !open.is_empty() {
        transaction.insert_absent(open).await?;
    }
    Ok(())
}

/// Returns the condition for the rows of all queues whose `sent` equals a parameter. It names each `target`, so that it
/// matches the index: many events may be queued.
pub(crate) async fn sent_events_condition(transaction: &Transaction) -> Result<String, StoreError> {
    let (mut targets, mut last) = (String::from("1, 2, 3, 4"), 4_i64);
    loop {
        let text = "SELECT target FROM tim_outbox WHERE target > ? ORDER BY target LIMIT 1";
        let Some(target) = transaction
            .first::<i16>(OUTBOX.select(), text, params![last])
            .await?
        else {
            return Ok(format!("target IN ({targets}) AND sent = ?"));
        };
        last = i64::from(target);
        targets = format!("{targets}, {last}");
    }
}
