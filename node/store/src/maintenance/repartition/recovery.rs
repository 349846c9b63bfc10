//! The databases' part in recovering the control group: fencing off its old coordinators, and rebuilding the
//! running repartitions from the fences, because the surviving Raft state may be stale or missing.

mod record;

use futures::future::join_all;
use tim_core::control::{ControlState, StartOptions};
use tim_core::id::{DatabaseName, Term};
use tim_core::map::PartitionMap;
use tim_core::repartition::{Direction, Ending, Kind, Phase, Plan, Progress, Rollback, Settings};

use super::{MAX_LOOKS, raise_at};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::store::{Database, Store};
use record::{Record, Stage};

const ABANDONED: &str = "it was being cancelled or had failed when the control group lost its quorum";

/// The rollback window of a repartition whose settings were lost. It leaves time to send them again.
const RECOVERED_WINDOW_SECONDS: u32 = 60 * 60;

/// The fences of all databases, including those that serve no range: an emptied source, or a new target.
struct Snapshot {
    fences: Vec<(DatabaseName, Fence)>,
    /// Databases outside the map that could not be read.
    unavailable: Vec<DatabaseName>,
}

/// Returns the highest coordinator term in the fences. Fails if a database of the map fails; other databases
/// are skipped.
pub async fn highest_term(store: &Store, map: &PartitionMap) -> Result<Term, StoreError> {
    let fences = snapshot(store, map).await?.fences;
    Ok(fences
        .iter()
        .map(|(_, fence)| fence.term)
        .max()
        .unwrap_or(Term(0)))
}

/// Raises every fence to `term`. They then refuse all steps with a lower one. Safe to repeat.
///
/// # Errors
/// A database of the map has failed; their fences decide every cutover. Other databases are skipped. Some
/// fences may have been raised.
pub async fn raise_terms(store: &Store, map: &PartitionMap, term: Term) -> Result<(), StoreError> {
    for name in map.databases() {
        raise_terms_of(&store.database(name)?, term).await?;
    }
    let others = outside(store, map);
    let raised = join_all(others.iter().map(|database| raise_terms_of(database, term))).await;
    for error in raised.into_iter().filter_map(Result::err) {
        tracing::warn!(%error, "cannot raise the term of a database that serves no range");
    }
    Ok(())
}

/// Updates `state` so that a coordinator resumes from what the fences record. `map` is the map of the fences;
/// it replaces the state's map only if it is newer. Fails if a database of the map fails.
pub async fn reconcile(
    store: &Store,
    mut state: ControlState,
    map: PartitionMap,
) -> Result<ControlState, StoreError> {
    let snapshot = snapshot(store, &map).await?;
    let records = record::collect(&snapshot.fences, &map);
    let repartitions = state.repartitions.values_mut();
    for running in repartitions.filter(|held| !held.progress.phase.is_final()) {
        let known = &mut running.progress;
        match records
            .iter()
            .find(|record| record.plan.operation == known.plan.operation)
        {
            Some(record) => snapshot.resume(known, record),
            // A divide leaves no record in its fences.
            None if known.plan.kind == Kind::Divide
                && map.range_of(known.plan.from).from == known.plan.from =>
            {
                known.phase = Phase::Completed;
            }
            None => {
                let epoch = known.plan.target_epoch;
                let superseded = record::newest_epoch(&map, &known.plan) >= epoch
                    || record::has_successor(&records, &known.plan, epoch);
                known.phase = snapshot.unrecorded_phase(known, superseded);
            }
        }
    }
    for record in records.iter().filter(|record| record.is_latest) {
        let is_free = state.check_turn(u32::MAX, |database| record.plan.uses(database));
        if state.repartitions.contains_key(&record.plan.operation) || is_free.is_err() {
            continue;
        }
        let mut progress = Progress::new(with_homes(store, record.plan.clone()));
        snapshot.resume(&mut progress, record);
        let mut settings = Settings::default();
        if progress.plan.is_reversible() {
            settings.rollback_window_seconds = RECOVERED_WINDOW_SECONDS;
        }
        if !progress.phase.is_final() {
            // A rewind would have removed its marks.
            let options = StartOptions {
                rewind_epoch: store.rewind_epoch(),
                others_max: state.running().len() as u32,
                ..StartOptions::default()
            };
            state.insert_with(progress, options, settings);
        }
    }
    state.map = Some(match state.map {
        Some(held) if held.version() < map.version() || map.is_newer_than(&held) => map.succeeding(&held),
        Some(held) => held,
        None => map,
    });
    Ok(state)
}

/// Sets the home placements from the engines of those databases that are configured.
fn with_homes(store: &Store, mut plan: Plan) -> Plan {
    if let Ok(target) = store.database(&plan.target) {
        plan.homes = target.home_placement();
    }
    if let (Ok(source), Direction::Reversible { source_homes }) =
        (store.database(&plan.source), &mut plan.direction)
    {
        *source_homes = source.home_placement();
    }
    plan
}

/// Returns the configured databases that serve no range of `map`.
fn outside(store: &Store, map: &PartitionMap) -> Vec<Database> {
    let all = store.databases();
    let used = map.databases();
    let others = all.iter().filter(|name| !used.contains(name));
    others.filter_map(|name| store.database(name).ok()).collect()
}

async fn snapshot(store: &Store, map: &PartitionMap) -> Result<Snapshot, StoreError> {
    let mut fences = Vec::new();
    let mut unavailable = Vec::new();
    for name in map.databases() {
        let read = store.database(name)?.fences().await?;
        fences.extend(read.into_iter().map(|fence| (name.clone(), fence)));
    }
    let others = outside(store, map);
    for (database, read) in others
        .iter()
        .zip(join_all(others.iter().map(Database::fences)).await)
    {
        let name = database.name();
        match read {
            Ok(read) => fences.extend(read.into_iter().map(|fence| (name.clone(), fence))),
            Err(_) => unavailable.push(name.clone()),
        }
    }
    Ok(Snapshot { fences, unavailable })
}

impl Snapshot {
    /// Advances `known` to the stage that the fences record.
    fn resume(&self, known: &mut Progress, record: &Record) {
        known.cutovers = known.cutovers.max(record.cutovers);
        let plan = &known.plan;
        // A database that has left the cluster, or whose fence was replaced since, has nothing to clean.
        let needs_cleanup = |database| {
            record.is_latest && self.may_have(database, plan, |state| matches!(state, FenceState::Moved(_)))
        };
        known.phase = match record.stage {
            Stage::Marked => return,
            Stage::WindowOpen if known.phase.is_reverse() => return,
            Stage::WindowOpen => Phase::Publishing,
            Stage::Moved if needs_cleanup(&plan.source) => Phase::Publishing,
            Stage::Moved => Phase::Completed,
            Stage::MovedBack if needs_cleanup(&plan.target) => Phase::RollingBack(Rollback::Publishing),
            Stage::MovedBack => Phase::RolledBack,
        };
    }

    /// Returns the phase of a repartition that no source's fence records. `superseded` means that a later one
    /// has run.
    fn unrecorded_phase(&self, known: &Progress, superseded: bool) -> Phase {
        let plan = &known.plan;
        let ending = match &known.phase {
            phase if !superseded && !plan.moves_data() => return phase.clone(),
            phase @ (Phase::Preparing | Phase::Marking) if !superseded => return phase.clone(),
            Phase::RollingBack(_) => return Phase::RolledBack,
            Phase::Publishing | Phase::Switched | Phase::ClosingWindow | Phase::Joining | Phase::Cleaning => {
                return Phase::Completed;
            }
            Phase::Undoing(ending) => ending.clone(),
            // The source is no longer marked, so the repartition was being undone.
            _ => Ending::Failed(ABANDONED.to_owned()),
        };
        if !superseded && self.may_have(&plan.target, plan, |state| *state == FenceState::Incoming) {
            return Phase::Undoing(ending);
        }
        Phase::Ended(ending)
    }

    /// Returns whether `database` has a matching fence of the plan's operation, or could not be read.
    fn may_have(&self, database: &DatabaseName, plan: &Plan, is_wanted: fn(&FenceState) -> bool) -> bool {
        self.unavailable.contains(database)
            || self.fences.iter().any(|(name, fence)| {
                name == database
                    && fence.covers(plan.from)
                    && fence.belongs_to(&plan.operation.0)
                    && is_wanted(&fence.state)
            })
    }
}

async fn raise_terms_of(database: &Database, term: Term) -> Result<(), StoreError> {
    // A cutover that is in progress adds a fence, so read them again until all are raised.
    for _ in 0..MAX_LOOKS {
        let mut fences = database.fences().await?;
        fences.retain(|fence| fence.term < term);
        if fences.is_empty() {
            return Ok(());
        }
        for from in fences.into_iter().map(|fence| fence.from) {
            database
                .transact(Access::Write, async |transaction| {
                    let fence = raise_at(transaction, from).await?;
                    if let Some(fence) = fence.filter(|fence| fence.term < term) {
                        transaction.write_fence(&Fence { term, ..fence }).await?;
                    }
                    Ok(())
                })
                .await?;
        }
    }
    Err(StoreError::Contention {
        database: database.name().clone(),
        attempts: MAX_LOOKS,
    })
}
