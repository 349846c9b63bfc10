//! The copies that cancelled or failed repartitions have left in a failing target. Every node reports them,
//! and the leader deletes them when the database works again.

use super::durable::await_durable;
use super::rewind::check_recovered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::NO_LEADER;
use tim_catalogue::repartition::COPY_ABANDONED;
use tim_cluster::control::ControlGroup;
use tim_core::control::{Command, ControlState};
use tim_core::id::DatabaseName;
use tim_core::repartition::Phase;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Database, Fence, FenceState, StoreError, repartition};

/// Begins the setting with the number of the latest repartition that has abandoned a copy in a database. It
/// outlasts that repartition's record.
const NOTED: &str = "abandoned.noted.";
/// Begins the setting with the number up to which those copies are deleted.
const DELETED: &str = "abandoned.deleted.";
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

fn number(state: &ControlState, prefix: &str, database: &DatabaseName) -> u64 {
    let value = state.settings.get(&format!("{prefix}{database}"));
    value.and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Returns each database that may hold an abandoned copy, with the number of the latest such repartition.
fn pending(state: &ControlState) -> BTreeMap<DatabaseName, u64> {
    let mut latest = BTreeMap::new();
    let noted = state.settings.keys().filter_map(|key| key.strip_prefix(NOTED));
    for database in noted.filter_map(|name| DatabaseName::new(name).ok()) {
        let started = number(state, NOTED, &database);
        latest.insert(database, started);
    }
    for held in state.repartitions.values() {
        if held.progress.target_abandoned {
            let started = latest.entry(held.progress.plan.target.clone()).or_default();
            *started = held.started.max(*started);
        }
    }
    latest.retain(|database, started| *started > number(state, DELETED, database));
    latest
}

/// Returns the databases that may hold a copy to which no change is applied any more.
pub(crate) fn holders(state: &ControlState) -> BTreeSet<DatabaseName> {
    let all = state.repartitions.values();
    let undoing = all.filter(|held| matches!(held.progress.phase, Phase::Undoing(_)));
    let targets = undoing.map(|held| held.progress.plan.target.clone());
    pending(state).into_keys().chain(targets).collect()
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
        .run_with(BTreeSet::new(), |checked, _| step(node, checked))
        .await;
}

/// `checked` has the databases in which this leader has found no copy since their last outage. The others are
/// searched even if the control group knows of none, because it may have lost its state.
#[tim_macros::boxed]
async fn step(node: &Node<'_>, checked: &mut BTreeSet<DatabaseName>) -> Result<(), Report> {
    let view = Arc::clone(&node.control.view().borrow());
    let state = &view.state;
    let pending = pending(state);
    report(node, &pending);
    let is_leader = node.control.status().borrow().is_leader;
    if !is_leader || state.map.is_none() {
        checked.clear();
        return Ok(());
    }
    for (name, started) in &pending {
        checked.remove(name);
        if number(state, NOTED, name) < *started {
            set(node, NOTED, name, *started).await?;
        }
    }
    let store = node.databases.store();
    if check_recovered(state, &store.rewind_summary()).is_err() || !store.trusts_absence() {
        return Ok(());
    }
    let mut working = node.databases.migrated();
    working.retain(|name| node.databases.error_at(name).is_none());
    checked.retain(|name| working.contains(name));
    working.retain(|name| !checked.contains(name));
    let mut result = Ok(());
    for name in working {
        match clean(node, &name).await {
            Ok(true) => {
                if let Some(started) = pending.get(&name) {
                    set(node, DELETED, &name, *started).await?;
                }
                checked.insert(name);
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

async fn set(node: &Node<'_>, prefix: &str, database: &DatabaseName, number: u64) -> Result<(), Report> {
    let command = Command::Set {
        name: format!("{prefix}{database}"),
        value: number.to_string(),
    };
    let proposed = node.control.propose(command).await;
    proposed.map_err(|error| Report::new(&NO_LEADER, error.to_string()))
}

/// Returns whether a fence is `incoming` for a repartition that is not running.
fn is_abandoned(state: &ControlState, fence: &Fence) -> bool {
    let operation = fence.moving.as_ref().map(|moving| &moving.operation);
    let running = state.running();
    let is_running = running
        .iter()
        .any(|held| Some(&held.progress.plan.operation.0) == operation);
    fence.state == FenceState::Incoming && !is_running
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
    let now_ms = clock::wall_ms().unsigned_abs();
    set(node, FOUND, name, now_ms).await?;
    let mut views = node.control.view();
    let applied = async {
        let found = views.wait_for(|view| number(&view.state, FOUND, name) == now_ms);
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
    // A target that has lost its cutover may have the only rows.
    let is_needed = map
        .ranges_of(database.name())
        .any(|range| range.from < fence.to && fence.from < map.end_of(range.from));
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
    use tim_core::repartition::Ending;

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
        for (prefix, value, left) in [(NOTED, "1", 1), (DELETED, "1", 0), (NOTED, "2", 1)] {
            state.settings.insert(format!("{prefix}d1"), value.to_owned());
            assert_eq!(holders(&state).len(), left, "{prefix} {value}");
        }
    }
}
