//! The webhook event of an account's deletion.

use tim_core::feature::FeatureLevel;
use tim_core::placement;

use super::{EventBody, event_row};
use crate::sql::error::StoreError;
use crate::sql::transaction::Transaction;
use crate::tables::deletion::Deletion;

/// Older nodes cannot decode the event.
const LEVEL: FeatureLevel = FeatureLevel(8);

/// Queues the event of a deletion that was requested in this data centre, if an endpoint wants it. The caller
/// holds the fence.
pub(crate) async fn announce_deletion(
    transaction: &mut Transaction,
    deletion: &Deletion,
    task_version: i64,
) -> Result<(), StoreError> {
    let database = &transaction.database;
    let announce = database.inner.shared.announce;
    let is_requested_here = !deletion.foreign && !deletion.is_lost;
    if !announce.account_deletions || !is_requested_here || database.features().level() < LEVEL {
        return Ok(());
    }
    let account = &deletion.account;
    let slot = placement::slot(account.as_bytes());
    let id = database
        .keys()
        .deletion_event(account, deletion.begun_ms, task_version);
    let happened = EventBody::AccountDeleted {
        account: account.clone(),
        sent: deletion.sent,
    };
    let at_ns = deletion.begun_ms.saturating_mul(1_000_000);
    let row = event_row(database, slot, id, announce.recipient().code(), at_ns, &happened)?;
    transaction.insert_new(vec![row]).await
}
