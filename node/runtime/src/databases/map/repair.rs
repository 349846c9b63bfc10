//! Completes a cutover whose coordinator has failed, and makes the fences agree again after a rewind.
//!
//! A slot belongs to the highest epoch that any fence or map gives it. If that database has lost it, the
//! source of the last move takes it back, or else the newest fence that still serves it. A database that
//! returns gets such slots again. The fences are read at different times, so the store checks each again.

#[cfg(test)]
mod tests;

use super::Seen;
use crate::databases::Databases;
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::map::PartitionMap;
use tim_core::rewind::Ledger;
use tim_store::repartition::{self, FenceRepair};
use tim_store::{Fence, FenceState, StoreError};

/// A change to one fence.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Repair {
    /// Opens the target of a `moved` fence.
    FinishMove,
    Fence(FenceRepair),
}

/// Repairs in the order in which to try them.
type Repairs<'a> = Vec<(&'a DatabaseName, &'a Fence, Repair)>;

fn overlap(one: &Fence, other: &Fence) -> bool {
    one.from < other.to && other.from < one.to
}

fn repairs<'a>(
    seen: &'a Seen,
    map: &PartitionMap,
    ledger: &Ledger,
    is_rewound: impl Fn(&DatabaseName) -> bool,
) -> Repairs<'a> {
    let all = || seen.fences.iter().map(|(name, _, fence)| (name, fence));
    let decided = || all().filter(|(_, fence)| fence.state != FenceState::Incoming);
    let epochs = all()
        .map(|(_, fence)| fence.epoch)
        .chain(map.ranges().iter().map(|range| range.epoch));
    let renew = || {
        Repair::Fence(FenceRepair::Renew(Epoch(
            epochs.clone().max().unwrap_or(Epoch(0)).0 + 1,
        )))
    };
    // A wrong DSN leads to a database with neither a fence nor a rewind. The right one may be intact.
    let has_lost = |name: &DatabaseName, slot: Slot| {
        !seen.is_silent(name)
            && (is_rewound(name) || all().any(|(of, fence)| of == name && fence.covers(slot)))
    };
    let mut moves = Repairs::new();
    let mut others = Repairs::new();
    for (name, fence) in decided() {
        let rank = |fence: &Fence| (fence.epoch, fence.is_serving());
        let newer = decided().filter(|(_, other)| overlap(fence, other) && rank(other) > rank(fence));
        let newest = newer.max_by_key(|(_, other)| rank(other));
        let holder = |(of, other): (&'a DatabaseName, &'a Fence)| match &other.state {
            FenceState::Moved(target) => target,
            _ => of,
        };
        let mapped = map.ranges().iter().filter(|range| {
            range.from < fence.to && fence.from < map.end_of(range.from) && range.epoch > fence.epoch
        });
        match (&fence.state, newest) {
            (FenceState::Moved(target), None) if !seen.is_silent(target) => {
                moves.push((name, fence, Repair::FinishMove));
                if has_lost(target, fence.from) {
                    moves.push((name, fence, renew()));
                }
            }
            (FenceState::Moved(_), _) => {}
            (_, Some(newest)) if ledger.reclaims(name, holder(newest), newest.1.epoch) => {
                others.push((name, fence, renew()));
            }
            (_, Some(newest)) if holder(newest) != name => {
                let holder = holder(newest).clone();
                let newer = newest.1.clone();
                others.push((
                    name,
                    fence,
                    Repair::Fence(FenceRepair::Supersede { holder, newer }),
                ));
            }
            _ if (newest.is_some() || mapped.clone().next().is_some())
                && mapped.clone().all(|range| has_lost(&range.database, range.from)) =>
            {
                others.push((name, fence, renew()));
            }
            _ => {}
        }
    }
    moves.extend(others);
    moves
}

impl Databases {
    pub(super) fn fence_repairs<'a>(&self, seen: &'a Seen, map: &PartitionMap) -> Repairs<'a> {
        repairs(seen, map, &self.store.rewind_summary().ledger, |name| {
            let timeline = self
                .store
                .database(name)
                .ok()
                .and_then(|database| database.timeline());
            timeline.is_some_and(|timeline| timeline.rewind.is_some())
        })
    }

    /// Makes at most one change. Returns whether the fences should be read again.
    #[crate::boxed]
    pub(super) async fn repair_fences(&self, seen: &Seen, map: &PartitionMap) -> bool {
        for (name, fence, repair) in self.fence_repairs(seen, map) {
            match self.repair_fence(name, fence, &repair).await {
                Ok(true) => return true,
                Ok(false) => {}
                // Each repair assumes that the earlier ones do not apply.
                Err(error) => {
                    tracing::debug!(%error, "a fence cannot be updated yet");
                    return false;
                }
            }
        }
        false
    }

    async fn repair_fence(
        &self,
        name: &DatabaseName,
        fence: &Fence,
        repair: &Repair,
    ) -> Result<bool, StoreError> {
        let Repair::Fence(repair) = repair else {
            return repartition::finish_move(&self.store, name, fence.from).await;
        };
        let is_applied = repartition::repair_fence(&self.store.database(name)?, fence, repair).await?;
        if is_applied {
            let action = match repair {
                FenceRepair::Supersede { .. } => "gives up slots that had moved to another database",
                FenceRepair::Renew(_) => "serves its slots under a new epoch",
            };
            let code = tim_catalogue::storage::REWOUND.code;
            tracing::warn!(code, database = %name, tim.slot.from = fence.from.0, "after a rewind, the database {action}");
        }
        Ok(is_applied)
    }
}
