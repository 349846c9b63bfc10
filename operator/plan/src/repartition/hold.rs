//! When the operator holds a repartition: while the nodes run different versions, and while the conditions of
//! its balanced plan are not met.

use tim_catalogue::{Report, repartition::HELD};
use tim_crds::repartition::RepartitionPhase;

use super::{Observed, Settings};
use crate::{cluster::next_opening, layout::step_number};

/// The feature level from which the nodes accept a hold.
const HOLD_FEATURE_LEVEL: u32 = 6;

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

/// Returns the hold that the step of a balanced plan needs now, with its reason. Such a step does not start.
pub(super) fn of_plan(observed: &Observed) -> Option<(Hold, Report)> {
    step_number(&observed.repartition)?;
    let cluster = observed.cluster.as_ref()?;
    let partitioning = &cluster.spec.partitioning;
    if !partitioning.mode.is_balanced() {
        return None;
    }
    if let Some(settings) = &partitioning.balance
        && let Some(opening) = next_opening(&settings.maintenance_windows, observed.now)
    {
        let hold = if settings.pause_outside_windows {
            Hold::Copy
        } else {
            Hold::Cutover
        };
        let reason = format!("waiting for the maintenance window at {opening}");
        return Some((hold, Report::new(&HELD, reason)));
    }
    let reason = cluster.status.as_ref()?.balance.as_ref()?.hold.clone()?;
    Some((Hold::Cutover, Report::new(&HELD, reason)))
}

/// Returns the hold that a running repartition needs now, with its reason.
fn wanted(observed: &Observed) -> Option<(Hold, Report)> {
    if observed.repartition.metadata.deletion_timestamp.is_some() {
        return None;
    }
    // An older coordinator would give up the copy when it finds a newer node's schema.
    let mut pairs = observed.nodes.windows(2);
    if pairs.any(|pair| pair[0].1.version != pair[1].1.version) {
        return Some((
            Hold::Copy,
            Report::new(&HELD, "waiting until all nodes run the same version"),
        ));
    }
    of_plan(observed)
}

/// Returns the reason of a hold that keeps a repartition from leaving this phase.
pub(super) fn delay(observed: &Observed, phase: RepartitionPhase) -> Option<Report> {
    use RepartitionPhase::{CatchingUp, Cleaning, Copying, PreparingTargets, ReadyToCutOver, Verifying};
    let (hold, reason) = wanted(observed)?;
    let is_delayed = match phase {
        ReadyToCutOver => true,
        Verifying if !can_hold(observed) => true,
        PreparingTargets | Copying | CatchingUp | Verifying | Cleaning => hold == Hold::Copy,
        _ => false,
    };
    is_delayed.then_some(reason)
}

/// Adds the hold to the settings. Nodes that cannot hold a repartition pause it instead.
pub(super) fn apply(observed: &Observed, phase: RepartitionPhase, settings: &mut Settings) {
    if can_hold(observed) {
        settings.hold = wanted(observed).map_or(Hold::None, |(hold, _)| hold);
    } else {
        settings.paused |= delay(observed, phase).is_some();
    }
}

fn can_hold(observed: &Observed) -> bool {
    observed
        .nodes
        .iter()
        .any(|(_, report)| report.feature_level >= HOLD_FEATURE_LEVEL)
}
