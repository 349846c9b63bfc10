//! Keeps a copy from taking the last space of a database that serves other ranges, and returns the space
//! of deleted rows to chat.

use tim_catalogue::repartition::{TARGET_FILLED, TARGET_FULL};
use tim_core::id::DatabaseName;
use tim_core::map::PartitionMap;
use tim_core::repartition::{Done, Plan, Step};
use tim_node_runtime::databases::Databases;
use tim_store::StoreError;
use tim_store::repartition::{self, Reserve};

/// What one coordinator knows about its target's space.
#[derive(Default)]
pub(super) struct TargetSpace {
    reserve: Reserve,
    /// The copy has run out of space. It must not continue in the space that the reserve has released.
    is_filled: bool,
}

/// Returns whether a step adds rows to a target that chat also writes to.
fn competes_with_chat(map: &PartitionMap, plan: &Plan, step: &Step) -> bool {
    let adds_rows = matches!(
        step,
        Step::PrepareTarget
            | Step::CopyChunk
            | Step::DrainChanges
            | Step::DrainExclusively { .. }
            | Step::Verify { .. }
    );
    adds_rows && !plan.is_reverse() && is_serving(map, &plan.target)
}

fn is_serving(map: &PartitionMap, database: &DatabaseName) -> bool {
    map.ranges_of(database).next().is_some()
}

/// Lets chat reuse the space that a finished cleanup has freed. Autovacuum would wait until a fifth of a
/// table is dead.
pub(super) fn reclaim_after(databases: &Databases, plan: &Plan, step: &Step, done: &Done) {
    let cleaned = match (step, done) {
        (Step::CleanSource, Done::Cleaned { finished: true }) => &plan.source,
        (Step::CleanTarget, Done::Cleaned { finished: true }) => &plan.target,
        _ => return,
    };
    if is_serving(&databases.map(), cleaned)
        && let Ok(database) = databases.store().database(cleaned)
    {
        repartition::reclaim_space(&database);
    }
}

impl TargetSpace {
    /// Prepares for a step outside the write pause. Returns whether it may run now.
    pub(super) async fn prepare(
        &mut self,
        databases: &Databases,
        plan: &Plan,
        step: &Step,
    ) -> Result<bool, StoreError> {
        if !competes_with_chat(&databases.map(), plan, step) {
            return Ok(true);
        }
        if self.is_filled {
            return Ok(false);
        }
        self.reserve
            .keep(&databases.store().database(&plan.target)?)
            .await
    }

    /// Takes a step's error, if it has failed. Returns why the repartition must fail, if it must.
    pub(super) fn observe(
        &mut self,
        map: &PartitionMap,
        plan: &Plan,
        step: &Step,
        error: Option<&StoreError>,
    ) -> Option<String> {
        let competes = competes_with_chat(map, plan, step);
        match error {
            Some(StoreError::DiskFull { database, .. }) => {
                self.is_filled |= competes && *database == plan.target
            }
            Some(error) if error.cause().code == TARGET_FULL.code => self.is_filled |= competes,
            Some(_) => self.reserve.recheck(),
            None => {}
        }
        if self.is_filled || matches!(step, Step::OpenTarget | Step::UnmarkSource) {
            self.reserve = Reserve::default();
        }
        (self.is_filled && competes).then(|| {
            let code = TARGET_FILLED.code;
            format!("{code} database {} ran out of space during the copy", plan.target)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::map::HomePlacement;

    #[test]
    fn only_a_copy_that_fills_a_serving_target_fails_and_it_stays_failed() {
        let plan = crate::repartition::example("move").progress.plan;
        let name = |name: &&str| DatabaseName::new(*name).unwrap();
        // The serving databases, the step, the full database, and whether the repartition fails.
        for (serving, step, full, fails) in [
            (&["d0", "d1"][..], Step::CopyChunk, "d1", true),
            (&["d0", "d1"], Step::DrainChanges, "d1", true),
            (&["d0", "d1"], Step::DrainChanges, "d0", false),
            (&["d0", "d1"], Step::CleanTarget, "d1", false),
            (&["d0"], Step::CopyChunk, "d1", false),
        ] {
            let serving = serving
                .iter()
                .map(|database| (name(database), HomePlacement::PerDatabase));
            let map = PartitionMap::even(&Vec::from_iter(serving)).unwrap();
            let error = StoreError::DiskFull {
                database: name(&full),
                place: String::new(),
            };
            let mut space = TargetSpace::default();
            for error in [Some(&error), None] {
                let reason = space.observe(&map, &plan, &step, error);
                assert_eq!(
                    reason.is_some_and(|reason| reason.starts_with("TIM-R132")),
                    fails,
                    "{step:?} {full}"
                );
            }
            assert_eq!(space.observe(&map, &plan, &Step::CleanTarget, None), None);
        }
    }
}
