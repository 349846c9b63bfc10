//! Which settings a repartition accepts in which phase.

use super::Refused;
use crate::repartition::{MAX_ROLLBACK_WINDOW_SECONDS, Phase, Plan, Progress, Settings};

/// Checks the settings of a repartition that has not started.
pub(super) fn check_initial(plan: &Plan, settings: &Settings) -> Result<(), Refused> {
    if plan.is_reversible() && settings.rollback_window_seconds == 0 {
        return Err(Refused::BadPlan(
            "a reversible plan needs a rollback window".to_owned(),
        ));
    }
    check_update(&Progress::new(plan.clone()), &Settings::default(), settings)
}

/// Checks a change of settings from `old` to `new`.
pub(super) fn check_update(progress: &Progress, old: &Settings, new: &Settings) -> Result<(), Refused> {
    if old == new {
        return Ok(());
    }
    if old.rollback && !new.rollback {
        return Err(Refused::RollbackRequested);
    }
    if new.rollback_window_seconds > MAX_ROLLBACK_WINDOW_SECONDS {
        return Err(Refused::WindowTooLong);
    }
    let requests_rollback = new.rollback && !old.rollback;
    let extends_window = new.rollback_window_seconds > old.rollback_window_seconds;
    if requests_rollback || extends_window {
        if !progress.plan.is_reversible() {
            return Err(Refused::NotReversible);
        }
        let closed = matches!(
            progress.phase,
            Phase::ClosingWindow | Phase::Joining | Phase::Cleaning | Phase::Completed
        );
        if closed || new.rollback_window_seconds == 0 {
            return Err(Refused::WindowClosed);
        }
    }
    if progress.phase.is_final() {
        return Err(Refused::Over(progress.plan.operation.clone()));
    }
    if requests_rollback && !progress.can_roll_back() {
        return Err(Refused::NotSwitched);
    }
    Ok(())
}
