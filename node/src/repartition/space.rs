//! Holds the reserve that keeps a copy from taking the last space of a disk that serves chat, and returns the
//! space of deleted rows to chat.

use std::collections::BTreeMap;
use std::sync::Arc;
use tim_catalogue::repartition::{TARGET_FILLED, TARGET_FULL};
use tim_catalogue::storage::DISK_FULL;
use tim_cluster::control::ControlGroup;
use tim_core::id::DatabaseName;
use tim_core::repartition::space::{Admission, CopySpace, Disk, cleaned, receiver};
use tim_core::repartition::{Done, Plan, Step};
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_store::StoreError;
use tim_store::repartition::{self, Reserve};

/// One coordinator's reserve in the database that receives its copy.
#[derive(Default)]
pub(super) struct TargetSpace {
    reserve: Reserve,
    space: CopySpace,
}

fn is_full(databases: &Databases, name: &DatabaseName) -> bool {
    databases
        .error_at(name)
        .is_some_and(|report| *report.cause() == DISK_FULL)
}

fn disk_of_target(databases: &Databases, plan: &Plan) -> Disk {
    let sharing = databases.sharing_disk_with(&plan.target);
    Disk {
        serves_chat: databases.disk_may_serve_chat(&plan.target),
        has_source: sharing.contains(&plan.source),
        refuses_chat: sharing
            .iter()
            .chain([&plan.target])
            .any(|name| is_full(databases, name)),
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
        let disk = || disk_of_target(databases, plan);
        let target = || databases.store().database(&plan.target);
        let kept = match self.space.admit(plan, step, clock::now(), disk) {
            Admission::Free => Ok(true),
            Admission::BesideReserve => self.reserve.keep(&target()?).await,
            Admission::Refused => Err(StoreError::DiskFull {
                database: plan.target.clone(),
                place: target()?.place().to_owned(),
            }),
        };
        kept.map_err(|error| match error {
            StoreError::DiskFull { .. } => StoreError::StepFailed {
                cause: &TARGET_FULL,
                error: Box::new(error),
            },
            other => other,
        })
    }

    pub(super) fn release_if_unused(&mut self) {
        self.reserve.release_if_unused();
    }

    /// Makes the next step check the reserve, after one that has timed out.
    pub(super) fn recheck(&mut self) {
        self.reserve.recheck();
    }

    /// Takes a step's result. Returns why the repartition must fail, if it must.
    pub(super) fn observe(
        &mut self,
        plan: &Plan,
        step: &Step,
        result: &Result<Done, StoreError>,
    ) -> Option<String> {
        let result = result.as_ref().map_err(|error| match error {
            StoreError::DiskFull { database, .. } => Some(database),
            _ => (error.cause().code == TARGET_FULL.code).then_some(&plan.target),
        });
        let verdict = self.space.observe(plan, step, result, clock::now());
        if verdict.releases_reserve {
            self.reserve.release();
        } else if result.is_err() {
            self.reserve.recheck();
        }
        verdict.fails.then(|| {
            let code = TARGET_FILLED.code;
            format!("{code} database {} ran out of space during the copy", plan.target)
        })
    }

    /// Returns the space of a copy that has filled its disk, once its cleanup has finished.
    pub(super) fn reclaim_after(&self, databases: &Databases, plan: &Plan, step: &Step, done: &Done) {
        let Some(cleaned) = cleaned(plan, step, done) else {
            return;
        };
        let Ok(database) = databases.store().database(cleaned) else {
            return;
        };
        if self.space.must_shrink(&databases.map(), cleaned) {
            repartition::shrink_files(&database);
        }
    }
}

/// The leader's search for reserves that have outlasted their coordinator.
#[derive(Default)]
pub(super) struct LeftoverReserves {
    /// The databases without one, and how many repartitions had been started at that time.
    checked: BTreeMap<DatabaseName, u64>,
}

impl LeftoverReserves {
    /// Releases the reserve of each database that receives no copy. The next call repeats what has failed.
    #[tim_macros::boxed]
    pub(super) async fn release(&mut self, databases: &Databases, control: &ControlGroup) {
        for name in databases.migrated() {
            let view = Arc::clone(&control.view().borrow());
            let starts = view.state.starts;
            let mut users = view.state.running();
            users.retain(|held| held.progress.plan.uses(&name));
            let is_receiver = users.iter().any(|held| receiver(&held.progress) == Some(&name));
            if is_receiver || (databases.error_at(&name).is_some() && !is_full(databases, &name)) {
                self.checked.remove(&name);
            } else if self.checked.get(&name) != Some(&starts)
                && let Ok(database) = databases.store().database(&name)
                && repartition::release_leftover_reserve(&database).await
                && users.is_empty()
            {
                self.checked.insert(name, starts);
            }
        }
    }
}
