//! Decides how many databases the data needs, up to `maxCount`.

use tim_crds::cluster::{Database, DatabaseState};

use super::{Entry, Facts};
use crate::{
    cluster::{balance, layout},
    managed::{Ledger, is_active},
    quantity,
};

/// The name of the database with which growth is tried out. No real one can have it.
const TRIAL_SPARE: &str = "(next)";

/// Returns the most databases that the spec allows.
pub(super) fn limit(facts: &Facts<'_>) -> u32 {
    let count = facts.spec.count;
    facts.spec.max_count.unwrap_or(count).max(count)
}

/// Returns how many databases the data needs beyond the `wanted` ones.
pub(super) fn lacking(facts: &Facts<'_>, ledger: &Ledger, wanted: u32) -> u32 {
    match lacking_for_total(facts, ledger, wanted) {
        // Large rooms can keep a database beyond the threshold although the total fits.
        0 => u32::from(needs_another(facts, ledger, wanted)),
        lacking => lacking,
    }
}

/// Returns whether the stored plan delays the decision about a further database.
pub(super) fn awaits_plan(facts: &Facts<'_>) -> bool {
    let plan = balance::stored(facts.observed).and_then(|balance| balance.plan.as_ref());
    plan.is_some_and(|plan| plan.started)
}

/// Returns a capacity in bytes. An unknown one is infinite.
fn bytes(capacity: Option<&str>) -> f64 {
    let nanos = capacity.and_then(quantity::nanos);
    nanos.map_or(f64::INFINITY, |nanos| nanos as f64 / 1e9)
}

/// The total does not depend on the map, so this waits for neither a new database nor a plan.
fn lacking_for_total(facts: &Facts<'_>, ledger: &Ledger, wanted: u32) -> u32 {
    let each = bytes(facts.spec.capacity.as_deref());
    let mut present = 0.0;
    let mut unlisted = wanted;
    for database in &facts.observed.cluster.spec.databases {
        let counts = match ledger.get(&database.name) {
            Some(entry) if is_active(entry) && facts.is_current(entry) => {
                unlisted = unlisted.saturating_sub(1);
                true
            }
            Some(_) => false,
            None => database.weight != Some(0),
        };
        if counts {
            present += bytes(database.capacity.as_deref());
        }
    }
    if each.is_infinite() || present.is_infinite() {
        return 0;
    }
    balance::lacking_databases(facts.observed, present + f64::from(unlisted) * each, each)
}

/// Returns whether the balancer would use a spare, if it had one.
fn needs_another(facts: &Facts<'_>, ledger: &Ledger, wanted: u32) -> bool {
    let active: Vec<&Entry> = ledger
        .databases
        .iter()
        .filter(|database| is_active(database))
        .collect();
    // The previous one must have its data first. Until then the others still look too full.
    let is_in_use = |database: &&Entry| database.state == DatabaseState::Serving && facts.is_needed(database);
    if active.len() != wanted as usize || !active.iter().all(is_in_use) || awaits_plan(facts) {
        return false;
    }
    let mut trial = facts.observed.clone();
    trial.cluster.spec.databases.push(Database {
        name: TRIAL_SPARE.to_owned(),
        capacity: facts.spec.capacity.clone(),
        spare: true,
        ..Database::default()
    });
    let balance = layout::plan(&trial, facts.intent).balance;
    let plan = balance.and_then(|balance| balance.plan);
    plan.is_some_and(|plan| plan.layout.iter().any(|range| range.database == TRIAL_SPARE))
}
