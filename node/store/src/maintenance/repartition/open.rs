//! Opens the database that a `moved` fence points to. It needs only the two fences, so any node can do it.

use tim_core::id::{DatabaseName, Slot};
use tim_core::repartition::Done;

use super::{Move, fence_at, raise_at, refuse};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState, Moving};
use crate::sql::store::{Database, Store};

/// Opens the target of a cutover or rollback that `source` has decided, so that no node has to wait for the
/// coordinator. Returns whether the range is open there afterwards.
pub async fn finish_move(store: &Store, source: &DatabaseName, slot: Slot) -> Result<bool, StoreError> {
    let Some(fence) = fence_at(&store.database(source)?, slot).await? else {
        return Ok(false);
    };
    let FenceState::Moved(target) = &fence.state else {
        return Ok(false);
    };
    take_over(&store.database(target)?, &fence).await
}

impl Move<'_> {
    /// Target: serves the range, once the source's fence is `moved`.
    pub(super) async fn open_target(&self) -> Result<Done, StoreError> {
        let Some(moved) = self.moved_fence().await? else {
            return Err(refuse(&self.plan.source, "the source has not moved the range"));
        };
        if take_over(self.target()?, &moved).await? {
            return Ok(Done::Ok);
        }
        Err(refuse(
            &self.plan.target,
            "the target was not prepared for this move",
        ))
    }
}

/// Opens the range of another database's `moved` fence. Returns whether it is open here afterwards.
async fn take_over(database: &Database, moved: &Fence) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let Some(fence) = raise_at(transaction, moved.from).await? else {
                return Ok(false);
            };
            let Some(opened) = opened(&fence, moved) else {
                return Ok(fence.is_serving() && fence.epoch >= moved.epoch);
            };
            transaction.write_fence(&opened).await?;
            Ok(true)
        })
        .await
}

/// Returns what `fence` becomes, or `None` if it is not waiting for `moved`.
fn opened(fence: &Fence, moved: &Fence) -> Option<Fence> {
    // The operation's name stays, so that its late steps recognise their work.
    let moving = fence.moving.clone()?;
    let is_rollback = match fence.state {
        _ if !moved.belongs_to(&moving.operation) => return None,
        FenceState::Incoming if fence.epoch == moved.epoch => false,
        FenceState::Moved(_) if fence.copying && fence.epoch < moved.epoch => true,
        _ => return None,
    };
    // If the other side retains its rows, changes are recorded from the first write on.
    let copying = moved.copying;
    Some(Fence {
        epoch: moved.epoch,
        state: FenceState::Open,
        moving: Some(Moving {
            reverse: copying || is_rollback,
            ..moving
        }),
        copying,
        term: fence.term.max(moved.term),
        closings: 0,
        ..*fence
    })
}
