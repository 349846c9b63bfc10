//! The databases' part in recovering the control group: fencing off its old coordinators, and rebuilding the running
//! repartition from the fences, because the surviving Raft state may be stale or missing.

use tim_core::control::{ControlState, StartOptions};
use tim_core::id::{DatabaseName, Epoch, Term};
use tim_core::map::PartitionMap;
use tim_core::repartition::{Ending, OperationId, Phase, Plan, Progress};

use super::MAX_LOOKS;
use crate::error::StoreError;
use crate::fence::{Access, Fence, FenceState};
use crate::store::{Database, Store};

const ABANDONED: &str = "it was being cancelled or had failed when the control group lost its quorum";

impl Store {
    /// Returns the highest coordinator term in the fences of the map's databases.
    ///
    /// # Errors
    /// Any of those databases.
    pub async fn highest_term(&self, map: &PartitionMap) -> Result<Term, StoreError> {
        let fences = self.fences_of(map).await?;
        Ok(fences
            .iter()
            .map(|(_, fence)| fence.term)
            .max()
            .unwrap_or(Term(0)))
    }

    /// Raises every fence of the map's databases to `term`. They then refuse all steps with a lower one.
    ///
    /// # Errors
    /// Any of those databases. Some fences may have been raised; repeating is safe.
    pub async fn raise_terms(&self, map: &PartitionMap, term: Term) -> Result<(), StoreError> {
        for name in map.databases() {
            self.database(name)?.raise_terms(term).await?;
        }
        Ok(())
    }

    /// Updates `state` so that a coordinator resumes from what the fences record. `map` is the map of the fences; it
    /// replaces the state's map only if it is newer.
    ///
    /// # Errors
    /// Any of the databases involved.
    pub async fn reconcile(
        &self,
        mut state: ControlState,
        map: PartitionMap,
    ) -> Result<ControlState, StoreError> {
        let mut moves = Vec::new();
        for (source, fence) in self.fences_of(&map).await? {
            moves.extend(recorded_move(&map, source, &fence));
        }
        // Repartitions run one at a time with rising epochs, so only the last one can be unfinished.
        moves.sort_by_key(|recorded| recorded.plan.target_epoch);
        let mut repartitions = state.repartitions.values_mut();
        if let Some(running) = repartitions.find(|held| !held.progress.phase.is_final()) {
            running.progress.phase = self.resumed_phase(&running.progress, &moves).await?;
        }
        if let Some(mut last) = moves.pop()
            && !state.repartitions.contains_key(&last.plan.operation)
            && state.running().is_none()
        {
            last.plan.homes = self.database(&last.plan.target)?.home_placement();
            state.insert(last, StartOptions::default());
        }
        if state
            .map
            .as_ref()
            .is_none_or(|held| held.version() < map.version())
        {
            state.map = Some(map);
        }
        Ok(state)
    }

    /// Returns the phase from which a repartition continues, given the `moves` that the fences record, oldest first.
    async fn resumed_phase(&self, known: &Progress, moves: &[Progress]) -> Result<Phase, StoreError> {
        let plan = &known.plan;
        let recorded = moves
            .iter()
            .find(|recorded| recorded.plan.operation == plan.operation);
        let superseded = moves.last().is_some_and(|last| {
            last.plan.operation != plan.operation && last.plan.target_epoch >= plan.target_epoch
        });
        let has_moved = recorded.is_some_and(|recorded| recorded.phase == Phase::Publishing)
            || matches!(known.phase, Phase::Publishing | Phase::Cleaning);
        if has_moved {
            return Ok(if superseded {
                Phase::Completed
            } else {
                Phase::Publishing
            });
        }
        if recorded.is_some() || (!superseded && matches!(known.phase, Phase::Preparing | Phase::Marking)) {
            return Ok(known.phase.clone());
        }
        // The source is no longer marked, so the repartition was being undone.
        let ending = match &known.phase {
            Phase::Undoing(ending) => ending.clone(),
            _ => Ending::Failed(ABANDONED.to_owned()),
        };
        let fences = self.database(&plan.target)?.fences().await?;
        let has_copy = fences.iter().any(|fence| {
            let operation = fence.moving.as_ref().map(|moving| &moving.operation);
            fence.state == FenceState::Incoming && operation == Some(&plan.operation.0)
        });
        Ok(if has_copy && !superseded {
            Phase::Undoing(ending)
        } else {
            Phase::Ended(ending)
        })
    }

    async fn fences_of(&self, map: &PartitionMap) -> Result<Vec<(DatabaseName, Fence)>, StoreError> {
        let mut all = Vec::new();
        for name in map.databases() {
            let fences = self.database(name)?.fences().await?;
            all.extend(fences.into_iter().map(|fence| (name.clone(), fence)));
        }
        Ok(all)
    }
}

/// Returns the repartition that a fence of its source records, in the earliest phase that it can be in.
fn recorded_move(map: &PartitionMap, source: DatabaseName, fence: &Fence) -> Option<Progress> {
    let moving = fence.moving.as_ref()?;
    let (phase, target_epoch) = match &fence.state {
        FenceState::Moved(_) if fence.from == moving.from => (Phase::Publishing, fence.epoch),
        FenceState::Open | FenceState::Closing(_) if fence.copying => {
            let newest = map.ranges().iter().map(|range| range.epoch.0).max()?;
            (Phase::Preparing, Epoch(newest + 1))
        }
        _ => return None,
    };
    let plan = Plan {
        operation: OperationId(moving.operation.clone()),
        from: moving.from,
        until: fence.to,
        source,
        // After the cut-over this is the target's epoch, and no remaining step reads it.
        source_epoch: fence.epoch,
        target: moving.other.clone(),
        target_epoch,
        homes: map.range_of(moving.from).homes,
    };
    Some(Progress {
        phase,
        cutovers: u32::try_from(fence.closings).unwrap_or(u32::MAX),
        ..Progress::new(plan)
    })
}

impl Database {
    async fn raise_terms(&self, term: Term) -> Result<(), StoreError> {
        // A cut-over that is in progress adds a fence, so read them again until all are raised.
        for _ in 0..MAX_LOOKS {
            let mut fences = self.fences().await?;
            fences.retain(|fence| fence.term < term);
            if fences.is_empty() {
                return Ok(());
            }
            for from in fences.into_iter().map(|fence| fence.from) {
                self.transact(Access::Write, &move |mut transaction| {
                    Box::pin(async move {
                        let fence = transaction.raise_at(from).await?;
                        if let Some(fence) = fence.filter(|fence| fence.term < term) {
                            transaction.write_fence(&Fence { term, ..fence }).await?;
                        }
                        Ok((transaction, ()))
                    })
                })
                .await?;
            }
        }
        Err(StoreError::Contention {
            database: self.name().clone(),
            attempts: MAX_LOOKS,
        })
    }
}
