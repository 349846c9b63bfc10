//! Keeps a copy from taking the last space of a database that serves other ranges.

use tim_catalogue::repartition::{TARGET_FILLED, TARGET_FULL};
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
fn competes_with_chat(databases: &Databases, plan: &Plan, step: &Step) -> bool {
    let adds_rows = matches!(
        step,
        Step::PrepareTarget
            | Step::CopyChunk
            | Step::DrainChanges
            | Step::DrainExclusively { .. }
            | Step::Verify { .. }
    );
    adds_rows && !plan.is_reverse() && is_serving(databases, plan)
}

fn is_serving(databases: &Databases, plan: &Plan) -> bool {
    databases.map().ranges_of(&plan.target).next().is_some()
}

impl TargetSpace {
    /// Prepares for a step outside the write pause. Returns whether it may run now.
    pub(super) async fn prepare(
        &mut self,
        databases: &Databases,
        plan: &Plan,
        step: &Step,
    ) -> Result<bool, StoreError> {
        if !competes_with_chat(databases, plan, step) {
            return Ok(true);
        }
        if self.is_filled {
            return Ok(false);
        }
        self.reserve
            .keep(&databases.store().database(&plan.target)?)
            .await
    }

    /// Takes a step's result. Returns why the repartition must fail, if it must.
    pub(super) fn observe(
        &mut self,
        databases: &Databases,
        plan: &Plan,
        step: &Step,
        result: &Result<Done, StoreError>,
    ) -> Option<String> {
        let competes = competes_with_chat(databases, plan, step);
        match result {
            Err(StoreError::DiskFull { database, .. }) => {
                self.is_filled |= competes && *database == plan.target
            }
            Err(error) if error.cause().code == TARGET_FULL.code => self.is_filled |= competes,
            Err(_) => self.reserve.recheck(),
            Ok(Done::Cleaned { finished: true })
                if *step == Step::CleanTarget && is_serving(databases, plan) =>
            {
                if let Ok(target) = databases.store().database(&plan.target) {
                    repartition::reclaim_space(&target);
                }
            }
            Ok(_) => {}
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
