//! Deletes the copy that a cancelled or failed repartition has left in its target.

use super::checkpoint::delete_checkpoints;
use super::compatibility::check_known_copies;
use super::delete::delete_range;
use super::verified::Verified;
use super::{fence_at, raise_at, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::rows::SlotRange;
use crate::sql::store::{Database, Store};

/// Returns whether the source of an `incoming` fence records its repartition. If not, that has either ended
/// without a cutover or copied nothing. The fence must be held exclusively.
pub(super) async fn is_recorded_in_source(store: &Store, fence: &Fence) -> Result<bool, StoreError> {
    let Some(moving) = &fence.moving else {
        return Ok(false);
    };
    // A database that has left the cluster is not the source of a running repartition.
    let Ok(source) = store.database(&moving.other) else {
        return Ok(false);
    };
    let original = fence_at(&source, fence.from).await?;
    Ok(original.is_some_and(|original| original.belongs_to(&moving.operation)))
}

/// Deletes a batch of the rows under the `incoming` fence of a repartition that has ended, and with the last
/// one the fence. Returns whether none is left, or the fence has changed.
///
/// # Errors
/// [`StoreError::StepRefused`] if the source still records the repartition.
#[tim_macros::boxed]
pub async fn clean_abandoned(store: &Store, target: &Database, seen: &Fence) -> Result<bool, StoreError> {
    let Some(moving) = seen
        .moving
        .as_ref()
        .filter(|_| seen.state == FenceState::Incoming)
    else {
        return Ok(true);
    };
    target
        .transact(Access::Write, async |transaction| {
            if raise_at(transaction, seen.from).await?.as_ref() != Some(seen) {
                return Ok(true);
            }
            transaction.check_absence_trusted()?;
            if is_recorded_in_source(store, seen).await? {
                return Err(refuse(target.name(), "the source still records the copy"));
            }
            check_known_copies(transaction, &moving.operation).await?;
            let range = SlotRange {
                from: seen.from,
                until: seen.to,
            };
            if !delete_range(transaction, range, seen.epoch, 1).await? {
                return Ok(false);
            }
            delete_checkpoints(transaction, &moving.operation).await?;
            // The next repartition gets the same epoch, and may need its record.
            let fences = transaction.all_fences().await?;
            if fences.iter().filter(|fence| fence.epoch == seen.epoch).count() == 1 {
                Verified::delete(transaction, seen.epoch).await?;
            }
            transaction.delete_fence(seen.from).await?;
            Ok(true)
        })
        .await
}
