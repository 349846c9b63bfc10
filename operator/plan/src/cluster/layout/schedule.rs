//! Chooses the step to create next.

use tim_crds::cluster::Range;

use super::{Retries, Steps, concurrency};
use crate::{
    databases::enumerate,
    layout,
    observed::{Awaits, Dsn, Observed, RepartitionSummary, ReportedRange},
    repartition::{Kind, Movement, RunningNodes, describe},
};

/// What keeps steps from starting, apart from each other.
pub(super) struct Obstacles<'a> {
    observed: &'a Observed,
    nodes: RunningNodes<'a>,
    pub(super) retries: Retries,
}

impl<'a> Obstacles<'a> {
    pub(super) fn new(observed: &'a Observed, remaining: &[Movement]) -> Self {
        let nodes = observed.nodes.iter();
        let reports = nodes.filter_map(|node| Some((node.name.as_str(), node.report.as_ref()?)));
        Self {
            observed,
            nodes: RunningNodes(reports.collect()),
            retries: Retries::new(observed, remaining),
        }
    }

    /// Returns why no step can start.
    pub(super) fn of_all(&self) -> Option<String> {
        let report = self
            .nodes
            .mixed_versions()
            .or_else(|| self.nodes.missing_leader())?;
        Some(report.observed().to_owned())
    }

    /// Returns why this step cannot start although others can.
    pub(super) fn of(&self, step: &Movement) -> Option<String> {
        let Movement { source, target, .. } = step;
        // The nodes keep a DSN whose Secret is gone, but its database may be about to be deleted too.
        let has_dsn = self.observed.databases.get(target).is_some_and(Dsn::is_supported);
        if step.moves_data() && !has_dsn {
            return Some(format!("waiting for the Secret of database {target}"));
        }
        if step.moves_data() && self.observed.managed.awaits_readiness(target, self.observed.now) {
            return Some(format!("waiting for database {target} to be ready"));
        }
        if let Some(report) = self.nodes.unreachable_database(source, target) {
            return Some(report.observed().to_owned());
        }
        self.retries.backoff(step)
    }
}

/// Returns the remaining steps in an order in which the moves without an obstacle come first.
pub(super) fn reorder(
    obstacles: &Obstacles<'_>,
    ranges: &[ReportedRange],
    layout: &[Range],
    remaining: &[Movement],
    fits: &dyn Fn(&[Movement]) -> bool,
) -> Vec<Movement> {
    // A move that queues behind a delayed one would in turn hold up the slots below its own.
    let others = obstacles.observed.repartitions.iter();
    let delayed = others.filter(|other| other.started && other.delay.is_some());
    let has_obstacle = |step: &Movement| {
        obstacles.of(step).is_some()
            || delayed
                .clone()
                .any(|other| other.may_share_database(step, ranges))
    };
    if !remaining.iter().any(has_obstacle) {
        return remaining.to_vec();
    }
    let map = layout::of(ranges);
    let in_order = |needs_room: bool| {
        let mut early: Vec<&Movement> = Vec::new();
        let mut late: Vec<&Movement> = Vec::new();
        for step in remaining.iter().filter(|step| step.moves_data()) {
            let awaits_room = needs_room && late.iter().any(|earlier| earlier.source == step.target);
            if awaits_room || has_obstacle(step) {
                late.push(step);
            } else {
                early.push(step);
            }
        }
        let intervals: Vec<_> = early
            .iter()
            .chain(&late)
            .map(|step| (step.from, step.until))
            .collect();
        layout::steps_in_order(&map, layout, &intervals)
    };
    // Unless the measurements show otherwise, a move needs the room that earlier ones free in its target.
    let boldest = in_order(false);
    if fits(&boldest) { boldest } else { in_order(true) }
}

/// Returns the remaining steps that the map is ready for: the first, and with concurrent moves those that can
/// overtake the earlier ones.
pub(super) fn due<'m>(
    observed: &Observed,
    ranges: &[ReportedRange],
    remaining: &'m [Movement],
    fits: &dyn Fn(&[Movement]) -> bool,
) -> Vec<&'m Movement> {
    let is_sequential = concurrency(observed).is_sequential();
    let can_overtake = |index: usize, step: &Movement| {
        let is_ready = describe(&step.operation(), ranges).is_ok_and(|now| now == *step);
        let is_independent = !remaining[..index]
            .iter()
            .any(|earlier| earlier.shares_database(step));
        let fits_first = || {
            let mut reordered = remaining.to_vec();
            reordered[..=index].rotate_right(1);
            fits(&reordered)
        };
        // A merge removes a boundary, which an earlier step may need.
        is_ready && (is_independent || step.kind != Kind::Merge && fits_first())
    };
    let numbered = remaining.iter().enumerate();
    numbered
        .filter(|(index, step)| *index == 0 || !is_sequential && can_overtake(*index, step))
        .map(|(_, step)| step)
        .collect()
}

/// What the layout can do now.
pub(super) enum Next<'m> {
    Start(&'m Movement),
    /// The next step starts within seconds of the last one.
    Soon(String),
    /// No due step can start beside the unfinished repartitions. The text names them, if there are any.
    Wait(Option<String>),
}

/// Chooses among the `due` steps, which have no obstacle.
pub(super) fn next<'m>(
    observed: &Observed,
    ranges: &[ReportedRange],
    due: &[&'m Movement],
    steps: &Steps<'_>,
) -> Next<'m> {
    let mut earlier: Vec<&RepartitionSummary> = observed.repartitions.iter().collect();
    earlier.retain(|other| other.is_step || !other.blocked);
    earlier.sort_by_key(|other| (!other.started, other.created, &other.name));
    let concurrency = concurrency(observed);
    let awaited = |step: &Movement| concurrency.awaited(Some(step), &earlier, ranges);
    let Some(next) = due.iter().copied().find(|step| awaited(step).is_empty()) else {
        let mut named = earlier.clone();
        named.retain(|other| {
            let is_working = other.is_step && other.awaits != Some(Awaits::WindowEnd);
            is_working || due.iter().any(|step| awaited(step).contains(other))
        });
        named.truncate(concurrency.limit as usize);
        return Next::Wait(waiting_for(&named));
    };
    if let Some(name) = steps.departing() {
        return Next::Soon(format!("waiting for {name}"));
    }
    if steps.is_map_late(due) {
        return Next::Soon("waiting for the nodes to report the new map".into());
    }
    Next::Start(next)
}

/// Names one that is delayed, with the cause, or else all.
fn waiting_for(awaited: &[&RepartitionSummary]) -> Option<String> {
    if let Some(delay) = awaited.iter().find_map(|other| other.describe_delay()) {
        return Some(delay);
    }
    let names: Vec<&String> = awaited.iter().map(|other| &other.name).collect();
    (!names.is_empty()).then(|| format!("waiting for {}", enumerate(&names)))
}
