//! The coordinator's log lines.

use super::spans::step_name;
use super::status::phase_name;
use tim_core::id::Term;
use tim_core::repartition::{Ending, Kind, Phase, Plan, Rollback, Step};
use tim_telemetry::{OperationTrace, with_trace};

/// Logs that this node begins to coordinate a repartition, or takes it over.
pub(super) fn coordinating(plan: &Plan, phase: &Phase, term: Term) {
    let subject = subject(plan);
    let sentence = format!(
        "this node coordinates {subject}, as the leader of term {}",
        term.0
    );
    line(plan, phase, &sentence);
}

/// Logs a phase that the control group has stored.
pub(super) fn phase_recorded(plan: &Plan, phase: &Phase) {
    line(plan, phase, &format!("{} {}", subject(plan), state(phase)));
}

/// `reason` begins with its error code.
pub(super) fn step_failed(plan: &Plan, step: &Step, reason: &str) {
    let trace = OperationTrace::of(&plan.operation.0).context();
    with_trace(Some(trace), || {
        tracing::warn!(
            code = reason.split(' ').next(),
            tim.repartition.id = plan.operation.0,
            step = step_name(step),
            trace_id = trace.trace_id_text(),
            "{reason}"
        );
    });
}

fn line(plan: &Plan, phase: &Phase, sentence: &str) {
    let trace = OperationTrace::of(&plan.operation.0).context();
    with_trace(Some(trace), || {
        tracing::info!(
            tim.repartition.id = plan.operation.0,
            phase = phase_name(phase).0,
            trace_id = trace.trace_id_text(),
            "{sentence}"
        );
    });
}

fn subject(plan: &Plan) -> String {
    let Plan { source, target, .. } = plan;
    let slots = format!("slots {} to {}", plan.from.0, plan.until.0.saturating_sub(1));
    let kind = match plan.kind {
        Kind::Split => "split",
        Kind::Move => "move",
        Kind::Merge => "merge",
        Kind::Divide => "divide",
    };
    if source == target {
        format!("the {kind} of {slots} in database {source}")
    } else {
        format!("the {kind} of {slots} from database {source} to {target}")
    }
}

fn state(phase: &Phase) -> String {
    let words = match phase {
        Phase::Preparing => "is preparing the target",
        Phase::Marking => "is starting to track changes in the source",
        Phase::Copying => "is copying rows",
        Phase::CatchingUp => "is copying the rows that have changed meanwhile",
        Phase::Verifying => "is comparing the copy with the source",
        Phase::ReadyToCutOver => "is ready for its cutover",
        Phase::CuttingOver => "is pausing writes for its cutover",
        Phase::Publishing => "is opening the target for writes",
        Phase::Switched => "has switched to the target, and can still be rolled back",
        Phase::ClosingWindow => "is closing its rollback window",
        Phase::Joining => "is joining the two ranges",
        Phase::Dividing => "is dividing the range",
        Phase::Cleaning => "is deleting the moved rows from the source",
        Phase::Completed => "is complete",
        Phase::Undoing(Ending::Canceled) => "was cancelled, and is deleting its copy",
        Phase::Undoing(Ending::Failed(reason)) => {
            return format!("has failed, and is deleting its copy: {reason}");
        }
        Phase::Ended(Ending::Canceled) => "was cancelled and undone",
        Phase::Ended(Ending::Failed(reason)) => return format!("has failed and was undone: {reason}"),
        Phase::RollingBack(Rollback::CatchingUp) => {
            "is rolling back: copying the latest changes to the source"
        }
        Phase::RollingBack(Rollback::CuttingOver) => "is rolling back: pausing writes",
        Phase::RollingBack(Rollback::Publishing) => "is rolling back: opening the source for writes",
        Phase::RollingBack(Rollback::Joining) => "is rolling back: joining the two ranges",
        Phase::RollingBack(Rollback::Cleaning) => "is rolling back: deleting the rows from the target",
        Phase::RolledBack => "was rolled back",
    };
    words.to_owned()
}
