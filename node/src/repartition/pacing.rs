//! Paces the copy, the verification and the cleanup by the health of the databases that they load.

use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::repartition::NOT_YIELDING;
use tim_core::id::DatabaseName;
use tim_core::repartition::{Plan, Step};
use tim_store::{Store, Throttle};

/// Drains that take this long after a turn of scanning need about a third of the time.
const LONG_DRAINS: Duration = Duration::from_secs(1);

/// The duration of the latest consecutive drains. If they are long, a scan's pause adds rows to drain and
/// verify about as fast as the scan passes them, so the repartition might never end.
#[derive(Debug, Default)]
pub(super) struct DrainTime {
    total: Duration,
    is_draining: bool,
}

impl DrainTime {
    /// Records a step, and returns whether a pause may follow it.
    pub(super) fn allows_pause_after(&mut self, step: &Step, worked: Duration) -> bool {
        let was_draining = std::mem::replace(&mut self.is_draining, *step == Step::DrainChanges);
        match step {
            Step::DrainChanges if was_draining => self.total += worked,
            Step::DrainChanges => self.total = worked,
            Step::CopyChunk | Step::Verify { .. } => return self.total < LONG_DRAINS,
            _ => {}
        }
        true
    }
}

/// One coordinator's throttles. The more strained database sets the pace.
#[derive(Debug, Default)]
pub(super) struct Pacing(BTreeMap<DatabaseName, Throttle>);

impl Pacing {
    pub(super) fn streams(&self, plan: &Plan, step: &Step) -> usize {
        let streams = |name: &DatabaseName| self.0.get(name).map_or(1, Throttle::streams);
        loaded(plan, step).into_iter().map(streams).min().unwrap_or(1)
    }

    /// Returns the reason to report if the pauses are being skipped although a standby is far behind.
    pub(super) fn ignored_lag(&self) -> Option<String> {
        let (name, _) = self
            .0
            .iter()
            .find(|(_, throttle)| throttle.has_lagging_standby())?;
        let code = NOT_YIELDING.code;
        Some(format!(
            "{code} a standby of database {name} is behind, but rows change too fast to wait for it"
        ))
    }

    /// Returns the wait after a step that took `worked`.
    pub(super) async fn pause(
        &mut self,
        store: &Store,
        plan: &Plan,
        step: &Step,
        worked: Duration,
    ) -> Duration {
        let mut pause = Duration::ZERO;
        for name in loaded(plan, step) {
            if let Ok(database) = store.database(name) {
                let throttle = self.0.entry(name.clone()).or_default();
                pause = pause.max(throttle.pause(&database, worked).await);
            }
        }
        pause
    }
}

fn loaded<'a>(plan: &'a Plan, step: &Step) -> Vec<&'a DatabaseName> {
    match step {
        // A drain is paced only while it verifies a table again.
        Step::CopyChunk | Step::Verify { .. } | Step::DrainChanges => vec![&plan.source, &plan.target],
        Step::CleanSource => vec![&plan.source],
        Step::PrepareTarget | Step::CleanTarget => vec![&plan.target],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_do_not_pause_while_the_drains_are_long() {
        let mut time = DrainTime::default();
        let mut run = |step| time.allows_pause_after(&step, LONG_DRAINS / 2);
        for (drains, expected) in [(0, true), (1, true), (1, true), (2, false), (0, false), (1, true)] {
            for _ in 0..drains {
                run(Step::DrainChanges);
            }
            assert_eq!(run(Step::CopyChunk), expected);
            assert_eq!(run(Step::Verify { after: Vec::new() }), expected);
            assert!(run(Step::CleanSource));
        }
    }
}
