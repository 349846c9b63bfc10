//! Runs the steps towards a declared or derived layout as TimRepartitions.
//!
//! Steps are numbered. `status.layoutPlan` tells those of the current layout from earlier ones, and is stored
//! before any action relies on it. So a restarted operator makes the same decisions.

mod created;
mod retries;
mod schedule;

use std::collections::BTreeMap;

use tim_catalogue::Report;
use tim_crds::{
    TimCluster, TimRepartition, TimRepartitionSpec,
    cluster::{BalanceState, BalanceStatus, LayoutPlan, Range},
    labels,
    repartition::{ClusterRef, Cutover, Rollback, Throttle},
};

use super::{balance, facts, sqlite};
use crate::{
    action::Action,
    intent::{Intent, hash},
    layout::{of, steps},
    observed::{Observed, ReportedRange},
    ownership::controller_reference,
    repartition::{Concurrency, Movement},
};
use created::Steps;
use retries::Retries;
use schedule::{Next, Obstacles};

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
    /// Why a step keeps failing.
    pub(super) failing: Option<Report>,
    /// Whether every step that is due has an obstacle.
    pub(super) is_obstructed: bool,
    /// What a full database waits for, if the operator is adding another.
    pub(super) growth: Option<String>,
}

/// How far the map is from the layout.
#[derive(Debug, Default)]
pub(super) enum State {
    #[default]
    Manual,
    MapUnknown,
    Reached,
    /// A step is working or about to start; the text says which, and names the delay of any other.
    Converging(String),
    /// Steps remain, and no rows move; the text says why.
    Delayed(String),
    /// A step did not complete, and an administrator must decide what follows.
    Halted(Report),
}

/// Plans the next step.
pub(super) fn plan(observed: &Observed, intent: &Intent) -> Outcome {
    let partitioning = &observed.cluster.spec.partitioning;
    if partitioning.mode.is_manual() && sqlite::being_left(observed).is_empty() {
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
        // Without its `balance`, a plan of Balanced mode would pass for one of Declarative mode.
        let is_left = balance.is_none() && balance::stored(observed).is_some();
        return Outcome {
            status: stored(observed).filter(|_| !is_left).cloned(),
            state: State::MapUnknown,
            balance,
            ..Outcome::default()
        };
    };
    if partitioning.mode.is_balanced() {
        return balance::plan(observed, intent, &report.ranges);
    }
    let map = of(&report.ranges);
    let layout = if partitioning.mode.is_manual() {
        sqlite::layout(observed, &map)
    } else {
        partitioning.layout.clone()
    };
    let remaining = steps(&map, &layout);
    let awaited = awaited_approval(observed, &map, &layout).filter(|_| !remaining.is_empty());
    let hold = awaited.as_ref().map(|id| {
        format!(
            "the first plan of Declarative mode needs approval, because it may undo earlier moves; review it \
             with tim layout, and set spec.partitioning.balance.approvedPlan to {id}"
        )
    });
    let mut outcome = converge(
        observed,
        &report.ranges,
        layout,
        &remaining,
        hold.as_deref(),
        &|_| true,
    );
    if let Some(status) = &mut outcome.status {
        status.awaits_approval = awaited;
    }
    outcome
}

/// Returns the ID of the plan from `map` to `layout`, if it is the first in Declarative mode and is not
/// approved. The layout may be as old as the cluster.
fn awaited_approval(observed: &Observed, map: &[Range], layout: &[Range]) -> Option<String> {
    let partitioning = &observed.cluster.spec.partitioning;
    let is_first = stored(observed).is_none_or(|plan| plan.awaits_approval.is_some())
        || balance::stored(observed).is_some();
    // Data that has never left the built-in file has no move to undo.
    let left = sqlite::being_left(observed);
    let is_unmoved = map
        .iter()
        .all(|range| left.iter().any(|name| **name == *range.database));
    if partitioning.mode.is_manual() || !is_first || is_unmoved {
        return None;
    }
    let id = format!("plan-{:.8}", hash(&(map, layout)));
    let approved = partitioning
        .balance
        .as_ref()
        .and_then(|balance| balance.approved_plan.as_ref());
    (approved != Some(&id)).then_some(id)
}

pub(super) fn concurrency(observed: &Observed) -> Concurrency {
    Concurrency::new(observed.cluster.spec.partitioning.concurrent_moves)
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
    let obstacles = Obstacles::new(observed, remaining);
    let remaining = &schedule::reorder(&obstacles, ranges, &layout, remaining, fits);
    let mut due = schedule::due(observed, ranges, remaining, fits);
    due.retain(|step| obstacles.of(step).is_none());
    let steps = Steps::new(observed, stored, ranges, remaining, &obstacles);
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
        let hold = obstacles.of_all().or(hold.map(str::to_owned));
        match (schedule::next(observed, ranges, &due, &steps), hold) {
            (Next::Wait(awaited), _) => waiting(observed, awaited, remaining, &obstacles),
            (_, Some(reason)) => State::Delayed(reason),
            (Next::Soon(reason), None) => State::Converging(reason),
            (Next::Start(next), None) => {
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
    let expired = steps.expired().filter(|name| !obstacles.retries.needs(name));
    actions.extend(expired.map(|name| Action::DeleteRepartition { name }));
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
        awaits_approval: None,
    };
    Outcome {
        status: Some(status),
        state,
        actions,
        failing: obstacles.retries.repeated_failure(),
        is_obstructed: !remaining.is_empty() && (due.is_empty() || obstacles.of_all().is_some()),
        ..Outcome::default()
    }
}

/// Describes a layout whose next step cannot be created. `awaited` names the repartitions before it.
fn waiting(
    observed: &Observed,
    awaited: Option<String>,
    remaining: &[Movement],
    obstacles: &Obstacles<'_>,
) -> State {
    let moves = remaining.iter().filter(|step| step.moves_data());
    let obstacle = moves.chain(remaining).find_map(|step| obstacles.of(step));
    let message = match (awaited, obstacle) {
        (Some(awaited), Some(obstacle)) if !awaited.contains(&obstacle) => format!("{awaited}; {obstacle}"),
        (awaited, obstacle) => awaited.or(obstacle).unwrap_or_default(),
    };
    if has_working_step(observed) {
        State::Converging(message)
    } else {
        State::Delayed(message)
    }
}

/// Returns whether an unfinished step reports no delay.
pub(super) fn has_working_step(observed: &Observed) -> bool {
    let mut all = observed.repartitions.iter();
    all.any(|other| other.is_step && other.describe_delay().is_none())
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
