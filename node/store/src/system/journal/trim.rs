//! Deletes the journal's old rows. Their age comes from watching the table, so no node's wall clock matters.

use std::collections::VecDeque;

use tim_core::journal::RETENTION_MS;
use tim_core::time::Moment;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::JOURNAL;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The most rows that one transaction deletes.
const BATCH_ROWS: i64 = 1_000;

/// The most transactions of one call.
const BATCHES_MAX: usize = 1_000;

/// The ID and the tag of a row.
type RowId = (i64, i64);

/// The rows that were the newest of one journal at earlier calls of [`trim`].
#[derive(Debug, Default)]
pub struct JournalTrimmer {
    /// Oldest first. At most one is older than the retention.
    samples: VecDeque<(Moment, RowId)>,
    newest: Option<RowId>,
}

/// Deletes the rows below the one that was the newest [`RETENTION_MS`] ago. That row stays, because an idle
/// journal's readers are at it. Call it about once a minute. Several nodes may do so at once.
pub async fn trim(database: &Database, trimmer: &mut JournalTrimmer, now: Moment) -> Result<(), StoreError> {
    let newest = database
        .read_once(async |transaction| newest_journal_row(transaction).await)
        .await?;
    let samples = &mut trimmer.samples;
    if std::mem::replace(&mut trimmer.newest, newest) != newest {
        samples.extend(newest.map(|row| (now, row)));
    }
    let expired = samples.partition_point(|(at, _)| now.since_ms(*at) >= RETENTION_MS);
    if expired == 0 {
        return Ok(());
    }
    samples.drain(..expired - 1);
    let kept = samples[0].1;
    let mut from = 0;
    for _ in 0..BATCHES_MAX {
        from = database
            .transact(Access::Write, async |transaction| {
                trim_in(transaction, from, kept).await
            })
            .await?;
        if from >= kept.0 {
            samples.pop_front();
            break;
        }
    }
    Ok(())
}

async fn newest_journal_row(transaction: &Transaction) -> Result<Option<RowId>, StoreError> {
    find_journal_row(transaction, "id > ? ORDER BY id DESC", 0).await
}

async fn find_journal_row(
    transaction: &Transaction,
    condition: &str,
    id: i64,
) -> Result<Option<RowId>, StoreError> {
    let text = format!("SELECT id, tag FROM tim_journal WHERE {condition} LIMIT 1");
    transaction.first(JOURNAL.select(), &text, params![id]).await
}

/// Deletes one batch, and returns where the next begins. Starting there skips PostgreSQL's dead rows.
async fn trim_in(transaction: &Transaction, from: i64, kept: RowId) -> Result<i64, StoreError> {
    // After a rewind, lower IDs can belong to new rows.
    if find_journal_row(transaction, "id = ?", kept.0).await? != Some(kept) {
        return Ok(kept.0);
    }
    let (oldest, _) = find_journal_row(transaction, "id >= ? ORDER BY id", from)
        .await?
        .unwrap_or(kept);
    let until = kept.0.min(oldest + BATCH_ROWS);
    let text = "DELETE FROM tim_journal WHERE id >= ? AND id < ?";
    transaction
        .run(JOURNAL.unrecorded_delete(), text, params![oldest, until])
        .await?;
    Ok(until)
}
