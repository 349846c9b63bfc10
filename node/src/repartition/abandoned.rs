//! The copies that cancelled or failed repartitions have left in a failing target. Every node reports them,
//! and the leader deletes them when the database works again.

use super::durable::await_durable;
use super::rewind::check_recovered;
use super::space::LeftoverReserves;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::NO_LEADER;
use tim_catalogue::repartition::COPY_ABANDONED;
use tim_cluster::control::ControlGroup;
use tim_core::control::{Command, ControlState};
use tim_core::id::DatabaseName;
use tim_core::repartition::abandoned::{self, Search};
use tim_node_runtime::databases::Databases;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Database, Fence, FenceState, StoreError, repartition};

/// Begins the setting with the time at which a leader last found such a copy.
const FOUND: &str = "abandoned.found.";
const INTERVAL: Duration = Duration::from_secs(5);
/// Pause between two batches of deletions.
const PAUSE: Duration = Duration::from_millis(50);

/// The parts of the node that the task uses.
struct Node<'a> {
    databases: &'a Databases,
    health: &'a HealthRegistry,
    control: &'a ControlGroup,
}

/// What this node has done since it took the lead.
#[derive(Default)]
struct Leadership {
    search: Search,
    reserves: LeftoverReserves,
}

/// Never returns.
#[tim_macros::boxed]
pub(crate) async fn run(runtime: &Runtime, control: &ControlGroup) {
    let node = &Node {
        databases: &runtime.databases,
        health: &runtime.health,
        control,
    };
    Periodic::new(node.health, "abandoned copies", INTERVAL)
        .run_with(Leadership::default(), |leadership, _| step(node, leadership))
        .await;
}

#[tim_macros::boxed]
async fn step(node: &Node<'_>, leadership: &mut Leadership) -> Result<(), Report> {
    let view = Arc::clone(&node.control.view().borrow());
    let state = &view.state;
    report(node, &abandoned::pending(state));
    let is_leader = node.control.status().borrow().is_leader;
    if !is_leader || state.map.is_none() {
        *leadership = Leadership::default();
        return Ok(());
    }
    leadership.reserves.release(node.databases, node.control).await;
    for note in abandoned::notes(state) {
        propose(node, note).await?;
    }
    let store = node.databases.store();
    if check_recovered(state, &store.rewind_summary()).is_err() || !store.trusts_absence() {
        return Ok(());
    }
    let mut working = node.databases.migrated();
    working.retain(|name| node.databases.error_at(name).is_none());
    let mut result = Ok(());
    for name in leadership.search.due(state, working) {
        match clean(node, &name).await {
            Ok(true) => {
                if let Some(deletion) = abandoned::deletion(state, &name) {
                    propose(node, deletion).await?;
                }
                leadership.search.found_none(name);
            }
            Ok(false) => {}
            Err(report) => result = Err(report),
        }
    }
    result
}

fn report(node: &Node<'_>, pending: &BTreeMap<DatabaseName, u64>) {
    let declared = node.databases.declared();
    let holders = declared.iter().filter(|name| pending.contains_key(*name));
    let names: Vec<&str> = holders.map(DatabaseName::as_str).collect();
    let report = (!names.is_empty()).then(|| {
        let observed = format!(
            "an abandoned copy in database {} delays account deletions",
            names.join(", ")
        );
        Report::new(&COPY_ABANDONED, observed)
    });
    node.health
        .observe(Component::AbandonedCopies, Effect::Told, report);
}

async fn propose(node: &Node<'_>, command: Command) -> Result<(), Report> {
    let proposed = node.control.propose(command).await;
    proposed.map_err(|error| Report::new(&NO_LEADER, error.to_string()))
}

/// Returns whether a fence is `incoming` for a repartition that is not running.
fn is_abandoned(state: &ControlState, fence: &Fence) -> bool {
    let operation = fence.moving.as_ref().map(|moving| moving.operation.as_str());
    fence.state == FenceState::Incoming && abandoned::is_abandoned(state, operation)
}

async fn abandoned_fences(node: &Node<'_>, database: &Database) -> Result<Vec<Fence>, Report> {
    let fences = repartition::current_fences(database).await;
    let mut fences = fences.map_err(|error| error.report())?;
    let view = Arc::clone(&node.control.view().borrow());
    fences.retain(|fence| is_abandoned(&view.state, fence));
    Ok(fences)
}

/// Returns whether this node has applied a new command, and so knows every repartition that began before.
async fn catch_up(node: &Node<'_>, name: &DatabaseName) -> Result<bool, Report> {
    let setting = format!("{FOUND}{name}");
    let now_ms = clock::wall_ms().unsigned_abs().to_string();
    let command = Command::Set {
        name: setting.clone(),
        value: now_ms.clone(),
    };
    propose(node, command).await?;
    let mut views = node.control.view();
    let applied = async {
        let found = views.wait_for(|view| view.state.settings.get(&setting) == Some(&now_ms));
        found.await.is_ok()
    };
    Ok(tokio::time::timeout(INTERVAL, applied).await.unwrap_or(false))
}

/// Deletes the abandoned copies in a database. Returns whether none is left.
#[tim_macros::boxed]
async fn clean(node: &Node<'_>, name: &DatabaseName) -> Result<bool, Report> {
    let database = node.databases.store().database(name);
    let database = database.map_err(|error| error.report())?;
    let fences = abandoned_fences(node, &database).await?;
    if fences.is_empty() {
        return Ok(true);
    }
    if !catch_up(node, name).await? {
        return Ok(false);
    }
    for fence in &fences {
        let deleted = delete(node, &database, fence).await;
        deleted.map_err(|error| error.report())?;
    }
    Ok(abandoned_fences(node, &database).await?.is_empty())
}

async fn delete(node: &Node<'_>, database: &Database, fence: &Fence) -> Result<(), StoreError> {
    let store = node.databases.store();
    let map = node.databases.map();
    let is_needed = abandoned::is_needed(&map, database.name(), fence.from, fence.to);
    if is_needed || !is_abandoned(&node.control.view().borrow().state, fence) {
        return Ok(());
    }
    if repartition::is_discarded(fence) {
        await_durable(store, &map, fence.from, fence.to).await?;
        while !repartition::clean_leftover(database, fence).await? {
            tokio::time::sleep(PAUSE).await;
        }
    } else {
        while !repartition::clean_abandoned(store, database, fence).await? {
            tokio::time::sleep(PAUSE).await;
        }
    }
    tracing::info!(database = %database.name(), "an abandoned copy has been deleted");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::repartition::abandoned::holders;
    use tim_core::repartition::{Ending, Phase};

    #[test]
    fn copy_counts_from_the_cancellation_until_its_deletion_even_without_its_record() {
        let mut held = crate::repartition::example("move");
        let mut state = ControlState::default();
        let mut counts = |phase, is_abandoned| {
            held.progress.phase = phase;
            held.progress.target_abandoned = is_abandoned;
            state
                .repartitions
                .insert(held.progress.plan.operation.clone(), held.clone());
            !holders(&state).is_empty()
        };
        assert!(!counts(Phase::Copying, false) && counts(Phase::Undoing(Ending::Canceled), false));
        assert!(!counts(Phase::Ended(Ending::Canceled), false));
        assert!(counts(Phase::Ended(Ending::Canceled), true));
        state.repartitions.clear();
        for (prefix, value, left) in [("noted", "1", 1), ("deleted", "1", 0), ("noted", "2", 1)] {
            state
                .settings
                .insert(format!("abandoned.{prefix}.d1"), value.to_owned());
            assert_eq!(holders(&state).len(), left, "{prefix} {value}");
        }
    }
}
