//! A repartition's progress as any node reports it.

use super::limits;
use super::measurements::{Measurements, Recorders};
use super::planning::kind_name;
use super::steps::pause_exceeded;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, repartition as causes};
use tim_cluster::control::ControlGroup;
use tim_core::control::Repartition;
use tim_core::repartition::{Ending, Phase, Progress};
use tim_node_runtime::clock;
use tim_status::Repartition as Status;

/// The value of the phase metric while a repartition is paused or its copy is held. The alerts on a stalled
/// phase ignore it.
const PAUSED: u64 = 15;

/// Returns the status of each running repartition, oldest first.
pub(crate) fn running_statuses(control: &ControlGroup, recorders: &Recorders) -> Vec<Status> {
    let view = Arc::clone(&control.view().borrow());
    let running = view.state.running().into_iter();
    running.map(|held| status_of(control, recorders, held)).collect()
}

/// Returns the status of `held`. On a node other than the coordinator, measurements are up to a second
/// old.
pub(crate) fn status_of(control: &ControlGroup, recorders: &Recorders, held: &Repartition) -> Status {
    let group = Arc::clone(&control.status().borrow());
    let own = recorders.get(&held.progress.plan.operation);
    let own = own.filter(|own| group.is_leader && own.term == group.term);
    let measured = own.or_else(|| Measurements::replicated(&control.view().borrow().state, held));
    let coordinator = group.leader.as_ref().map(|(_, name)| name.as_str().to_owned());
    describe(held, measured, coordinator)
}

fn describe(held: &Repartition, measured: Option<Measurements>, coordinator: Option<String>) -> Status {
    let progress = &held.progress;
    let plan = &held.progress.plan;
    let statistics = &progress.statistics;
    let measured = measured
        .filter(|_| !progress.phase.is_final())
        .unwrap_or_default();
    // A former coordinator's row counts are still valid, but its rate and its failure are not.
    let is_current = coordinator.is_some() && measured.term == held.term;
    let failure = measured.failure.filter(|_| is_current);
    let rows_copied = progress.rows_copied.max(measured.rows_copied);
    let rows_estimated = statistics
        .rows_estimated
        .max(measured.rows_estimated)
        .max(rows_copied);
    let is_suspended = held.is_paused() || held.is_held(clock::wall_ms());
    let is_copying = progress.phase == Phase::Copying && is_current && !is_suspended && failure.is_none();
    let limit = held.settings.rows_per_second;
    // A throttle waits after each chunk. The measurements have the last chunk's rows, but not yet its
    // wait.
    let (rate, rows_awaited) = match limit {
        0 => (measured.rows_per_second, 0),
        _ => (measured.rows_per_second.min(limit), measured.chunk_rows),
    };
    let expected_rate = [rate, limit].into_iter().filter(|rate| *rate > 0).min();
    let (phase, phase_number) = phase_name(&progress.phase);
    Status {
        operation_id: plan.operation.0.clone(),
        operation: kind_name(plan.kind).to_owned(),
        phase: phase.to_owned(),
        phase_number: if is_suspended { PAUSED } else { phase_number },
        paused: held.is_paused(),
        from: plan.from.0,
        until: plan.until.0,
        source_database: plan.source.as_str().to_owned(),
        target_database: plan.target.as_str().to_owned(),
        percent: percent(
            &progress.phase,
            rows_copied,
            rows_estimated,
            measured.rows_verified,
        ),
        rows_copied,
        rows_estimated,
        rows_verified: match progress.phase {
            Phase::Verifying => measured.rows_verified,
            _ => statistics.rows_verified,
        },
        rows_per_second: if is_copying { rate } else { 0 },
        rows_per_second_limit: limit,
        eta_seconds: expected_rate
            .filter(|_| is_copying && rows_estimated > 0)
            .map(|rate| (rows_estimated - rows_copied + rows_awaited).div_ceil(rate)),
        changes_pending: measured.changes_pending,
        backlog_growth_per_second: measured.backlog_growth_per_second.filter(|_| is_current),
        mismatches: progress.mismatches,
        write_pause_ms: statistics.write_pause_ms,
        rollback_deadline_unix_ms: progress.rollback_deadline_ms(&held.settings),
        waits_for: reason(held, failure),
        coordinator,
        term: held.term.0,
        cancelling: held.cancel,
    }
}

/// Returns why the repartition failed or is delayed, with its remedy.
pub(crate) fn cause_of(status: &Status) -> Option<Report> {
    let reason = status.waits_for.as_deref()?;
    let coded = reason.split_once(' ');
    let coded = coded.and_then(|(code, rest)| Some(Report::new(tim_catalogue::find(code)?, rest)));
    Some(coded.unwrap_or_else(|| Report::new(&causes::STEP_REFUSED, reason)))
}

/// Returns the most important reason for a failure or delay. `failure` is that of the last step.
fn reason(held: &Repartition, failure: Option<String>) -> Option<String> {
    let Progress { phase, plan, .. } = &held.progress;
    match phase {
        Phase::Undoing(Ending::Failed(reason)) | Phase::Ended(Ending::Failed(reason)) => Some(reason.clone()),
        Phase::Ended(_) if held.progress.target_abandoned => Some(format!(
            "{} database {} kept failing, so the nodes delete its partial copy once it works again",
            causes::TARGET_UNREACHABLE.code,
            plan.target
        )),
        Phase::CatchingUp if held.progress.cutovers > 0 && failure.is_none() => {
            Some(pause_exceeded(Duration::from_millis(limits(held).max_pause_ms)))
        }
        _ if held.is_paused() => failure.filter(|reason| {
            !reason.starts_with(causes::SLOWING_WRITERS.code)
                && !reason.starts_with(causes::NOT_YIELDING.code)
        }),
        _ => failure,
    }
}

/// Returns a phase's name in `/status` and its number in the metric.
pub(super) fn phase_name(phase: &Phase) -> (&'static str, u64) {
    match phase {
        Phase::Preparing | Phase::Marking => ("preparing", 1),
        Phase::Copying => ("copying", 2),
        Phase::CatchingUp => ("catchingUp", 3),
        Phase::Verifying => ("verifying", 4),
        Phase::CuttingOver | Phase::Publishing => ("cuttingOver", 5),
        Phase::ClosingWindow | Phase::Joining | Phase::Dividing | Phase::Cleaning => ("cleaning", 6),
        Phase::Completed => ("succeeded", 7),
        Phase::Undoing(_) => ("cancelling", 8),
        Phase::Ended(Ending::Canceled) => ("cancelled", 9),
        Phase::Ended(Ending::Failed(_)) => ("failed", 10),
        Phase::ReadyToCutOver => ("readyToCutOver", 11),
        Phase::Switched => ("switched", 12),
        Phase::RollingBack(_) => ("rollingBack", 13),
        Phase::RolledBack => ("rolledBack", 14),
    }
}

/// Returns the overall progress. The copy fills 5 to 60, and the verification 60 to 85.
fn percent(phase: &Phase, copied: u64, total: u64, verified: u64) -> u32 {
    let share = |rows: u64, width: u64| u32::try_from(width * rows.min(total) / total.max(1)).unwrap_or(0);
    match phase {
        Phase::Marking => 5,
        Phase::Copying => 5 + share(copied, 55),
        Phase::CatchingUp => 60,
        Phase::Verifying => 60 + share(verified, 25),
        Phase::ReadyToCutOver | Phase::CuttingOver => 85,
        Phase::Publishing | Phase::Switched => 90,
        Phase::ClosingWindow | Phase::Joining | Phase::Dividing | Phase::Cleaning => 95,
        Phase::Completed => 100,
        Phase::Preparing
        | Phase::Undoing(_)
        | Phase::Ended(_)
        | Phase::RollingBack(_)
        | Phase::RolledBack => 0,
    }
}

/// Returns the progress of the copy alone, as `tim repartition` shows it.
pub(crate) fn copied_percent(phase: &Phase, status: &Status) -> u32 {
    match phase {
        Phase::Preparing | Phase::Marking | Phase::Copying | Phase::Undoing(_) | Phase::Ended(_) => {
            tim_status::copying_percent(status.rows_copied, status.rows_estimated)
        }
        _ => 100,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::Term;
    use tim_core::repartition::Hold;

    /// The status of a copy with 4,000 of 10,000 rows done at 2,000 rows per second, after `change`.
    fn copying(change: impl FnOnce(&mut Repartition, &mut Measurements)) -> Status {
        let mut held = crate::repartition::example("move");
        let mut measured = Measurements {
            operation: "move".to_owned(),
            term: Term(3),
            rows_copied: 4_000,
            chunk_rows: 1_000,
            rows_estimated: 10_000,
            rows_per_second: 2_000,
            ..Measurements::default()
        };
        change(&mut held, &mut measured);
        describe(&held, Some(measured), Some("chat-0".to_owned()))
    }

    #[test]
    fn copied_percent_is_the_share_of_rows_and_100_only_after_the_copy() {
        let running = copying(|_, _| {});
        assert_eq!(copied_percent(&Phase::Copying, &running), 40);
        let underestimated = copying(|_, measured| measured.rows_estimated = 10);
        assert_eq!(copied_percent(&Phase::Copying, &underestimated), 99);
        let copied = copying(|held, _| held.progress.phase = Phase::CatchingUp);
        assert_eq!(copied_percent(&Phase::CatchingUp, &copied), 100);
        assert_eq!(copied.percent, 60, "a script may take 100 for the end");
    }

    #[test]
    fn eta_uses_the_lower_of_rate_and_limit_and_needs_a_running_copy() {
        let shown = |status: Status| (status.rows_copied, status.rows_per_second, status.eta_seconds);
        assert_eq!(shown(copying(|_, _| {})), (4_000, 2_000, Some(3)));
        let throttled = copying(|held, _| held.settings.rows_per_second = 100);
        assert_eq!(shown(throttled), (4_000, 100, Some(70)));
        let last_wait = copying(|held, measured| {
            held.settings.rows_per_second = 40;
            measured.rows_copied = 10_000;
        });
        assert_eq!(shown(last_wait), (10_000, 40, Some(25)));
        let underestimated = copying(|_, measured| measured.rows_estimated = 10);
        assert_eq!(shown(underestimated), (4_000, 2_000, Some(0)));
        for stopped in [
            copying(|held, _| held.settings.paused = true),
            copying(|held, _| held.settings.hold = Hold::Copy),
            copying(|held, _| held.term = Term(4)),
            copying(|held, _| held.progress.phase = Phase::CatchingUp),
            copying(|_, measured| measured.fail("TIM-R122 copying timed out")),
        ] {
            assert_eq!(shown(stopped), (4_000, 0, None));
        }
    }
}
