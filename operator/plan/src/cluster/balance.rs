//! Balanced mode: proposes a plan, and decides when its steps may run.
//!
//! The plan is stored in `status.balance` before its first step is created, so a restarted operator continues
//! it.

mod measured;
mod progress;
mod proposal;

use jiff::SignedDuration;
use tim_catalogue::{Report, repartition::DATABASE_FULL};
use tim_crds::{
    TimRepartition,
    cluster::{BalancePlan, BalanceState, BalanceStatus, PlanApproval},
    repartition::RepartitionPhase,
};

use super::{
    data_intact,
    layout::{self, Outcome, State},
    rollout::window,
};
use crate::{
    action::Action,
    balance::{USABLE, Verdict},
    intent::Intent,
    observed::{Awaits, Observed, RepartitionSummary, ReportedRange},
    repartition::Movement,
};
use measured::Measured;
use proposal::Inputs;

/// How long a step's rollback window may hold up a further move.
const ROLLBACK_WAIT_MAX: SignedDuration = SignedDuration::from_mins(5);
const MESSAGE_CHARS_MAX: usize = 512;

/// A state with its message.
type Activity = (BalanceState, String);

pub(super) fn stored(observed: &Observed) -> Option<&BalanceStatus> {
    observed.cluster.status.as_ref()?.balance.as_ref()
}

/// Returns how many further databases of `capacity` bytes the measured data needs, beside `present` bytes of
/// capacity. Without measurements, that is none.
pub(super) fn lacking_databases(observed: &Observed, present: f64, capacity: f64) -> u32 {
    let Ok(measured) = Measured::of(observed) else {
        return 0;
    };
    let threshold = proposal::spare_threshold(&observed.cluster.spec).min(USABLE);
    let room = threshold * capacity;
    // A bucket is never divided, so one database is all that it can use.
    let buckets = measured.bytes().0.iter();
    let bytes: f64 = buckets.map(|bytes| room.min(*bytes as f64)).sum();
    ((bytes - threshold * present).max(0.0) / room).ceil() as u32
}

pub(super) fn plan(observed: &Observed, intent: &Intent, ranges: &[ReportedRange]) -> Outcome {
    let before = stored(observed);
    let spec = &observed.cluster.spec;
    let measured = Measured::of(observed);
    let inputs = Inputs::new(observed, ranges, measured.as_ref().ok());
    let (mut plan, verdict) = inputs.choose();
    let mut hold = None;
    let (mut outcome, mut activity) = match (&mut plan, &measured) {
        (Some(plan), _) => {
            let unmeasured = match &measured {
                Ok(measured) => measured
                    .is_stale()
                    .then(|| "waiting for a fresh sample".to_owned()),
                Err(reason) => Some(reason.clone()),
            };
            // A plan that has begun no longer depends on the sample, which any database can make fail.
            let unmeasured = unmeasured.filter(|_| !plan.started);
            pursue(
                &inputs,
                plan,
                suspension(observed, intent).or(unmeasured),
                &mut hold,
            )
        }
        (None, Err(reason)) => {
            hold = Some(reason.clone());
            let outcome = Outcome {
                status: layout::stored(observed).cloned(),
                ..Outcome::default()
            };
            (outcome, (BalanceState::Measuring, reason.clone()))
        }
        (None, Ok(measured)) => rest(&inputs, measured, verdict == Some(Verdict::Uneven)),
    };
    let mut databases = before.map(|before| before.databases.clone()).unwrap_or_default();
    if let Ok(measured) = &measured {
        let fresh = measured.shares(&inputs.map, &inputs.weights, plan.as_ref());
        let has_filled = measured::full(spec, &fresh).is_some() && measured::full(spec, &databases).is_none();
        let is_outdated = has_filled || !measured::are_similar(&databases, &fresh);
        if is_outdated || before.is_none_or(|before| before.plan != plan) {
            databases = fresh;
        }
    }
    // From the figures in the status, so that noise does not end the report.
    outcome.full = measured::full(spec, &databases);
    if let Some(report) = outcome
        .full
        .as_ref()
        .filter(|_| plan.is_none() && measured.is_ok())
    {
        activity = (BalanceState::Halted, describe(report));
        outcome.state = State::Halted(report.clone());
        outcome.uneven = None;
    }
    let shorten = |text: String| text.chars().take(MESSAGE_CHARS_MAX).collect();
    outcome.balance = Some(BalanceStatus {
        state: activity.0,
        message: shorten(activity.1),
        databases,
        plan,
        hold: hold.map(shorten),
    });
    outcome
}

fn describe(report: &Report) -> String {
    format!("{} {}", report.cause().code, report.observed())
}

/// Describes a map that no plan would improve.
fn rest(inputs: &Inputs<'_>, measured: &Measured<'_>, is_uneven: bool) -> (Outcome, Activity) {
    // This cancels the running step of an abandoned plan.
    let mut outcome = layout::converge(
        inputs.observed,
        inputs.ranges,
        inputs.map.clone(),
        &[],
        None,
        &|_| true,
    );
    let mut holders = inputs.map.iter().map(|range| &range.database);
    let activity = if let Some(name) = holders.find(|name| !inputs.weights.contains_key(*name)) {
        let detail = format!("databases: \"{name}\" cannot be emptied, because the others have no room");
        let report = Report::new(&DATABASE_FULL, detail);
        let activity = (BalanceState::Halted, describe(&report));
        outcome.state = State::Halted(report);
        activity
    } else if is_uneven {
        let report = outcome.uneven.insert(measured.uneven(&inputs.map));
        (BalanceState::Uneven, describe(report))
    } else {
        (
            BalanceState::Balanced,
            "every database is close to its share".into(),
        )
    };
    (outcome, activity)
}

/// Starts or continues a plan, unless there is an obstacle or it must wait. Sets `unmet` to the first
/// condition of the whole plan that does not hold. Those of a single step are in `layout`.
fn pursue(
    inputs: &Inputs<'_>,
    plan: &mut BalancePlan,
    obstacle: Option<String>,
    unmet: &mut Option<String>,
) -> (Outcome, Activity) {
    let observed = inputs.observed;
    let remaining = inputs.remaining(plan);
    let wait = obstacle
        .map(|reason| (BalanceState::Waiting, reason))
        .or_else(|| wait(observed, plan));
    *unmet = wait.as_ref().map(|(_, reason)| reason.clone());
    let hold = unmet
        .as_deref()
        .or((!plan.started).then_some("starting the plan"));
    let fits = |steps: &[Movement]| {
        let measured = inputs.measured;
        measured.is_some_and(|measured| measured.fits(&inputs.map, steps))
    };
    let mut outcome = layout::converge(
        observed,
        inputs.ranges,
        plan.layout.clone(),
        &remaining,
        hold,
        &fits,
    );
    if hold.is_none() && !outcome.is_obstructed {
        let overdue = observed
            .layout_steps
            .iter()
            .filter(|step| has_long_window(observed, step) && holds_up_a_move(inputs, step, &remaining));
        let names = overdue.filter_map(|step| step.metadata.name.clone());
        outcome
            .actions
            .extend(names.map(|name| Action::FinishRepartition { name }));
    }
    plan.warnings = inputs.warnings(&remaining);
    if !plan.started {
        inputs.correct_duration(plan, &remaining);
    }
    plan.started |= wait.is_none() && !outcome.is_obstructed;
    if plan.started {
        progress::update(plan, &remaining, &observed.layout_steps);
    }
    let activity = match (&outcome.state, wait) {
        (State::Halted(report), _) => (BalanceState::Halted, describe(report)),
        (State::Converging(_) | State::Delayed(_), Some(wait)) => wait,
        (State::Converging(message), None) => (BalanceState::Moving, message.clone()),
        (State::Delayed(message), None) => (BalanceState::Waiting, message.clone()),
        _ => finishing(observed),
    };
    (outcome, activity)
}

/// Describes a plan whose last step has cut over.
fn finishing(observed: &Observed) -> Activity {
    let mut started = observed.repartitions.iter().filter(|other| other.started);
    match started.find(|_| !layout::has_working_step(observed)) {
        Some(other) => (BalanceState::Waiting, waiting_for(other)),
        None => (
            BalanceState::Moving,
            "the last step has cut over, and is finishing".into(),
        ),
    }
}

fn waiting_for(other: &RepartitionSummary) -> String {
    let delay = other.describe_delay();
    delay.unwrap_or_else(|| format!("waiting for {}", other.name))
}

/// Returns why no step of any plan may run.
fn suspension(observed: &Observed, intent: &Intent) -> Option<String> {
    if intent.paused {
        return Some("waiting until the cluster is no longer paused".into());
    }
    if let Some(reason) = super::lost::obstacle(observed) {
        return Some(reason);
    }
    // Lost rows distort the shares, and an administrator may still want to recover that database.
    if data_intact::condition(observed).is_some_and(|condition| condition.status == "False") {
        return Some("waiting until the rewind in the condition DataIntact is acknowledged".into());
    }
    None
}

/// Returns the repartition, approval or window that the whole plan waits for.
fn wait(observed: &Observed, plan: &BalancePlan) -> Option<Activity> {
    // Its cutover would outdate the plan. The step of an earlier plan is cancelled, or belongs to this one.
    let mut others = observed
        .repartitions
        .iter()
        .filter(|other| !other.blocked && !other.is_step);
    if !plan.started
        && let Some(other) = others.find(|other| other.awaits != Some(Awaits::WindowEnd))
    {
        return Some((BalanceState::Waiting, waiting_for(other)));
    }
    let settings = observed.cluster.spec.partitioning.balance.as_ref()?;
    if settings.approval == PlanApproval::Manual && settings.approved_plan.as_ref() != Some(&plan.id) {
        let message = format!(
            "to run the plan, set spec.partitioning.balance.approvedPlan to {}",
            plan.id
        );
        return Some((BalanceState::AwaitingApproval, message));
    }
    let opening = window::next_opening(&settings.maintenance_windows, observed.now)?;
    Some((
        BalanceState::Waiting,
        format!("waiting for the maintenance window at {opening}"),
    ))
}

fn holds_up_a_move(inputs: &Inputs<'_>, step: &TimRepartition, remaining: &[Movement]) -> bool {
    let concurrency = layout::concurrency(inputs.observed);
    let mut moves = remaining.iter().filter(|movement| movement.moves_data());
    RepartitionSummary::of(step).is_some_and(|step| {
        moves.any(|movement| {
            !concurrency
                .awaited(Some(movement), &[&step], inputs.ranges)
                .is_empty()
        })
    })
}

/// Returns whether a step's rollback window has been open, and unused, for [`ROLLBACK_WAIT_MAX`].
fn has_long_window(observed: &Observed, step: &TimRepartition) -> bool {
    let status = step
        .status
        .as_ref()
        .filter(|status| status.phase == RepartitionPhase::Switched);
    let switched = status.and_then(|status| status.cutover.as_ref()?.switched_at.as_ref());
    step.spec
        .rollback
        .is_some_and(|rollback| rollback.window_seconds > 0 && !rollback.requested)
        && switched.is_some_and(|time| observed.now.duration_since(time.0) >= ROLLBACK_WAIT_MAX)
}
