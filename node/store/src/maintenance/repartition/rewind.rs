//! Makes the fences agree again after a rewind, and deletes the rows that no fence serves.
//!
//! A rewind of its source or target ends a repartition, because the copy may lack rows, or hold rows that the
//! source has lost. A source records that its rows are still whole from its cutover until its cleanup begins,
//! so that it can take the range back.

use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::rewind::{Cause, Ledger};

use super::checkpoint::delete_checkpoints;
use super::compatibility::check_known_schema;
use super::delete::delete_range;
use super::raise_at;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState, Moving};
use crate::sql::param::params;
use crate::sql::rows::SlotRange;
use crate::sql::store::Database;
use crate::sql::timeline::TABLE;
use crate::sql::transaction::{Transaction, summary};

/// Replaces the operation in an `incoming` fence, so that no step fills or opens it. No repartition can have
/// this name.
const DISCARDED: &str = "/rewind";

/// A change to a fence. Each applies only if the fence is still as it was seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FenceRepair {
    /// Gives up the slots that another database has got under a higher epoch.
    Supersede {
        /// The database that serves them.
        holder: DatabaseName,
        /// The fence with the higher epoch.
        newer: Fence,
    },
    /// Serves the range under a new epoch. A `moved` fence does so only if its rows are whole.
    Renew(Epoch),
}

/// [`Database::fences`] of a database that is intact.
///
/// # Errors
/// [`StoreError::ServerChanged`] until its timeline is settled.
pub async fn current_fences(database: &Database) -> Result<Vec<Fence>, StoreError> {
    database
        .read_once(async |transaction| transaction.current_fences().await)
        .await
}

/// Returns the `moved` fences whose rows are whole, so that the database can take their ranges back.
#[tim_macros::boxed]
pub async fn retained_fences(database: &Database) -> Result<Vec<Fence>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let text = "SELECT retained_epoch FROM tim_timeline WHERE id = 1";
            let epoch: Option<u64> = transaction
                .first(summary("SELECT", TABLE), text, Vec::new())
                .await?;
            let mut fences = transaction.all_fences().await?;
            fences
                .retain(|fence| matches!(fence.state, FenceState::Moved(_)) && Some(fence.epoch.0) == epoch);
            Ok(fences)
        })
        .await
}

/// Applies a repair to the fence `seen`. Returns whether it did.
pub async fn repair_fence(
    database: &Database,
    seen: &Fence,
    repair: &FenceRepair,
) -> Result<bool, StoreError> {
    let repaired = database.transact(Access::Write, async |transaction| {
        let known = database.inner.shared.timelines.summary();
        // Clients must get new key epochs with a range that has lost commits.
        if transaction.rewind_epoch() < known.repair.epoch {
            return Err(database.server_changed());
        }
        if raise_at(transaction, seen.from).await?.as_ref() != Some(seen) {
            return Ok(None);
        }
        let (mut row, _) = transaction.timeline(transaction.row_lock()).await?;
        row.ledger.merge(known.ledger.records());
        let fences = match repair {
            // The caller has not read of the return yet.
            FenceRepair::Supersede { holder, newer }
                if row.ledger.reclaims(database.name(), holder, newer.epoch) =>
            {
                return Err(database.server_changed());
            }
            FenceRepair::Supersede { holder, newer } => {
                if row.ledger.reclaims(holder, database.name(), seen.epoch) {
                    // It can stand in again.
                    set_retained(transaction, newer.epoch).await?;
                }
                superseded(seen, holder, newer)
            }
            FenceRepair::Renew(_)
                if !seen.is_serving() && !end_retention(transaction, seen.epoch).await? =>
            {
                return Ok(None);
            }
            FenceRepair::Renew(epoch) => {
                for name in replaced(&row.ledger, database.name(), seen) {
                    row.ledger.note_stand_in(&name, database.name(), *epoch);
                }
                vec![Fence {
                    epoch: *epoch,
                    ..idle(seen)
                }]
            }
        };
        for fence in &fences {
            transaction.written.resets_readers = true;
            transaction.write_fence(fence).await?;
        }
        transaction.write_timeline(&row).await?;
        Ok(Some(row))
    });
    let Some(row) = repaired.await? else {
        return Ok(false);
    };
    database.adopt_timeline(row);
    Ok(true)
}

/// Stops every repartition from or to this database, and closes any rollback window. Safe to repeat.
pub async fn abort_repartitions(database: &Database) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.check_timeline().await?;
            let fences = transaction.all_fences().await?;
            abort_repartitions_in(transaction, fences).await
        })
        .await
}

/// Returns whether a rewind has ended the copy under an `incoming` fence. It may have been served before.
#[must_use]
pub fn is_discarded(fence: &Fence) -> bool {
    fence.belongs_to(DISCARDED)
}

/// Returns the fences that serve nothing, and still have rows or a copy's checkpoints.
pub async fn leftovers(database: &Database) -> Result<Vec<Fence>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let mut found = Vec::new();
            for fence in transaction.all_fences().await? {
                if fence.belongs_to(DISCARDED)
                    || (is_leftover(&fence) && has_rows(transaction, slots(&fence)).await?)
                {
                    found.push(fence);
                }
            }
            Ok(found)
        })
        .await
}

/// Deletes a batch of the rows under one of [`leftovers`]. Another database must serve its slots. Returns
/// whether none is left, or the fence has changed.
///
/// # Errors
/// [`StoreError::RewindUnconfirmed`] while the rows may be the only copy of some commits.
pub async fn clean_leftover(database: &Database, seen: &Fence) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            if raise_at(transaction, seen.from).await?.as_ref() != Some(seen) || !is_leftover(seen) {
                return Ok(true);
            }
            transaction.check_absence_trusted()?;
            check_known_schema(transaction, slots(seen)).await?;
            end_retention(transaction, seen.epoch).await?;
            let finished = delete_range(transaction, slots(seen), seen.epoch, 1).await?;
            if finished && seen.state == FenceState::Incoming {
                transaction.delete_fence(seen.from).await?;
            }
            Ok(finished)
        })
        .await
}

/// Returns the databases in whose place `database` may serve slots if it renews a fence.
fn replaced(ledger: &Ledger, database: &DatabaseName, fence: &Fence) -> Vec<DatabaseName> {
    if let FenceState::Moved(target) = &fence.state {
        return vec![target.clone()];
    }
    // If both sides of a move have gone back, no fence names the target.
    let rewinds = ledger
        .unconfirmed()
        .filter(|record| record.rewind.cause != Cause::Return);
    let (own, others): (Vec<_>, Vec<_>) = rewinds
        .map(|record| record.database.clone())
        .partition(|name| name == database);
    if own.is_empty() { Vec::new() } else { others }
}

fn slots(fence: &Fence) -> SlotRange {
    SlotRange {
        from: fence.from,
        until: fence.to,
    }
}

fn is_leftover(fence: &Fence) -> bool {
    fence.belongs_to(DISCARDED) || (matches!(fence.state, FenceState::Moved(_)) && !fence.copying)
}

/// Returns the fence as an open one that belongs to no repartition.
fn idle(fence: &Fence) -> Fence {
    Fence {
        state: FenceState::Open,
        moving: None,
        copying: false,
        closings: 0,
        ..*fence
    }
}

/// Cuts the slots of `newer` out of `stale`.
fn superseded(stale: &Fence, holder: &DatabaseName, newer: &Fence) -> Vec<Fence> {
    let from = stale.from.max(newer.from);
    let to = stale.to.min(newer.to);
    let part = |from: Slot, to: Slot| Fence {
        from,
        to,
        ..idle(stale)
    };
    let moved = Fence {
        epoch: newer.epoch,
        state: FenceState::Moved(holder.clone()),
        ..part(from, to)
    };
    let parts = [part(stale.from, from), moved, part(to, stale.to)];
    parts.into_iter().filter(|part| part.from < part.to).collect()
}

/// Returns the fence without its part in a repartition.
fn aborted(fence: &Fence) -> Fence {
    match fence.state {
        FenceState::Incoming => Fence {
            moving: fence.moving.clone().map(|moving| Moving {
                operation: DISCARDED.to_owned(),
                ..moving
            }),
            ..fence.clone()
        },
        FenceState::Moved(_) => Fence {
            copying: false,
            ..fence.clone()
        },
        FenceState::Open if !fence.copying => fence.clone(),
        FenceState::Open | FenceState::Closing(_) => idle(fence),
    }
}

pub(crate) async fn abort_repartitions_in(
    transaction: &mut Transaction,
    fences: Vec<Fence>,
) -> Result<(), StoreError> {
    for seen in fences {
        if aborted(&seen) != seen
            && let Some(fence) = transaction.raise(seen.from).await?
        {
            transaction.write_fence(&aborted(&fence)).await?;
            if let Some(moving) = fence.moving.filter(|_| fence.state == FenceState::Incoming) {
                delete_checkpoints(transaction, &moving.operation).await?;
            }
        }
    }
    Ok(())
}

/// Records that the rows under the `moved` fence of this epoch are whole.
pub(super) async fn set_retained(transaction: &Transaction, epoch: Epoch) -> Result<(), StoreError> {
    let text = "UPDATE tim_timeline SET retained_epoch = ? WHERE id = 1";
    let values = params![epoch.0.cast_signed()];
    transaction
        .run(summary("UPDATE", TABLE), text, values)
        .await
        .map(drop)
}

/// Undoes [`set_retained`]. Returns whether the rows were whole.
pub(super) async fn end_retention(transaction: &Transaction, epoch: Epoch) -> Result<bool, StoreError> {
    let text = "UPDATE tim_timeline SET retained_epoch = 0 WHERE id = 1 AND retained_epoch = ?";
    let values = params![epoch.0.cast_signed()];
    Ok(transaction.run(summary("UPDATE", TABLE), text, values).await? == 1)
}

async fn has_rows(transaction: &Transaction, range: SlotRange) -> Result<bool, StoreError> {
    Ok(first_table_with_rows(transaction, range).await?.is_some())
}

pub(super) async fn first_table_with_rows(
    transaction: &Transaction,
    range: SlotRange,
) -> Result<Option<&'static str>, StoreError> {
    for table in MOVING {
        let name = table.name;
        let text = format!("SELECT slot FROM {name} WHERE slot >= ? AND slot < ? LIMIT 1");
        if !transaction
            .rows(table.select(), &text, range.values())
            .await?
            .is_empty()
        {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
