//! Tells a damaged conversation from a failing database, once its commit has failed for good.
//!
//! A position that is already taken looks like contention or like a rejected statement. Both would count
//! against the database, and so against every other conversation in it.

use tim_core::conversation::{ConversationBatch, ConversationOutcome};

use crate::sql::damage::record;
use crate::sql::entity::{self, CONVERSATION, EVENT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::LANE;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::head::rebuilt_row;

/// Repairs the conversation of a batch that has failed with `error`. The outcome is a conflict, which makes
/// its home reload it and resend in order.
///
/// # Errors
/// [`StoreError::DamagedRow`] if it cannot be repaired, and `error` if no damage explains the failure.
#[tim_macros::boxed]
pub(super) async fn repair_after_failure(
    database: &Database,
    batch: &ConversationBatch,
    error: StoreError,
) -> Result<ConversationOutcome, StoreError> {
    if !matches!(error, StoreError::Contention { .. } | StoreError::Engine { .. }) {
        return Err(error);
    }
    let ends = database.transact(Access::Read, async |transaction| {
        read_ends(transaction, batch).await
    });
    let Ok(ends) = ends.await else {
        return Err(error);
    };
    if ends.last_entry > ends.head {
        let repair = database.transact(Access::Write, async |transaction| {
            raise_head(transaction, batch).await
        });
        repair.await?;
        let problem = format!(
            "had the head {} but entries up to {}, and was repaired",
            ends.head, ends.last_entry
        );
        record(database, database.key_of(&batch.conversation), &problem);
        let known = vec![None; batch.submissions.len()];
        return Ok(ConversationOutcome::Conflict { known });
    }
    if ends.last_event > ends.head {
        // Raising the head would leave positions without entries, which delivery never passes.
        let problem = format!(
            "has the head {} but events up to {}, and accepts no messages",
            ends.head, ends.last_event
        );
        record(database, database.key_of(&batch.conversation), &problem);
        return Err(database.corrupt(&EVENT, "it is beyond the head of its conversation"));
    }
    Err(error)
}

/// Where a conversation ends in each table; 0 if it has no row there.
struct Ends {
    head: i64,
    last_entry: i64,
    last_event: i64,
}

/// Uses one statement, so that no commit falls between its parts, and takes no lock, which may be what the
/// commit has been waiting for.
async fn read_ends(transaction: &Transaction, batch: &ConversationBatch) -> Result<Ends, StoreError> {
    let text = format!(
        "SELECT (SELECT head FROM tim_conversation WHERE slot = ? AND conversation = ?), \
         (SELECT seq FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} ORDER BY seq DESC LIMIT 1), \
         (SELECT seq FROM tim_event WHERE slot = ? AND conversation = ? ORDER BY seq DESC LIMIT 1)"
    );
    let (slot, key) = transaction.database.key_of(&batch.conversation);
    let values = params![slot, key, slot, key, slot, key];
    let found: Option<(Option<i64>, Option<i64>, Option<i64>)> =
        transaction.first(CONVERSATION.select(), &text, values).await?;
    let (head, last_entry, last_event) = found.unwrap_or_default();
    Ok(Ends {
        head: head.unwrap_or(0),
        last_entry: last_entry.unwrap_or(0),
        last_event: last_event.unwrap_or(0),
    })
}

async fn raise_head(transaction: &mut Transaction, batch: &ConversationBatch) -> Result<(), StoreError> {
    transaction
        .admit_one(&batch.conversation.0, batch.epoch, Access::Write)
        .await?;
    let key = transaction.database.key_of(&batch.conversation);
    let stored = transaction.lock::<entity::Conversation>(key).await?;
    let Some(row) = rebuilt_row(transaction, key, stored.as_ref()).await? else {
        return Ok(());
    };
    if stored.is_some() {
        transaction.upsert(vec![row]).await
    } else {
        transaction.insert_new(vec![row]).await
    }
}
