//! Vacuums a PostgreSQL database after a cleanup, so that chat can reuse the space of the deleted rows.
//! Autovacuum would wait until a fifth of a table is dead.
//!
//! The control group records which cleanups have had their vacuum, so a new leader repeats one that a
//! failover has interrupted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::NO_LEADER;
use tim_cluster::control::ControlGroup;
use tim_core::control::{Command, ControlState};
use tim_core::id::DatabaseName;
use tim_core::repartition::Phase;
use tim_node_runtime::Runtime;
use tim_node_runtime::periodic::Periodic;
use tim_store::repartition;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
/// A vacuum that has failed is repeated after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// A vacuum that this node has started.
struct Vacuum {
    /// The number of the latest repartition whose cleanup it follows.
    after: u64,
    /// Returns whether it has succeeded.
    task: JoinHandle<bool>,
}

#[derive(Default)]
struct Vacuums {
    running: BTreeMap<DatabaseName, Vacuum>,
    retry_at: BTreeMap<DatabaseName, Instant>,
}

/// Names the setting with the number of the latest repartition after which a database was vacuumed.
fn setting(database: &DatabaseName) -> String {
    format!("vacuumed.{database}")
}

/// Returns the databases that need a vacuum, each with the number of the latest repartition that has deleted
/// rows in it.
fn due(state: &ControlState) -> BTreeMap<DatabaseName, u64> {
    let mut latest = BTreeMap::new();
    for held in state.repartitions.values() {
        let plan = &held.progress.plan;
        let cleaned = match held.progress.phase {
            Phase::Completed => &plan.source,
            Phase::Ended(_) | Phase::RolledBack => &plan.target,
            _ => continue,
        };
        let vacuumed = state.settings.get(&setting(cleaned));
        let vacuumed: Option<u64> = vacuumed.and_then(|number| number.parse().ok());
        if plan.moves_data() && vacuumed < Some(held.started) {
            let number = latest.entry(cleaned.clone()).or_default();
            *number = held.started.max(*number);
        }
    }
    latest
}

/// Never returns.
#[tim_macros::boxed]
pub(crate) async fn run(runtime: &Runtime, control: &ControlGroup) {
    Periodic::new(&runtime.health, "vacuum after cleanup", INTERVAL)
        .when(|| control.status().borrow().is_leader)
        .run_with(
            (runtime, control, Vacuums::default()),
            |(runtime, control, vacuums), _| step(runtime, control, vacuums),
        )
        .await;
}

#[tim_macros::boxed]
async fn step(runtime: &Runtime, control: &ControlGroup, vacuums: &mut Vacuums) -> Result<(), Report> {
    let view = Arc::clone(&control.view().borrow());
    for (name, after) in due(&view.state) {
        match vacuums.running.remove(&name) {
            Some(vacuum) if !vacuum.task.is_finished() => {
                vacuums.running.insert(name, vacuum);
            }
            Some(vacuum) => {
                if vacuum.task.await.unwrap_or(false) {
                    record(control, &name, vacuum.after).await?;
                } else {
                    vacuums.retry_at.insert(name, Instant::now() + RETRY_INTERVAL);
                }
            }
            None => {
                let waits = vacuums.retry_at.get(&name).is_some_and(|at| Instant::now() < *at);
                if let Ok(database) = runtime.databases.store().database(&name)
                    && repartition::needs_vacuum(&database)
                    && runtime.databases.disk_may_serve_chat(&name)
                    && !waits
                {
                    let task = tokio::spawn(repartition::reclaim_space(database));
                    vacuums.running.insert(name, Vacuum { after, task });
                }
            }
        }
    }
    Ok(())
}

async fn record(control: &ControlGroup, database: &DatabaseName, after: u64) -> Result<(), Report> {
    let command = Command::Set {
        name: setting(database),
        value: after.to_string(),
    };
    let proposed = control.propose(command).await;
    proposed.map_err(|error| Report::new(&NO_LEADER, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vacuum_is_due_from_the_end_of_a_cleanup_until_it_is_recorded() {
        for (phase, cleaned) in [(Phase::Completed, "d0"), (Phase::RolledBack, "d1")] {
            let cleaned = DatabaseName::new(cleaned).unwrap();
            let mut held = crate::repartition::example("move");
            let id = held.progress.plan.operation.clone();
            held.started = 7;
            let mut state = ControlState::default();
            state.repartitions.insert(id.clone(), held.clone());
            assert!(due(&state).is_empty());

            held.progress.phase = phase;
            state.repartitions.insert(id, held);
            state.settings.insert(setting(&cleaned), "6".to_owned());
            assert_eq!(due(&state), BTreeMap::from([(cleaned.clone(), 7)]));
            state.settings.insert(setting(&cleaned), "7".to_owned());
            assert!(due(&state).is_empty());
        }
    }
}
