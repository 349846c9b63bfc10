//! Runs the steps towards a declared or derived layout, one TimRepartition at a time.
//!
//! Steps are numbered. `status.layoutPlan.firstStep` separates those of the current layout from earlier ones,
//! and is stored before any action relies on it. So a restarted operator makes the same decisions.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use tim_catalogue::{Report, repartition::LAYOUT_HALTED};
use tim_crds::{
    TimCluster, TimRepartition, TimRepartitionSpec,
    cluster::{BalanceState, BalanceStatus, LayoutPlan, Range},
    labels,
    repartition::{ClusterRef, Cutover, RepartitionPhase, Rollback, Throttle},
};

use super::{balance, facts};
use crate::{
    action::Action,
    intent::{Intent, hash},
    layout::{Movable, of, step_number, steps},
    observed::{Observed, ReportedRange},
    ownership::{Ownership, controller_reference},
    repartition::{Movement, describe, is_blocked, is_withdrawn, was_interrupted},
};

/// Finished steps that are kept.
const HISTORY_MAX: usize = 5;
/// Remaining steps that the status lists.
const STEPS_SHOWN_MAX: usize = 16;
/// How long after a step has ended the nodes may still report the earlier map.
const MAP_LAG: SignedDuration = SignedDuration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) status: Option<LayoutPlan>,
    pub(super) state: State,
    pub(super) actions: Vec<Action>,
    pub(super) balance: Option<BalanceStatus>,
    /// Why no layout is balanced.
    pub(super) uneven: Option<Report>,
    /// A database that is too close to its capacity.
    pub(super) full: Option<Report>,
}

/// How far the map is from the layout.
#[derive(Debug, Default)]
pub(super) enum State {
    #[default]
    Manual,
    MapUnknown,
    Reached,
    /// Steps remain; the text says what is running or awaited.
    Converging(String),
    /// A step did not complete, and an administrator must decide what follows.
    Halted(Report),
}

/// A TimRepartition that the operator created.
#[derive(Clone, Copy)]
struct Step<'a> {
    number: i64,
    object: &'a TimRepartition,
}

impl Step<'_> {
    fn name(self) -> String {
        self.object.metadata.name.clone().unwrap_or_default()
    }

    fn phase(self) -> RepartitionPhase {
        let status = self.object.status.as_ref();
        status.map(|status| status.phase).unwrap_or_default()
    }

    /// Returns whether the step has finished and is not being deleted.
    fn is_history(self) -> bool {
        self.phase().is_final() && self.object.metadata.deletion_timestamp.is_none()
    }

    fn has_cut_over(self) -> bool {
        let status = self.object.status.as_ref();
        status.is_some_and(|status| status.point_of_no_return)
    }
}

/// Plans the next step. No step is created while `blocked`.
pub(super) fn plan(observed: &Observed, intent: &Intent, blocked: bool) -> Outcome {
    let partitioning = &observed.cluster.spec.partitioning;
    if partitioning.mode.is_manual() {
        return Outcome::default();
    }
    // A starting node guesses ranges from the layout, and reports them with version or epoch 0.
    let report = facts::best_map_report(observed)
        .filter(|report| report.map_version > 0 && report.ranges.iter().all(|range| range.epoch > 0));
    let Some(report) = report else {
        let balance = partitioning.mode.is_balanced().then(|| BalanceStatus {
            state: BalanceState::Measuring,
            message: "no node has reported its partition map".into(),
            ..balance::stored(observed).cloned().unwrap_or_default()
        });
        return Outcome {
            status: stored(observed).cloned(),
            state: State::MapUnknown,
            balance,
            ..Outcome::default()
        };
    };
    let hold = blocked.then_some("waiting until the error in the Reconciled condition is fixed");
    if partitioning.mode.is_balanced() {
        return balance::plan(observed, intent, &report.ranges, hold);
    }
    let remaining = steps(&of(&report.ranges), &partitioning.layout, movable(observed));
    converge(
        observed,
        &report.ranges,
        partitioning.layout.clone(),
        &remaining,
        hold,
    )
}

/// The feature level never falls, but a node that is starting may not know it yet.
pub(super) fn movable(observed: &Observed) -> Movable {
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    Movable::at(reports.map(|report| report.feature_level).max().unwrap_or(0))
}

pub(super) fn stored(observed: &Observed) -> Option<&LayoutPlan> {
    observed.cluster.status.as_ref()?.layout_plan.as_ref()
}

/// Plans the first of the `remaining` steps from `ranges` to `layout`. `hold` is a reason not to create it
/// yet.
pub(super) fn converge(
    observed: &Observed,
    ranges: &[ReportedRange],
    mut layout: Vec<Range>,
    remaining: &[Movement],
    hold: Option<&str>,
) -> Outcome {
    let cluster = &observed.cluster;
    layout.sort_by_key(|range| range.from);
    let layout_hash = hash(&layout);
    let stored = stored(observed).filter(|stored| stored.layout_hash == layout_hash);
    let created = created_steps(observed);
    let latest = created.last().copied();
    let first_step = inherited_step(cluster, latest, remaining)
        .unwrap_or_else(|| first_step(stored, latest, ranges, remaining));
    let is_stored = stored.is_some_and(|stored| stored.first_step == first_step);

    let mut actions = Vec::new();
    if let Some(step) = latest.filter(|step| is_stored && step.number < first_step)
        && !step.phase().is_final()
        && !step.has_cut_over()
        && !is_withdrawn(&step.object.spec)
    {
        actions.push(Action::CancelRepartition { name: step.name() });
    }
    let state = match remaining.first() {
        None => State::Reached,
        Some(next) => obstacle(observed, latest, first_step, next, hold).unwrap_or_else(|| {
            let number = latest.map_or(1, |step| step.number + 1).max(first_step);
            if is_stored {
                actions.push(Action::CreateRepartition(Box::new(new_step(
                    cluster, number, next,
                ))));
            }
            State::Converging(format!("starting {}", step_name(cluster, number)))
        }),
    };
    let expired = created
        .iter()
        .rev()
        .filter(|step| step.is_history())
        .skip(HISTORY_MAX);
    actions.extend(expired.map(|step| Action::DeleteRepartition { name: step.name() }));
    let status = LayoutPlan {
        layout_hash,
        first_step,
        remaining: i32::try_from(remaining.len()).unwrap_or(i32::MAX),
        steps: remaining
            .iter()
            .take(STEPS_SHOWN_MAX)
            .map(Movement::to_string)
            .collect(),
    };
    Outcome {
        status: Some(status),
        state,
        actions,
        ..Outcome::default()
    }
}

fn created_steps(observed: &Observed) -> Vec<Step<'_>> {
    let objects = observed.layout_steps.iter();
    let mut steps: Vec<Step<'_>> = objects
        .filter_map(|object| step_number(object).map(|number| Step { number, object }))
        .collect();
    steps.sort_by_key(|step| step.number);
    steps
}

/// Returns the number of a step that an earlier TimCluster created for the operation that is due. It counts
/// for this cluster's first plan, so that a restore does not repeat a step that was cancelled or rolled back.
fn inherited_step(cluster: &TimCluster, latest: Option<Step<'_>>, remaining: &[Movement]) -> Option<i64> {
    let step = latest?;
    let is_first_plan = cluster.status.iter().all(|status| status.layout_plan.is_none());
    let is_inherited = Ownership::of(&step.object.metadata, cluster) != Ownership::Owned;
    let is_due = remaining.first()?.operation() == step.object.spec.operation;
    (is_first_plan && is_inherited && is_due).then_some(step.number)
}

/// Returns the number of the first step that counts for the current layout. An unfinished step below it is
/// cancelled.
fn first_step(
    stored: Option<&LayoutPlan>,
    latest: Option<Step<'_>>,
    ranges: &[ReportedRange],
    remaining: &[Movement],
) -> i64 {
    let Some(step) = latest else {
        return stored.map_or(1, |stored| stored.first_step);
    };
    let spec = &step.object.spec;
    // The map changed before the step could start, so it might wait forever.
    let is_stale = step.object.status.as_ref().is_some_and(is_blocked)
        && remaining.first().map(Movement::operation).as_ref() != Some(&spec.operation);
    // An operation that does not fit the map has taken effect, even if its status does not show that yet.
    let is_planned = |own: &Movement| {
        let effect = |step: &Movement| (step.from, step.until, step.target.clone());
        remaining.iter().any(|other| effect(other) == effect(own))
    };
    let is_needless =
        !step.has_cut_over() && describe(&spec.operation, ranges).is_ok_and(|own| !is_planned(&own));
    match stored {
        Some(stored) if is_stale => stored.first_step.max(step.number + 1),
        Some(stored) => stored.first_step,
        None if is_stale || is_needless || is_withdrawn(spec) || step.phase().is_final() => step.number + 1,
        None => step.number,
    }
}

/// Returns why `next` cannot be created now.
fn obstacle(
    observed: &Observed,
    latest: Option<Step<'_>>,
    first_step: i64,
    next: &Movement,
    hold: Option<&str>,
) -> Option<State> {
    let waiting_for = |name: &str| {
        let summary = observed.repartitions.iter().find(|other| other.name == name);
        let awaits = summary.and_then(|summary| summary.awaits);
        let remedy = awaits.map_or("", |awaits| awaits.explanation());
        State::Converging(format!("waiting for {name}{remedy}"))
    };
    if let Some(step) = latest {
        if !step.is_history() {
            return Some(waiting_for(&step.name()));
        }
        let is_completed = step.phase() == RepartitionPhase::Completed;
        let interrupted = was_interrupted(step.object);
        if !is_completed && !interrupted && step.number >= first_step {
            let name = step.name();
            let phase = step.phase().as_str();
            let is_balanced = observed.cluster.spec.partitioning.mode.is_balanced();
            let input = if is_balanced {
                "the weights"
            } else {
                "spec.partitioning.layout"
            };
            let detail = format!("{name} is {phase}; delete it to retry, or change {input}");
            return Some(State::Halted(Report::new(&LAYOUT_HALTED, detail)));
        }
        let completed = step
            .object
            .status
            .as_ref()
            .and_then(|status| status.completion_time.as_ref());
        if (interrupted || is_completed && step.object.spec.operation == next.operation())
            && completed.is_some_and(|time| observed.now.duration_since(time.0) < MAP_LAG)
        {
            return Some(State::Converging(
                "waiting for the nodes to report the new map".into(),
            ));
        }
    }
    let runnable = observed.repartitions.iter().filter(|other| !other.blocked);
    if let Some(other) = runnable.min_by_key(|other| (!other.started, other.created)) {
        return Some(waiting_for(&other.name));
    }
    hold.map(|reason| State::Converging(reason.into()))
}

fn step_name(cluster: &TimCluster, number: i64) -> String {
    let cluster = cluster.metadata.name.as_deref().unwrap_or_default();
    format!("{cluster}-layout-{number}")
}

fn new_step(cluster: &TimCluster, number: i64, movement: &Movement) -> TimRepartition {
    // An operation within one database has nothing to throttle, approve or roll back.
    let defaults = cluster
        .spec
        .partitioning
        .defaults
        .filter(|_| movement.moves_data());
    let defaults = defaults.unwrap_or_default();
    let rows_per_second = defaults.rows_per_second;
    let window_seconds = defaults.rollback_window_seconds;
    let spec = TimRepartitionSpec {
        cluster_ref: ClusterRef {
            name: cluster.metadata.name.clone().unwrap_or_default(),
        },
        operation: movement.operation(),
        cutover: Cutover {
            policy: defaults.cutover,
            approved: false,
        },
        throttle: (rows_per_second > 0).then_some(Throttle { rows_per_second }),
        rollback: (window_seconds > 0).then_some(Rollback {
            window_seconds,
            requested: false,
        }),
        ..TimRepartitionSpec::default()
    };
    let mut step = TimRepartition::new(&step_name(cluster, number), spec);
    step.metadata.namespace.clone_from(&cluster.metadata.namespace);
    step.metadata.owner_references = controller_reference(cluster).map(|owner| vec![owner]);
    step.metadata.labels = Some(BTreeMap::from([
        (labels::LABEL_MANAGED_BY.to_owned(), labels::MANAGER.to_owned()),
        (labels::LABEL_LAYOUT_STEP.to_owned(), number.to_string()),
    ]));
    step
}
