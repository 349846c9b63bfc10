//! Balanced mode: proposes a plan, and decides when its steps may run.
//!
//! The plan is stored in `status.balance` before its first step is created, so a restarted operator continues
//! it.

mod measured;
mod proposal;

use jiff::SignedDuration;
use tim_crds::{
    TimRepartition,
    cluster::{BalancePlan, BalanceState, BalanceStatus, PlanApproval, Range},
    repartition::RepartitionPhase,
};

use super::{
    data_intact, facts,
    layout::{self, Outcome, State},
    rollout::window,
};
use crate::{
    action::Action,
    balance::Verdict,
    intent::Intent,
    layout::steps,
    observed::{Awaits, Observed, ReportedRange},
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

pub(super) fn plan(
    observed: &Observed,
    intent: &Intent,
    ranges: &[ReportedRange],
    blocked: Option<&str>,
) -> Outcome {
    let before = stored(observed);
    let measured = Measured::of(observed);
    let inputs = Inputs::new(observed, ranges, measured.as_ref().ok());
    let (mut plan, verdict) = inputs.choose();
    let (mut outcome, (state, message)) = match (&mut plan, &measured) {
        (Some(plan), _) => {
            let unmeasured = measured.as_ref().err().cloned();
            let obstacle = blocked
                .map(str::to_owned)
                .or_else(|| unhealthy(observed, intent, &inputs.map, plan));
            pursue(&inputs, plan, obstacle.or(unmeasured))
        }
        (None, Err(reason)) => {
            let status = layout::stored(observed).cloned();
            (
                Outcome {
                    status,
                    ..Outcome::default()
                },
                (BalanceState::Measuring, reason.clone()),
            )
        }
        (None, Ok(measured)) => {
            // This cancels the running step of an abandoned plan.
            let mut outcome = layout::converge(observed, ranges, inputs.map.clone(), None);
            outcome.uneven = (verdict == Some(Verdict::Uneven)).then(|| measured.uneven(&inputs.map));
            let activity = match &outcome.uneven {
                Some(report) => (BalanceState::Uneven, describe(report)),
                None => (
                    BalanceState::Balanced,
                    "every database is close to its share".into(),
                ),
            };
            (outcome, activity)
        }
    };
    let mut databases = before.map(|before| before.databases.clone()).unwrap_or_default();
    if let Ok(measured) = &measured {
        let fresh = measured.shares(&inputs.map, &inputs.weights, plan.as_ref());
        if before.is_none_or(|before| before.plan != plan) || !measured::are_similar(&databases, &fresh) {
            databases = fresh;
        }
    }
    outcome.balance = Some(BalanceStatus {
        state,
        message: message.chars().take(MESSAGE_CHARS_MAX).collect(),
        databases,
        plan,
    });
    outcome
}

fn describe(report: &tim_catalogue::Report) -> String {
    format!("{} {}", report.cause().code, report.observed())
}

/// Starts or continues a plan, unless there is an obstacle or it must wait.
fn pursue(inputs: &Inputs<'_>, plan: &mut BalancePlan, obstacle: Option<String>) -> (Outcome, Activity) {
    let observed = inputs.observed;
    let overfull = inputs
        .measured
        .and_then(|measured| measured.overfull(&inputs.map, &plan.layout));
    let wait = match &overfull {
        Some(report) => Some((BalanceState::Halted, describe(report))),
        None => obstacle
            .map(|reason| (BalanceState::Waiting, reason))
            .or_else(|| wait(observed, plan)),
    };
    let starting = (!plan.started).then_some("starting the plan");
    let hold = wait.as_ref().map(|(_, reason)| reason.as_str()).or(starting);
    let mut outcome = layout::converge(observed, inputs.ranges, plan.layout.clone(), hold);
    if hold.is_none()
        && steps(inputs.ranges, &plan.layout)
            .iter()
            .any(Movement::moves_data)
    {
        let overdue = observed
            .layout_steps
            .iter()
            .filter(|step| has_long_window(observed, step));
        let names = overdue.filter_map(|step| step.metadata.name.clone());
        outcome
            .actions
            .extend(names.map(|name| Action::FinishRepartition { name }));
    }
    plan.started |= wait.is_none();
    if let Some(report) = overfull {
        outcome.state = State::Halted(report);
    }
    let activity = match (&outcome.state, wait) {
        (State::Halted(report), _) => (BalanceState::Halted, describe(report)),
        (State::Converging(_), Some(wait)) => wait,
        (State::Converging(message), None) => (BalanceState::Moving, message.clone()),
        _ => (
            BalanceState::Moving,
            "the last step has cut over, and is finishing".into(),
        ),
    };
    (outcome, activity)
}

/// Returns why the cluster is not fit for a step.
fn unhealthy(observed: &Observed, intent: &Intent, map: &[Range], plan: &BalancePlan) -> Option<String> {
    if intent.paused {
        return Some("waiting until the cluster is no longer paused".into());
    }
    if observed.nodes.len() != intent.replicas as usize || !observed.nodes.iter().all(facts::is_healthy) {
        return Some("waiting until all nodes are serving".into());
    }
    // Lost rows distort the shares, and an administrator may still want to recover that database.
    if data_intact::condition(observed).is_some_and(|condition| condition.status == "False") {
        return Some("waiting until the rewind in the condition DataIntact is acknowledged".into());
    }
    let nodes = observed.nodes.iter();
    let reports = nodes.filter_map(|node| Some((node.name.as_str(), node.report.as_ref()?)));
    let mut used = map.iter().chain(&plan.layout);
    let report = used.find_map(|range| crate::databases::unopened(&range.database, reports.clone()))?;
    Some(report.observed().to_owned())
}

/// Returns what the next step waits for on a healthy cluster.
fn wait(observed: &Observed, plan: &BalancePlan) -> Option<Activity> {
    // Its cutover would outdate the plan.
    let mut others = observed.repartitions.iter().filter(|other| !other.blocked);
    if !plan.started
        && let Some(other) = others.find(|other| other.awaits != Some(Awaits::WindowEnd))
    {
        let remedy = other.awaits.map_or("", Awaits::explanation);
        return Some((
            BalanceState::Waiting,
            format!("waiting for {}{remedy}", other.name),
        ));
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
        format!("the next step waits for the maintenance window at {opening}"),
    ))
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
