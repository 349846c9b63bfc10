//! The copies of events that the router queues for each webhook.

use tim_core::id::Slot;

use super::{Event, EventBody, Recipient, event_row};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::FenceState;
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
            let mut origin = event.id.to_vec();
            // One reminder has a copy for each member.
            if let EventBody::Unread { account, .. } = happened {
                origin.extend_from_slice(account.as_str().as_bytes());
            }
            let id = database.keys().event_copy(&origin, to.code());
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
