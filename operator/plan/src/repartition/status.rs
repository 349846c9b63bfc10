//! Builds a TimRepartition's status.

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{
    Report,
    repartition::{CORRUPT_ROW, NOT_YIELDING, PAUSE_EXCEEDED, REWOUND, SLOWING_WRITERS},
};
use tim_crds::{
    TimRepartitionStatus, Time,
    repartition::{CutoverStatus, Progress, RangeProgress, RepartitionPhase as Phase},
};

use super::{
    Action, Observed, OperationLookup, OperationReport, Request, checks, hold, is_past_return, is_rewound,
    is_withdrawn, operation_id,
};
use crate::condition::{ConditionUpdate, merge, whole_seconds};

/// The schema's limit for `phaseReason`.
const REASON_CHARACTERS_MAX: usize = 512;
/// The interval between counter updates grows by one second for this many seconds of run time.
const REFRESH_GROWTH_SECONDS: i64 = 30;
/// Longest interval between counter updates.
const REFRESH_SECONDS_MAX: i64 = 10;
/// The reason while the nodes' report is missing.
const SILENT: &str = "no node is reachable";
/// Precedes the cause in the reason of a repartition that cannot start.
const WAITING: &str = "waiting: ";

/// Returns why no rows move, if the reason in a status names a cause.
pub(crate) fn delay(status: &TimRepartitionStatus) -> Option<&str> {
    let reason = status.phase_reason.as_deref()?;
    let reason = reason.strip_prefix(WAITING).unwrap_or(reason);
    // Rows keep moving with these causes, and after a refused setting.
    let remarks = [PAUSE_EXCEEDED.code, SLOWING_WRITERS.code, NOT_YIELDING.code];
    let mut conditions = status.conditions.iter();
    let is_remark = remarks.iter().any(|code| reason.starts_with(code))
        || conditions.any(|condition| condition.type_ == "SettingsAccepted" && condition.message == reason);
    (reason == SILENT || reason.starts_with("TIM-") && !is_remark).then_some(reason)
}

pub(super) fn build(
    observed: &Observed,
    before: &TimRepartitionStatus,
    waiting: Option<&Report>,
    actions: &[Action],
) -> TimRepartitionStatus {
    let mut status = before.clone();
    let spec = &observed.repartition.spec;
    let generation = observed.repartition.metadata.generation;
    let unapplied = checks::unapplied(observed);
    let updates = actions
        .iter()
        .any(|action| matches!(action, Action::Update { .. }));
    // A generation counts as observed once the nodes have accepted or refused its settings.
    if !updates || unapplied.is_some() {
        status.observed_generation = generation;
    }
    match &observed.known {
        OperationLookup::Report(report) => follow(observed, report, unapplied.as_ref(), &mut status),
        OperationLookup::Silence if status.operation_id.is_some() => {
            status.phase_reason = Some(SILENT.into())
        }
        _ if is_withdrawn(spec) => end_unstarted(observed, &mut status),
        _ if checks::is_divided(observed) => {
            status.phase = Phase::Completed;
            status.phase_reason = Some("a range already begins at that slot".into());
            status.completion_time = Some(Time(whole_seconds(observed.now)));
        }
        _ => {
            if status.start_time.is_none() {
                status.phase = if spec.paused {
                    Phase::Paused
                } else {
                    Phase::Pending
                };
            }
            status.phase_reason = Some(match waiting {
                Some(report) => format!("{WAITING}{}", report.condition_message()),
                None if spec.paused => phase_message(Phase::Paused).into(),
                None => "starting".into(),
            });
        }
    }
    if actions.iter().any(|action| matches!(action, Action::Start(_))) {
        status.operation_id = Some(operation_id(&observed.repartition));
    }
    let judgements = judge(
        &status,
        is_cut_over(observed, &status),
        waiting,
        unapplied.as_ref(),
    );
    status.conditions = merge(&status.conditions, judgements, generation, observed.now);
    limit_writes(before, status, observed.now)
}

/// Adds the conditions to the recorded status of a finished repartition.
pub(super) fn restored(
    mut status: TimRepartitionStatus,
    cut_over: bool,
    generation: Option<i64>,
) -> TimRepartitionStatus {
    let finished = status
        .completion_time
        .as_ref()
        .map_or(Timestamp::UNIX_EPOCH, |time| time.0);
    status.observed_generation = generation;
    status.conditions = merge(&[], judge(&status, cut_over, None, None), generation, finished);
    status
}

/// Returns whether a cutover is in effect.
fn is_cut_over(observed: &Observed, status: &TimRepartitionStatus) -> bool {
    match &observed.known {
        OperationLookup::Report(report) if is_rewound(status) => {
            report.serving == report.target && report.source != report.target
        }
        _ => status.point_of_no_return && status.phase != Phase::RolledBack,
    }
}

/// Returns `before` if only the counters changed and they were written recently. Every write triggers another
/// reconciliation, so without this limit a running copy would write continuously.
fn limit_writes(
    before: &TimRepartitionStatus,
    mut status: TimRepartitionStatus,
    now: Timestamp,
) -> TimRepartitionStatus {
    if status == *before {
        return status;
    }
    let cause = |status: &TimRepartitionStatus| {
        let word = status.phase_reason.as_deref()?.split(' ').next()?;
        word.starts_with("TIM-").then(|| word.to_owned())
    };
    let only_counters = (status.phase, status.observed_generation)
        == (before.phase, before.observed_generation)
        && status.conditions == before.conditions
        && status.cutover == before.cutover
        && cause(&status) == cause(before);
    let written = before
        .progress
        .as_ref()
        .and_then(|progress| progress.updated_at.as_ref());
    if let (true, Some(written), Some(started)) = (only_counters, written, &before.start_time) {
        let seconds = now.duration_since(started.0).as_secs() / REFRESH_GROWTH_SECONDS;
        let interval = SignedDuration::from_secs(seconds.clamp(1, REFRESH_SECONDS_MAX));
        if now.duration_since(written.0).abs() < interval {
            return before.clone();
        }
    }
    if let Some(progress) = &mut status.progress {
        progress.updated_at = Some(Time(whole_seconds(now)));
    }
    status
}

fn end_unstarted(observed: &Observed, status: &mut TimRepartitionStatus) {
    // An operation that no node has a record of has not removed anything from the source.
    status.phase = Phase::Canceled;
    status.phase_reason = Some("cancelled before it began".into());
    status.completion_time = Some(Time(whole_seconds(observed.now)));
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Returns the reported phase, or `Paused` while a pause is in effect.
fn shown_phase(report: &OperationReport) -> Phase {
    use Phase::{CatchingUp, Cleaning, Copying, Pending, PreparingTargets, ReadyToCutOver, Verifying};
    let can_pause = [
        Pending,
        PreparingTargets,
        Copying,
        CatchingUp,
        Verifying,
        ReadyToCutOver,
        Cleaning,
    ];
    if report.settings.paused && can_pause.contains(&report.phase) {
        Phase::Paused
    } else {
        report.phase
    }
}

fn follow(
    observed: &Observed,
    report: &OperationReport,
    unapplied: Option<&Report>,
    status: &mut TimRepartitionStatus,
) {
    status.operation_id = Some(operation_id(&observed.repartition));
    status.phase = shown_phase(report);
    let leaderless = observed.running_nodes().missing_leader();
    let held = hold::delay(observed, report)
        .or(leaderless.filter(|_| !report.phase.is_final()))
        .filter(|_| !observed.repartition.spec.paused);
    let reason = match (&report.cause, unapplied.or(held.as_ref())) {
        (Some((code, details)), _) if code == CORRUPT_ROW.code => {
            format!("{code} {details}; {}", CORRUPT_ROW.remedy)
        }
        (Some((code, details)), _) => format!("{code} {details}"),
        (None, Some(delay)) => delay.condition_message(),
        (None, None) => reason(report) + &backlog(report).unwrap_or_default(),
    };
    status.phase_reason = Some(reason.chars().take(REASON_CHARACTERS_MAX).collect());
    let at = Request::of(&observed.repartition.spec.operation).map_or(0, |request| request.from);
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
    let shown = status.progress.take();
    let copying = status.phase == Phase::Copying;
    status.progress = Some(Progress {
        percent: percent(report).max(shown.as_ref().map_or(-1, |progress| progress.percent)),
        eta_seconds: report.eta_seconds.filter(|_| copying).map(signed),
        rows_per_second: (copying && report.rows_per_second > 0).then(|| signed(report.rows_per_second)),
        updated_at: shown.and_then(|progress| progress.updated_at),
    });
    status.point_of_no_return |= is_past_return(report.phase) || report.switched.is_some();
    if status.point_of_no_return || report.cutovers > 0 {
        let before = status.cutover.clone().unwrap_or_default();
        let time = |time| Time(whole_seconds(time));
        let switched = report.switched.unwrap_or(observed.now);
        let reversible = report.phase == Phase::Switched;
        status.cutover = Some(CutoverStatus {
            attempts: i32::try_from(report.cutovers)
                .unwrap_or(i32::MAX)
                .max(before.attempts)
                .max(1),
            last_write_pause_millis: signed(report.write_pause_millis),
            switched_at: before
                .switched_at
                .or(status.point_of_no_return.then(|| time(switched))),
            reversible,
            rollback_deadline: report.rollback_deadline.filter(|_| reversible).map(time),
        });
    }
    // An operation that was stored without its start counts from the first sighting.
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
    match shown_phase(report) {
        Phase::Pending => "accepted by the nodes".into(),
        phase @ (Phase::Paused | Phase::ReadyToCutOver) => phase_message(phase).into(),
        Phase::Cleaning if source == target => format!("updating the ranges on {target}"),
        Phase::Switched => {
            format!("{target} serves the range; changes are copied back to {source} for a rollback")
        }
        Phase::RollingBack => format!("returning the range from {target} to {source}"),
        Phase::RolledBack => format!("{source} serves the range again"),
        Phase::PreparingTargets => format!("creating the schema and fence on {target}"),
        Phase::Copying if *rows_total == 0 => format!("{rows_copied} rows copied from {source} to {target}"),
        Phase::Copying => format!("{rows_copied} of {rows_total} rows copied from {source} to {target}"),
        Phase::CatchingUp => format!("replaying recent changes on {target}"),
        Phase::Verifying => format!("verifying {target} against {source}"),
        Phase::CuttingOver => format!("cutting over from {source} to {target}"),
        Phase::Cleaning => format!("{target} serves the range; cleaning up {source}"),
        Phase::Completed if has_lost_window(report) => format!(
            "{target} serves the range; a rewind ({}) ended the rollback window early",
            REWOUND.code
        ),
        Phase::Completed => format!("{target} serves the range"),
        Phase::Canceling => format!("removing the copy from {target}"),
        Phase::Canceled => format!("{source} still serves the range"),
        Phase::Failed => format!("{source} still serves the range"),
    }
}

/// Describes the backlog in the phases that it can prolong.
fn backlog(report: &OperationReport) -> Option<String> {
    let matters = matches!(
        shown_phase(report),
        Phase::Copying | Phase::CatchingUp | Phase::Verifying | Phase::RollingBack
    );
    let trend = match report.backlog_growth_per_second {
        None => String::new(),
        Some(0) => ", steady".to_owned(),
        Some(growth @ 1..) => format!(", rising by {growth}/s"),
        Some(growth) => format!(", falling by {}/s", growth.unsigned_abs()),
    };
    (matters && report.backlog > 0).then(|| format!("; backlog of {} changes{trend}", report.backlog))
}

/// Returns whether it finished before the end of its rollback window. Closing the window on request sets its
/// length to 0.
fn has_lost_window(report: &OperationReport) -> bool {
    let window = SignedDuration::from_secs(report.settings.rollback_window_seconds.into());
    let is_early = |finished: Timestamp| {
        let switched = report.switched.unwrap_or(finished);
        finished.duration_since(switched) < window
    };
    !window.is_zero() && report.finished.is_some_and(is_early)
}

fn is_copied(phase: Phase) -> bool {
    matches!(phase, Phase::ReadyToCutOver | Phase::CuttingOver) || is_past_return(phase)
}

/// Returns −1 if unknown, and 100 only once the copy is complete.
fn percent(report: &OperationReport) -> i32 {
    match report.phase {
        Phase::CatchingUp | Phase::Verifying => 100,
        phase if is_copied(phase) => 100,
        _ if report.rows_total == 0 => -1,
        _ => tim_status::copying_percent(report.rows_copied, report.rows_total).cast_signed(),
    }
}

fn judge(
    status: &TimRepartitionStatus,
    cut_over: bool,
    waiting: Option<&Report>,
    unapplied: Option<&Report>,
) -> Vec<ConditionUpdate> {
    let phase = status.phase;
    let reason = phase.as_str();
    let rewound = is_rewound(status);
    let message = || {
        if rewound && cut_over {
            "failed; the target serves the range"
        } else if super::is_held(status) {
            "on hold; phaseReason names the cause"
        } else {
            phase_message(phase)
        }
    };
    let verified = !rewound && (is_copied(phase) || status.point_of_no_return);
    let flag = |type_, holds: bool| {
        if holds {
            ConditionUpdate::yes(type_, reason, message())
        } else {
            ConditionUpdate::no(type_, reason, message())
        }
    };
    let stalled = waiting.filter(|report| report.cause().severity == tim_catalogue::Severity::Stays);
    let failure = status.phase_reason.clone().unwrap_or_default();
    vec![
        flag("Complete", phase == Phase::Completed),
        if phase == Phase::Failed {
            ConditionUpdate::yes("Failed", reason, failure)
        } else {
            ConditionUpdate::no("Failed", reason, message())
        },
        flag("InSync", verified || phase == Phase::Verifying),
        flag("Verified", verified),
        flag("CutOver", cut_over),
        flag("Reversible", phase == Phase::Switched),
        match unapplied {
            Some(report) => ConditionUpdate::because("SettingsAccepted", "False", report),
            None => ConditionUpdate::yes("SettingsAccepted", "NotRefused", "no setting was refused"),
        },
        match waiting {
            Some(report) => ConditionUpdate::because("Waiting", "True", report),
            None => ConditionUpdate::no("Waiting", "NotWaiting", "not blocked"),
        },
        flag("Ready", phase == Phase::Completed),
        flag("Reconciling", !phase.is_final() && stalled.is_none()),
        match stalled {
            Some(report) => ConditionUpdate::because("Stalled", "True", report),
            None => flag("Stalled", phase == Phase::Failed),
        },
    ]
}

/// Returns a message without counters, so that it is stable within a phase.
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
        Phase::Paused => "paused; set spec.paused to false to resume",
        Phase::ReadyToCutOver => "the copy is verified; set spec.cutover.approved to true to cut over",
        Phase::Switched => "the target serves the range; the rollback window is open",
        Phase::RollingBack => "returning the range to the source",
        Phase::RolledBack => "rolled back; the source serves the range",
    }
}
