//! Runs the steps towards a declared or derived layout as TimRepartitions.
//!
//! Steps are numbered. `status.layoutPlan` tells those of the current layout from earlier ones, and is stored
//! before any action relies on it. So a restarted operator makes the same decisions.

mod created;
mod schedule;

use std::collections::BTreeMap;

use tim_catalogue::Report;
use tim_crds::{
    TimCluster, TimRepartition, TimRepartitionSpec,
    cluster::{BalanceState, BalanceStatus, LayoutPlan, Range},
    labels,
    repartition::{ClusterRef, Cutover, Rollback, Throttle},
};

use super::{balance, facts};
use crate::{
    action::Action,
    intent::{Intent, hash},
    layout::{Movable, of, steps},
    observed::{Observed, ReportedRange},
    ownership::controller_reference,
    repartition::{Concurrency, Movement},
};
use created::Steps;

/// Remaining steps that the status lists.
const STEPS_SHOWN_MAX: usize = 16;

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
        &|_| true,
    )
}

pub(super) fn concurrency(observed: &Observed) -> Concurrency {
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    Concurrency::of(Some(&observed.cluster), reports)
}

/// The feature level never falls, but a node that is starting may not know it yet.
pub(super) fn movable(observed: &Observed) -> Movable {
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    Movable::at(reports.map(|report| report.feature_level).max().unwrap_or(0))
}

pub(super) fn stored(observed: &Observed) -> Option<&LayoutPlan> {
    observed.cluster.status.as_ref()?.layout_plan.as_ref()
}

/// Plans the next of the `remaining` steps from `ranges` to `layout`. `hold` is a reason not to create it
/// yet. `fits` tells whether the databases have room for the steps in another order.
pub(super) fn converge(
    observed: &Observed,
    ranges: &[ReportedRange],
    mut layout: Vec<Range>,
    remaining: &[Movement],
    hold: Option<&str>,
    fits: &dyn Fn(&[Movement]) -> bool,
) -> Outcome {
    let cluster = &observed.cluster;
    layout.sort_by_key(|range| range.from);
    let layout_hash = hash(&layout);
    let stored = stored(observed).filter(|stored| stored.layout_hash == layout_hash);
    let due = schedule::due(observed, ranges, remaining, fits);
    let steps = Steps::new(observed, stored, ranges, remaining);
    let is_stored = stored.is_some_and(|stored| steps.agree_with(stored));

    let mut actions = Vec::new();
    if is_stored {
        actions.extend(steps.abandoned().map(|name| Action::CancelRepartition { name }));
    }
    let state = if remaining.is_empty() {
        State::Reached
    } else if let Some(report) = steps.halt() {
        State::Halted(report)
    } else {
        match (schedule::next(observed, ranges, &due, &steps), hold) {
            (Err(reason), _) => State::Converging(reason),
            (Ok(_), Some(reason)) => State::Converging(reason.into()),
            (Ok(next), None) => {
                let number = steps.next_number();
                if is_stored {
                    actions.push(Action::CreateRepartition(Box::new(new_step(
                        cluster, number, next,
                    ))));
                }
                State::Converging(format!("starting {}", step_name(cluster, number)))
            }
        }
    };
    actions.extend(steps.expired().map(|name| Action::DeleteRepartition { name }));
    let status = LayoutPlan {
        layout_hash,
        first_step: steps.first,
        kept_steps: steps.kept,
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
