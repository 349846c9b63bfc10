//! Keeps a copy from taking the last space of a disk that serves chat, and returns the space of deleted rows
//! to chat.

use tim_catalogue::repartition::{TARGET_FILLED, TARGET_FULL};
use tim_core::repartition::{Done, Plan, Step};
use tim_node_runtime::databases::Databases;
use tim_store::StoreError;
use tim_store::repartition::{self, Reserve};

/// What one coordinator knows about its target's space.
#[derive(Default)]
pub(super) struct TargetSpace {
    reserve: Reserve,
    /// Chat may write to the target's disk. This and the next field stay set, because a server's identity is
    /// uncertain for a while after its restart.
    serves_chat: bool,
    /// The source is on that disk too.
    has_source: bool,
    /// The copy has run out of space. It must not continue in the space that the reserve has released.
    is_filled: bool,
}

fn adds_rows(plan: &Plan, step: &Step) -> bool {
    let copies = matches!(
        step,
        Step::PrepareTarget
            | Step::CopyChunk
            | Step::DrainChanges
            | Step::DrainExclusively { .. }
            | Step::Verify { .. }
    );
    copies && !plan.is_reverse()
}

impl TargetSpace {
    /// Prepares for a step outside the write pause. Returns whether it may run now.
    pub(super) async fn prepare(
        &mut self,
        databases: &Databases,
        plan: &Plan,
        step: &Step,
    ) -> Result<bool, StoreError> {
        if !adds_rows(plan, step) {
            return Ok(true);
        }
        self.serves_chat |= databases.disk_may_serve_chat(&plan.target);
        self.has_source |= databases.sharing_disk_with(&plan.target).contains(&plan.source);
        if !self.serves_chat {
            return Ok(true);
        }
        if self.is_filled {
            return Ok(false);
        }
        self.reserve
            .keep(&databases.store().database(&plan.target)?)
            .await
    }

    pub(super) fn release_if_unused(&mut self) {
        self.reserve.release_if_unused();
    }

    /// Takes a step's error, if it has failed. Returns why the repartition must fail, if it must.
    pub(super) fn observe(&mut self, plan: &Plan, step: &Step, error: Option<&StoreError>) -> Option<String> {
        let competes = self.serves_chat && adds_rows(plan, step);
        match error {
            Some(StoreError::DiskFull { database, .. }) => {
                self.is_filled |= competes && (*database == plan.target || self.has_source);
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

    /// Lets chat reuse the space that a finished cleanup has freed. Autovacuum would wait until a fifth of a
    /// table is dead.
    pub(super) fn reclaim_after(&self, databases: &Databases, plan: &Plan, step: &Step, done: &Done) {
        let cleaned = match (step, done) {
            (Step::CleanSource, Done::Cleaned { finished: true }) => &plan.source,
            (Step::CleanTarget, Done::Cleaned { finished: true }) => &plan.target,
            _ => return,
        };
        let Ok(database) = databases.store().database(cleaned) else {
            return;
        };
        if databases.disk_may_serve_chat(cleaned) {
            repartition::reclaim_space(&database);
        }
        // Another database cannot use the free pages in these files.
        if self.is_filled && databases.map().ranges_of(cleaned).next().is_none() {
            repartition::shrink_files(&database);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::DatabaseName;

    #[test]
    fn only_a_copy_that_fills_a_disk_of_chat_fails_and_it_stays_failed() {
        let plan = crate::repartition::example("move").progress.plan;
        // Whether the target's disk serves chat and has the source, the step, the full database, and whether
        // the repartition fails.
        for (serves_chat, has_source, step, full, fails) in [
            (true, false, Step::CopyChunk, "d1", true),
            (true, false, Step::DrainChanges, "d1", true),
            (true, false, Step::DrainChanges, "d0", false),
            (true, true, Step::DrainChanges, "d0", true),
            (true, false, Step::CleanTarget, "d1", false),
            (false, false, Step::CopyChunk, "d1", false),
        ] {
            let error = StoreError::DiskFull {
                database: DatabaseName::new(full).unwrap(),
                place: String::new(),
            };
            let mut space = TargetSpace {
                serves_chat,
                has_source,
                ..TargetSpace::default()
            };
            for error in [Some(&error), None] {
                let reason = space.observe(&plan, &step, error);
                assert_eq!(
                    reason.is_some_and(|reason| reason.starts_with("TIM-R132")),
                    fails,
                    "{step:?} {full}"
                );
            }
            assert_eq!(space.observe(&plan, &Step::CleanTarget, None), None);
        }
    }
}
