//! The copies that cancelled or failed repartitions have left in a failing target: which databases may hold
//! one, where the leader searches, and which it may delete.

use std::collections::{BTreeMap, BTreeSet};

use super::Phase;
use crate::control::{Command, ControlState};
use crate::id::{DatabaseName, Slot};
use crate::map::PartitionMap;

/// Begins the setting with the number of the latest repartition that has abandoned a copy in a database. It
/// outlasts that repartition's record.
const NOTED: &str = "abandoned.noted.";
/// Begins the setting with the number up to which those copies are deleted.
const DELETED: &str = "abandoned.deleted.";

fn number(state: &ControlState, prefix: &str, database: &DatabaseName) -> u64 {
    let value = state.settings.get(&format!("{prefix}{database}"));
    value.and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Returns each database that may hold an abandoned copy, with the number of the latest such repartition.
#[must_use]
pub fn pending(state: &ControlState) -> BTreeMap<DatabaseName, u64> {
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
#[must_use]
pub fn holders(state: &ControlState) -> BTreeSet<DatabaseName> {
    let all = state.repartitions.values();
    let undoing = all.filter(|held| matches!(held.progress.phase, Phase::Undoing(_)));
    let targets = undoing.map(|held| held.progress.plan.target.clone());
    pending(state).into_keys().chain(targets).collect()
}

fn set(prefix: &str, database: &DatabaseName, number: u64) -> Command {
    Command::Set {
        name: format!("{prefix}{database}"),
        value: number.to_string(),
    }
}

/// Returns the commands that record new copies in the settings.
#[must_use]
pub fn notes(state: &ControlState) -> Vec<Command> {
    let mut unnoted = pending(state);
    unnoted.retain(|database, started| number(state, NOTED, database) < *started);
    let note = |(database, started)| set(NOTED, &database, started);
    unnoted.into_iter().map(note).collect()
}

/// Returns the command that records a database as having no copy. `state` must be from before the search.
#[must_use]
pub fn deletion(state: &ControlState, database: &DatabaseName) -> Option<Command> {
    let started = pending(state).remove(database)?;
    Some(set(DELETED, database, started))
}

/// Returns whether the copy under an `incoming` fence of this operation is abandoned.
#[must_use]
pub fn is_abandoned(state: &ControlState, operation: Option<&str>) -> bool {
    let mut running = state.running().into_iter();
    !running.any(|held| Some(held.progress.plan.operation.0.as_str()) == operation)
}

/// Returns whether a database must keep an abandoned copy of these slots. A target that has lost its cutover
/// may have the only rows.
#[must_use]
pub fn is_needed(map: &PartitionMap, database: &DatabaseName, from: Slot, until: Slot) -> bool {
    let mut ranges = map.ranges_of(database);
    ranges.any(|range| range.from < until && from < map.end_of(range.from))
}

/// One leader's search for abandoned copies.
#[derive(Debug, Default)]
pub struct Search {
    /// The databases in which it has found none since their last outage.
    checked: BTreeSet<DatabaseName>,
}

impl Search {
    /// Returns those of the `working` databases that must be searched. That does not require a copy of which
    /// the control group knows, because it may have lost its state.
    pub fn due(&mut self, state: &ControlState, mut working: Vec<DatabaseName>) -> Vec<DatabaseName> {
        let pending = pending(state);
        self.checked
            .retain(|name| working.contains(name) && !pending.contains_key(name));
        working.retain(|name| !self.checked.contains(name));
        working
    }

    /// Records that a database has no abandoned copy.
    pub fn found_none(&mut self, database: DatabaseName) {
        self.checked.insert(database);
    }
}
