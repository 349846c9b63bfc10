//! Paces the copy, the verification and the cleanup by the health of the databases that they load.

use std::collections::BTreeMap;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_core::repartition::{Plan, Step};
use tim_store::{Store, Throttle};

/// One coordinator's throttles. The more strained database sets the pace.
#[derive(Debug, Default)]
pub(super) struct Pacing(BTreeMap<DatabaseName, Throttle>);

impl Pacing {
    pub(super) fn streams(&self, plan: &Plan, step: &Step) -> usize {
        let streams = |name: &DatabaseName| self.0.get(name).map_or(1, Throttle::streams);
        loaded(plan, step).into_iter().map(streams).min().unwrap_or(1)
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
        Step::CopyChunk | Step::Verify { .. } => vec![&plan.source, &plan.target],
        Step::CleanSource => vec![&plan.source],
        Step::PrepareTarget | Step::CleanTarget => vec![&plan.target],
        _ => Vec::new(),
    }
}
