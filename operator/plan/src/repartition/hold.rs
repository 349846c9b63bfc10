//! When the operator holds a repartition: while the nodes run different versions, and the step of a balanced
//! plan also outside its window, without approval, and while one of its own databases is unreachable or
//! its target is not ready.

use jiff::Timestamp;
use tim_catalogue::{Report, repartition::HELD};
use tim_crds::{TimCluster, cluster::Balance, repartition::RepartitionPhase};

use super::{Observed, OperationReport, Settings};
use crate::{
    cluster::{next_closing, next_opening},
    layout::step_number,
};

/// What a repartition leaves for later. Unlike a pause, a hold keeps copying recent changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Hold {
    #[default]
    None,
    /// The cutover waits.
    Cutover,
    /// The copy, the verification and the cleanup wait too.
    Copy,
}

/// A hold that the nodes begin by themselves, so that a window also ends while the operator is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedHold {
    pub hold: Hold,
    pub from: Timestamp,
}

/// Returns the cluster if the repartition is a step of its balanced plan.
fn balanced_cluster(observed: &Observed) -> Option<&TimCluster> {
    step_number(&observed.repartition)?;
    let cluster = observed.cluster.as_ref()?;
    cluster.spec.partitioning.mode.is_balanced().then_some(cluster)
}

fn outside_windows(settings: &Balance) -> Hold {
    if settings.pause_outside_windows {
        Hold::Copy
    } else {
        Hold::Cutover
    }
}

/// Returns the hold that all steps of a balanced plan need now, with its reason. Such a step does not start.
pub(super) fn of_plan(observed: &Observed) -> Option<(Hold, Report)> {
    let cluster = balanced_cluster(observed)?;
    if let Some(settings) = &cluster.spec.partitioning.balance
        && let Some(opening) = next_opening(&settings.maintenance_windows, observed.now)
    {
        let reason = format!("waiting for the maintenance window at {opening}");
        return Some((outside_windows(settings), Report::new(&HELD, reason)));
    }
    let reason = cluster.status.as_ref()?.balance.as_ref()?.hold.clone()?;
    Some((Hold::Cutover, Report::new(&HELD, reason)))
}

/// Returns the hold that the step of a balanced plan needs once the open window has ended.
pub(super) fn at_window_end(observed: &Observed) -> Option<TimedHold> {
    let settings = balanced_cluster(observed)?.spec.partitioning.balance.as_ref()?;
    let from = next_closing(&settings.maintenance_windows, observed.now)?;
    let hold = outside_windows(settings);
    Some(TimedHold { hold, from })
}

/// Returns the hold that a running repartition needs now, with its reason.
fn wanted(observed: &Observed, report: &OperationReport) -> Option<(Hold, Report)> {
    if is_deleted(observed) {
        return None;
    }
    let nodes = observed.running_nodes();
    if let Some(danger) = nodes.mixed_versions() {
        return Some((Hold::Copy, Report::new(&HELD, danger.observed())));
    }
    if let Some(hold) = of_plan(observed) {
        return Some(hold);
    }
    let status = balanced_cluster(observed)?.status.iter();
    let mut databases = status.flat_map(|status| &status.databases);
    if databases.any(|database| database.name == report.target && database.ready == Some(false)) {
        let reason = format!("waiting for database {} to be ready", report.target);
        return Some((Hold::Cutover, Report::new(&HELD, reason)));
    }
    let danger = nodes.unreachable_database(&report.source, &report.target)?;
    Some((Hold::Cutover, Report::new(&HELD, danger.observed())))
}

/// Returns the reason of a hold that keeps a repartition from leaving its phase.
pub(super) fn delay(observed: &Observed, report: &OperationReport) -> Option<Report> {
    use RepartitionPhase::{CatchingUp, Cleaning, Copying, PreparingTargets, ReadyToCutOver, Verifying};
    let (hold, reason) = wanted(observed, report)?;
    let is_delayed = match report.phase {
        ReadyToCutOver => true,
        PreparingTargets | Copying | CatchingUp | Verifying | Cleaning => hold == Hold::Copy,
        _ => false,
    };
    is_delayed.then_some(reason)
}

/// Adds the holds to the settings.
pub(super) fn apply(observed: &Observed, report: &OperationReport, settings: &mut Settings) {
    settings.hold = wanted(observed, report).map_or(Hold::None, |(hold, _)| hold);
    settings.timed_hold = at_window_end(observed).filter(|_| !is_deleted(observed));
}

fn is_deleted(observed: &Observed) -> bool {
    observed.repartition.metadata.deletion_timestamp.is_some()
}
