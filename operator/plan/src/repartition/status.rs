//! What is said about a repartition.

use tim_catalogue::Report;
use tim_crds::{
    TimRepartitionStatus, Time,
    repartition::{CutoverStatus, Progress, RangeProgress, RepartitionPhase as Phase},
};

use super::{Action, Known, Observed, OperationReport, cut, is_past_return, operation_id};
use crate::condition::{Judgement, merge, whole_seconds};

/// Copied share that is shown while copying: the rest is shown only when it has ended.
const COPYING_PERCENT_MAX: i32 = 99;

pub(super) fn build(
    observed: &Observed,
    before: TimRepartitionStatus,
    waiting: Option<&Report>,
    actions: &[Action],
) -> TimRepartitionStatus {
    let mut status = before;
    status.observed_generation = observed.repartition.metadata.generation;
    let starts = actions.iter().any(|action| matches!(action, Action::Start(_)));
    match &observed.known {
        Known::Report(report) => follow(observed, report, &mut status),
        Known::Silence if status.operation_id.is_some() => {
            status.phase_reason = Some("no node is reachable".into())
        }
        _ if observed.repartition.spec.cancel => end_unstarted(observed, &mut status),
        _ => {
            status.phase_reason = match waiting {
                Some(report) => Some(format!("waiting: {}", report.condition_message())),
                None => Some("starting".into()),
            };
        }
    }
    if starts {
        status.operation_id = Some(operation_id(&observed.repartition));
    }
    let judgements = judge(&status, waiting);
    let generation = observed.repartition.metadata.generation;
    status.conditions = merge(&status.conditions, judgements, generation, observed.now);
    status
}

fn end_unstarted(observed: &Observed, status: &mut TimRepartitionStatus) {
    // What was started and is known nowhere any more has left nothing behind that the source would miss.
    status.phase = Phase::Canceled;
    status.phase_reason = Some("cancelled before it began".into());
    status.completion_time = Some(Time(whole_seconds(observed.now)));
}

fn follow(observed: &Observed, report: &OperationReport, status: &mut TimRepartitionStatus) {
    status.operation_id = Some(operation_id(&observed.repartition));
    status.phase = report.phase;
    status.phase_reason = Some(match &report.cause {
        Some((code, details)) => format!("{code} {details}"),
        None => reason(report),
    });
    let at = observed
        .repartition
        .spec
        .operation
        .split
        .as_ref()
        .and_then(cut)
        .map_or(0, |(at, _)| at);
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    status.ranges = vec![RangeProgress {
        from: at,
        source: report.source.clone(),
        target: report.target.clone(),
        rows_copied: signed(report.rows_copied),
        rows_estimated: match report.rows_total {
            0 if is_copied(report.phase) => signed(report.rows_copied),
            0 => -1,
            total => signed(total),
        },
        rows_verified: signed(report.rows_verified),
        mismatches: signed(report.rows_mismatched),
    }];
    if report.fencing_epoch > 0 {
        status.fencing_epoch = Some(signed(report.fencing_epoch));
    }
    let shown = status.progress.as_ref().map_or(-1, |progress| progress.percent);
    status.progress = Some(Progress {
        percent: percent(report).max(shown),
    });
    status.point_of_no_return |= is_past_return(report.phase);
    if status.point_of_no_return || report.cutovers > 0 {
        let before = status.cutover.clone().unwrap_or_default();
        let now = status
            .point_of_no_return
            .then(|| Time(whole_seconds(observed.now)));
        status.cutover = Some(CutoverStatus {
            attempts: i32::try_from(report.cutovers)
                .unwrap_or(i32::MAX)
                .max(before.attempts)
                .max(1),
            last_write_pause_millis: signed(report.write_pause_millis),
            switched_at: before.switched_at.or(now),
        });
    }
    // Older nodes do not report the start, so the first sighting stands in for it.
    let started = report.started.unwrap_or(observed.now);
    status.start_time.get_or_insert(Time(whole_seconds(started)));
    if report.phase.is_final() {
        let finished = report.finished.unwrap_or(observed.now);
        status.completion_time = status
            .completion_time
            .clone()
            .or_else(|| Some(Time(whole_seconds(finished))));
    }
}

fn reason(report: &OperationReport) -> String {
    let OperationReport {
        source,
        target,
        rows_copied,
        rows_total,
        ..
    } = report;
    match report.phase {
        Phase::Pending => "accepted by the nodes".into(),
        Phase::PreparingTargets => format!("creating the schema and fence on {target}"),
        Phase::Copying if *rows_total == 0 => format!("{rows_copied} rows copied from {source} to {target}"),
        Phase::Copying => format!("{rows_copied} of {rows_total} rows copied from {source} to {target}"),
        Phase::CatchingUp => format!("replaying recent changes on {target}"),
        Phase::Verifying => format!("verifying {target} against {source}"),
        Phase::CuttingOver => format!("cutting over from {source} to {target}"),
        Phase::Cleaning => format!("{target} serves the range; cleaning up {source}"),
        Phase::Completed => format!("{target} serves the range"),
        Phase::Canceling => format!("removing the copy from {target}"),
        Phase::Canceled => format!("{source} still serves the range"),
        Phase::Failed => format!("{source} still serves the range"),
    }
}

fn is_copied(phase: Phase) -> bool {
    matches!(phase, Phase::CuttingOver | Phase::Cleaning | Phase::Completed)
}

/// −1 unknown, 100 only after the copy has ended.
fn percent(report: &OperationReport) -> i32 {
    match report.phase {
        Phase::CatchingUp | Phase::Verifying => 100,
        phase if is_copied(phase) => 100,
        _ if report.rows_total == 0 => -1,
        _ => {
            let share = report.rows_copied.saturating_mul(100) / report.rows_total;
            i32::try_from(share)
                .unwrap_or(COPYING_PERCENT_MAX)
                .min(COPYING_PERCENT_MAX)
        }
    }
}

fn judge(status: &TimRepartitionStatus, waiting: Option<&Report>) -> Vec<Judgement> {
    let phase = status.phase;
    let reason = phase.as_str();
    let message = || phase_message(phase);
    let verified = is_copied(phase);
    let flag = |type_, holds: bool| {
        if holds {
            Judgement::yes(type_, reason, message())
        } else {
            Judgement::no(type_, reason, message())
        }
    };
    let stalled = waiting.filter(|report| report.cause().severity == tim_catalogue::Severity::Stays);
    let failure = status.phase_reason.clone().unwrap_or_default();
    vec![
        flag("Complete", phase == Phase::Completed),
        if phase == Phase::Failed {
            Judgement::yes("Failed", reason, failure)
        } else {
            Judgement::no("Failed", reason, message())
        },
        flag("InSync", verified || phase == Phase::Verifying),
        flag("Verified", verified),
        flag("CutOver", status.point_of_no_return),
        match waiting {
            Some(report) => Judgement::because("Waiting", "True", report),
            None => Judgement::no("Waiting", "NotWaiting", "not blocked"),
        },
        flag("Ready", phase == Phase::Completed),
        flag("Reconciling", !phase.is_final() && stalled.is_none()),
        match stalled {
            Some(report) => Judgement::because("Stalled", "True", report),
            None => flag("Stalled", phase == Phase::Failed),
        },
    ]
}

/// Stable while the phase is: no counters.
fn phase_message(phase: Phase) -> &'static str {
    match phase {
        Phase::Pending => "not started",
        Phase::PreparingTargets => "preparing the target",
        Phase::Copying => "copying rows",
        Phase::CatchingUp => "replaying recent changes",
        Phase::Verifying => "verifying the copy",
        Phase::CuttingOver => "cutting over to the target",
        Phase::Cleaning => "the target serves the range; cleaning up the source",
        Phase::Completed => "the target serves the range",
        Phase::Canceling => "removing the copy",
        Phase::Canceled => "cancelled; the source still serves the range",
        Phase::Failed => "failed; the source still serves the range",
    }
}
