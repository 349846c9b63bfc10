//! The outcome of a group commit that a full disk has rejected.

use tim_core::conversation::{ConversationBatch, ConversationOutcome, KnownEntry, Refusal, Verdict};
use tim_core::id::Version;

use super::commit;
use crate::sql::error::StoreError;
use crate::sql::store::Database;

/// No conversation has it, so an append that expects it writes nothing and returns the entries that are
/// stored.
const NO_VERSION: Version = Version(u64::MAX);

/// Refuses every submission of batches that failed with [`StoreError::DiskFull`], except those that an
/// earlier attempt has stored. It stores nothing.
///
/// The version cannot be raised, so an earlier attempt that is still under way on another node may commit
/// once there is space.
#[tim_macros::boxed]
pub async fn refuse_for_full_disk(
    database: &Database,
    batches: &[ConversationBatch],
) -> Result<Vec<ConversationOutcome>, StoreError> {
    let mut outcomes = Vec::with_capacity(batches.len());
    for batch in batches {
        let mut known = Vec::new();
        if batch.submissions.iter().any(|submission| submission.attempt > 1) {
            let query = ConversationBatch {
                expected_version: NO_VERSION,
                ..batch.clone()
            };
            match commit(database, &[query], 0).await.map(|mut found| found.pop()) {
                Ok(Some(ConversationOutcome::Conflict { known: found })) => known = found,
                Ok(Some(fenced)) => {
                    outcomes.push(fenced);
                    continue;
                }
                // Only a conversation without a row needs space for the query.
                Ok(None) | Err(StoreError::DiskFull { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        known.resize(batch.submissions.len(), None);
        let verdict =
            |known: Option<KnownEntry>| known.map_or(Verdict::Refuse(Refusal::DiskFull), Verdict::Known);
        outcomes.push(ConversationOutcome::Done {
            verdicts: known.into_iter().map(verdict).collect(),
            version: batch.expected_version,
            cursors: Vec::new(),
        });
    }
    Ok(outcomes)
}
