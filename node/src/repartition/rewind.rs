//! The leader's work after a rewind. It ends the running repartitions that the rewind involves, and publishes
//! the map of the fences. Once the rewind is confirmed or undone, it deletes the rows that no fence serves.

use super::Driver;
use super::durable::await_durable;
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_cluster::control::ProposeError;
use tim_core::control::{Command, ControlState, Repartition};
use tim_core::id::{DatabaseName, Term};
use tim_core::map::PartitionMap;
use tim_core::repartition::rewound::outcome;
use tim_core::repartition::{Phase, Plan};
use tim_core::rewind::{Record, State, Summary};
use tim_node_runtime::clock;
use tim_store::{Store, StoreError, repartition};

/// The setting that holds the latest rewind epoch whose cleanup is complete.
const CLEANED_SETTING: &str = "rewind.cleaned";
/// The same for the publication of the map.
const PUBLISHED_SETTING: &str = "rewind.published";
/// Pause between two batches of deletions.
const PAUSE: Duration = Duration::from_millis(50);

/// Why the work is retried.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unfinished {
    #[error("the fences do not agree yet")]
    Fences,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Control(#[from] ProposeError),
}

/// What the leader does with a running repartition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Duty {
    Coordinate,
    /// It ends it with [`Driver::after_rewind`].
    Recover,
    /// It waits for the probes to spread the rewind.
    Wait,
}

/// Returns whether the leader has work left that it may do now.
fn is_unfinished(state: &ControlState, summary: &Summary) -> bool {
    let is_done = |setting: &str| {
        let epoch = state.settings.get(setting).and_then(|epoch| epoch.parse().ok());
        epoch.unwrap_or(0_u64) >= summary.repair.epoch
    };
    let waits = is_done(PUBLISHED_SETTING) && summary.state() == State::Unconfirmed;
    !is_done(CLEANED_SETTING) && !waits
}

/// Returns whether [`Driver::after_rewind`] has work although it has no repartition to end.
pub(super) fn needs_cleanup(store: &Store, state: &ControlState) -> bool {
    state.running().is_empty() && is_unfinished(state, &store.rewind_summary())
}

pub(super) fn duty(store: &Store, running: &Repartition) -> Duty {
    let summary = store.rewind_summary();
    let plan = &running.progress.plan;
    let began = running.options.rewind_epoch;
    let epoch = summary.repair.epoch;
    let sides = [&plan.source, &plan.target];
    let is_involved = sides
        .iter()
        .any(|name| summary.ledger.involves_after(name, began));
    // Key epochs must not go back when the range moves. A cancellation moves nothing.
    let is_behind = !running.cancel
        && sides
            .iter()
            .any(|name| store.high_water_mark_of(name).epoch() < epoch);
    match summary.latest() {
        _ if began >= epoch => Duty::Coordinate,
        _ if is_involved => Duty::Recover,
        None if summary.repair.is_pending() => Duty::Wait,
        None => Duty::Recover,
        Some(_) if is_behind => Duty::Wait,
        Some(_) => Duty::Coordinate,
    }
}

/// Fails while the repair or the leader's work after a rewind delays all new repartitions.
pub(super) fn check_recovered(state: &ControlState, summary: &Summary) -> Result<(), Report> {
    if summary.repair.is_pending() {
        return Err(StoreError::RepairPending.report());
    }
    let observed =
        "the fences and outdated rows are being cleaned up after a rewind, which waits for the standbys";
    if is_unfinished(state, summary) {
        Err(Report::new(&storage::REWOUND, observed))
    } else {
        Ok(())
    }
}

/// Fails if the return of a newer database could contradict the plan.
pub(super) fn check_confirmed(plan: &Plan, summary: &Summary) -> Result<(), Report> {
    let ledger = &summary.ledger;
    for record in ledger.unconfirmed() {
        // After a return, the undone records name the stand-ins.
        let is_related =
            |other: &&Record| *other == record || (record.is_diverged() && other.state == State::Undone);
        let mut related = ledger.of(&record.database).filter(is_related);
        if related.any(|record| record.involves(&plan.source) || record.involves(&plan.target)) {
            let observed = format!(
                "the rewind of database {} has not been acknowledged",
                record.database
            );
            return Err(Report::new(&storage::REWIND_UNCONFIRMED, observed));
        }
    }
    Ok(())
}

impl Driver {
    /// Ends repartitions that began before the epoch. All coordinators must have stopped. Unless these are
    /// the last running ones, the cleanup is left for later, because it would delete the others' copies.
    #[tim_macros::boxed]
    pub(super) async fn after_rewind(
        &self,
        epoch: u64,
        term: Term,
        ending: &[&Repartition],
        is_last: bool,
    ) -> Result<(), Unfinished> {
        let store = self.databases.store();
        for running in ending {
            // Its coordinator may have marked them again. One that is down and serves nothing aborts it when
            // it gets the epoch.
            let plan = &running.progress.plan;
            let map = self.databases.map();
            for name in [&plan.source, &plan.target] {
                if !self.is_dispensable(name, &map) {
                    repartition::abort_repartitions(&store.database(name)?).await?;
                }
            }
        }
        let map = self.databases.agreed_map().await.ok_or(Unfinished::Fences)?;
        self.publish_map(&map).await?;
        // The source of a completed repartition may be dropped, so its target must be durable first.
        let is_failure = |held: &&Repartition| matches!(outcome(held, &map), Phase::Ended(_));
        let (failed, completed): (Vec<_>, Vec<_>) = ending.iter().copied().partition(is_failure);
        self.end(&failed, term, &map).await?;
        let may_clean = is_last && store.rewind_summary().state() != State::Unconfirmed;
        if may_clean {
            self.clean(&map).await?;
        } else {
            for plan in completed.iter().map(|held| &held.progress.plan) {
                await_durable(store, &map, plan.from, plan.until).await?;
            }
        }
        self.end(&completed, term, &map).await?;
        let setting = if may_clean {
            CLEANED_SETTING
        } else {
            PUBLISHED_SETTING
        };
        let name = setting.to_owned();
        let value = epoch.to_string();
        Ok(self.control.propose(Command::Set { name, value }).await?)
    }

    async fn end(&self, ending: &[&Repartition], term: Term, map: &PartitionMap) -> Result<(), ProposeError> {
        for running in ending {
            let mut progress = running.progress.clone();
            progress.phase = outcome(running, map);
            progress.statistics.finished_ms = clock::wall_ms();
            self.control.propose(Command::Report { term, progress }).await?;
        }
        Ok(())
    }

    async fn publish_map(&self, map: &PartitionMap) -> Result<(), Unfinished> {
        let held = self
            .control
            .view()
            .borrow()
            .state
            .map
            .clone()
            .ok_or(Unfinished::Fences)?;
        if held.ranges() != map.ranges() {
            let map = map.clone().succeeding(&held);
            self.control.propose(Command::RestoreMap(map)).await?;
        }
        Ok(())
    }

    /// Returns whether a database serves no range and is down or removed.
    fn is_dispensable(&self, name: &DatabaseName, map: &PartitionMap) -> bool {
        let is_down = !self.databases.is_open(name) || self.databases.error_at(name).is_some();
        is_down && map.ranges_of(name).next().is_none()
    }

    async fn clean(&self, map: &PartitionMap) -> Result<(), StoreError> {
        for name in self.databases.migrated() {
            if self.is_dispensable(&name, map) {
                continue;
            }
            let database = self.databases.store().database(&name)?;
            for fence in repartition::leftovers(&database).await? {
                await_durable(self.databases.store(), map, fence.from, fence.to).await?;
                while !repartition::clean_leftover(&database, &fence).await? {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::control::StartOptions;
    use tim_core::id::{Epoch, Slot};
    use tim_core::map::HomePlacement;
    use tim_core::placement::SLOT_COUNT;
    use tim_core::repartition::{Direction, Ending, Kind, OperationId, Progress, Rollback, Settings};

    const HOMES: HomePlacement = HomePlacement::PerDatabase;

    /// Returns the outcome for the upper half's way from d0 to d1, if these databases serve equal ranges.
    fn ended(kind: Kind, phase: Phase, rollback: bool, serving: &[&str]) -> Phase {
        let name = |name: &str| DatabaseName::new(name).unwrap();
        let plan = Plan {
            operation: OperationId("operation".to_owned()),
            from: Slot(SLOT_COUNT / 2),
            until: Slot(SLOT_COUNT),
            source: name("d0"),
            source_epoch: Epoch(1),
            target: name("d1"),
            target_epoch: Epoch(2),
            homes: HOMES,
            kind,
            direction: Direction::Reversible { source_homes: HOMES },
        };
        let running = Repartition {
            progress: Progress {
                phase,
                ..Progress::new(plan)
            },
            term: Term(1),
            cancel: false,
            started: 1,
            options: StartOptions::default(),
            settings: Settings {
                rollback,
                rollback_window_seconds: 60,
                ..Settings::default()
            },
        };
        let serving = Vec::from_iter(serving.iter().map(|database| (name(database), HOMES)));
        outcome(&running, &PartitionMap::even(&serving).unwrap())
    }

    #[test]
    fn repartition_ends_as_the_fences_say() {
        let failed = |database: &str| {
            let reason =
                format!("TIM-R129 a database went back in time; database {database} serves the range");
            Phase::Ended(Ending::Failed(reason))
        };
        let undoing = Phase::Undoing(Ending::Canceled);
        let returning = Phase::RollingBack(Rollback::CuttingOver);
        // The phase, whether a rollback is requested, and the outcomes if the source or the target has the
        // range.
        for (phase, rollback, at_source, at_target) in [
            (Phase::Copying, false, failed("d0"), Phase::Completed),
            (Phase::CuttingOver, false, failed("d0"), Phase::Completed),
            (Phase::Switched, false, failed("d0"), Phase::Completed),
            (Phase::Cleaning, false, failed("d0"), Phase::Completed),
            (undoing, false, Phase::Ended(Ending::Canceled), Phase::Completed),
            (Phase::Switched, true, failed("d0"), failed("d1")),
            (returning, true, Phase::RolledBack, failed("d1")),
        ] {
            for kind in [Kind::Split, Kind::Move] {
                let outcomes =
                    [["d0", "d0"], ["d0", "d1"]].map(|map| ended(kind, phase.clone(), rollback, &map));
                assert_eq!(outcomes, [at_source.clone(), at_target.clone()], "{phase:?}");
            }
        }
        let divided = |serving| ended(Kind::Divide, Phase::Dividing, false, serving);
        assert_eq!(
            [divided(&["d1"]), divided(&["d1", "d1"])],
            [failed("d1"), Phase::Completed]
        );
        // A merge is complete only once the ranges are joined.
        assert_eq!(
            ended(Kind::Merge, Phase::Joining, false, &["d1", "d1"]),
            failed("d1")
        );
        assert_eq!(
            ended(Kind::Merge, Phase::Joining, false, &["d1"]),
            Phase::Completed
        );
    }
}
