//! Computes the next ledger: which databases there should be, and the state of each.
//!
//! ```text
//!   Provisioning ──▶ Provisioning ──▶ Serving ◀──▶ Draining ◀──▶ Retired ──▶ (deleted)
//!   no weight        weight 0         weight 1     weight 0      no weight
//!             ready, has DSN   nodes opened it                unused
//! ```
//!
//! The nodes are given a database exactly while it has a weight, so only then can it gain slots. A restore
//! makes the databases from before it `Replaced`, which only their deletion ends.

use jiff::SignedDuration;
use tim_crds::{Time, cluster::DatabaseState as State};

use super::{Entry, Facts, growth};
use crate::{
    cluster::backup,
    condition::whole_seconds,
    managed::{self, Ledger, Presence, is_active},
    restore::further_databases,
};

/// How long an open database waits for the other new ones, so that one plan can fill them all.
const BATCH_WAIT_MAX: SignedDuration = SignedDuration::from_mins(10);

pub(super) fn next(facts: &Facts<'_>) -> Ledger {
    let mut ledger = facts.inventory.ledger.clone();
    ledger.databases.retain_mut(|database| follow(facts, database));
    if backup::restored_from(facts.observed).is_some() {
        ledger.before_restore = None;
    }
    for database in &facts.inventory.ledger.databases {
        if matches!(facts.inventory.presence(database), Presence::Ours(_))
            && let Some(request) = ledger.open_recreation(&facts.observed.cluster, &database.name)
        {
            ledger.recreated = Some(request.to_owned());
        }
    }
    if facts.template_problem().is_none() {
        ledger.wanted = wanted(facts, &ledger);
        ledger.count = facts.spec.count;
        resize(facts, &mut ledger);
        drain_other_kinds(facts, &mut ledger);
    }
    // An entry that was never created leaves nothing to retire.
    ledger
        .databases
        .retain(|database| database.created || database.state != State::Retired);
    promote(facts, &mut ledger);
    ledger
}

fn enter(facts: &Facts<'_>, database: &mut Entry, state: State, weight: Option<u32>) {
    database.state = state;
    database.weight = weight;
    database.since = Time(whole_seconds(facts.observed.now));
}

/// Takes a database out of use. One that the nodes were given must first be found empty.
fn withdraw(facts: &Facts<'_>, database: &mut Entry) {
    match database.weight {
        Some(_) => enter(facts, database, State::Draining, Some(0)),
        None => enter(facts, database, State::Retired, None),
    }
}

/// Updates an entry from its object and the partition map. Returns whether the ledger keeps it.
fn follow(facts: &Facts<'_>, database: &mut Entry) -> bool {
    let cluster = &facts.observed.cluster;
    let presence = facts.inventory.presence(database);
    let is_missing = presence == Presence::Missing;
    // An unready server may accept connections and still block every commit, until it has a standby.
    let is_usable = facts.is_published(database) && facts.is_ready(database);
    database.created |= matches!(presence, Presence::Ours(_));
    if facts.is_current(database) && !managed::is_unused(database) {
        database.template = managed::template_kind(cluster).cloned();
        database.dsn_secret_ref = managed::dsn_secret(cluster, &database.name, database.template.is_some());
    }
    match (database.state, database.weight) {
        (State::Replaced, _) => return !is_missing,
        // The ledger is older than the map, as after a restore of either.
        (_, None) if facts.is_needed(database) => enter(facts, database, State::Draining, Some(0)),
        (_, None) if is_missing && database.created => return false,
        (State::Provisioning, None) if is_usable && !facts.is_new() && !facts.is_restoring() => {
            database.weight = Some(0)
        }
        // It held nothing, so one with a new number may take its place.
        (State::Provisioning | State::Serving, Some(_))
            if is_missing && facts.usage.is_unused(&database.name) =>
        {
            withdraw(facts, database);
        }
        (State::Draining, _) if facts.usage.is_unused(&database.name) => {
            enter(facts, database, State::Retired, None);
        }
        _ => {}
    }
    true
}

/// Returns how many databases should hold data. It falls only through an edit.
fn wanted(facts: &Facts<'_>, ledger: &Ledger) -> u32 {
    let count = facts.spec.count;
    let limit = growth::limit(facts);
    if count < ledger.count {
        return count;
    }
    let wanted = ledger.wanted.max(needed_by_restore(facts)).clamp(count, limit);
    if wanted == limit {
        return wanted;
    }
    let lacking = growth::lacking(facts, ledger, wanted);
    wanted.saturating_add(lacking).min(limit)
}

/// Returns the number of databases that a refused restore asks for, or 0.
fn needed_by_restore(facts: &Facts<'_>) -> u32 {
    // The revision includes the databases, so only its refusal counts from the present ones.
    let nodes = facts.observed.nodes.iter();
    let current = nodes.filter(|node| node.revision == facts.intent.revision);
    let mut failures = current.filter_map(|node| node.start_failure.as_ref());
    let further = failures.find_map(|failure| further_databases(failure.cause, &failure.observed));
    let databases = facts.inventory.ledger.databases.iter();
    let given = databases.filter(|database| database.weight == Some(1)).count() as u32;
    further.map_or(0, |further| given.saturating_add(further))
}

/// Makes the number of active databases of the spec's kind the wanted one.
fn resize(facts: &Facts<'_>, ledger: &mut Ledger) {
    let wanted = ledger.wanted as usize;
    let current = ledger
        .databases
        .iter_mut()
        .filter(|database| facts.is_current(database));
    let (mut active, others): (Vec<&mut Entry>, Vec<&mut Entry>) =
        current.partition(|database| is_active(database));
    // Those that get no data yet are withdrawn first, and otherwise the newest.
    active.sort_by_key(|database| database.weight != Some(1));
    let mut lacking = wanted.saturating_sub(active.len());
    for database in active.into_iter().skip(wanted) {
        withdraw(facts, database);
    }
    let resumable = others
        .into_iter()
        .filter(|database| database.state == State::Draining && facts.is_published(database));
    for database in resumable.take(lacking) {
        lacking -= 1;
        if facts.is_needed(database) {
            enter(facts, database, State::Serving, Some(1));
        } else {
            enter(facts, database, State::Provisioning, Some(0));
        }
    }
    for _ in 0..lacking {
        add(facts, ledger);
    }
}

fn add(facts: &Facts<'_>, ledger: &mut Ledger) {
    let observed = facts.observed;
    // The nodes may know names that the ledger does not: those of `spec.databases`, and lost entries.
    let needed = facts.usage.needed();
    let known = observed.databases.keys().map(String::as_str).chain(needed);
    let taken = known.filter_map(managed::number).max().unwrap_or(0);
    ledger.highest = ledger.highest.max(taken).saturating_add(1);
    let kind = managed::template_kind(&observed.cluster).cloned();
    let entry = managed::new_entry(
        &observed.cluster,
        managed::name(ledger.highest),
        kind,
        observed.now,
    );
    ledger.databases.push(entry);
}

/// Drains the databases of an earlier template's kind, once all their successors serve.
fn drain_other_kinds(facts: &Facts<'_>, ledger: &mut Ledger) {
    let mut databases = ledger.databases.iter();
    let is_waiting =
        databases.any(|database| facts.is_current(database) && database.state == State::Provisioning);
    for database in &mut ledger.databases {
        if !facts.is_current(database) && is_active(database) && (!is_waiting || database.weight != Some(1)) {
            withdraw(facts, database);
        }
    }
}

/// Gives new databases their weight.
fn promote(facts: &Facts<'_>, ledger: &mut Ledger) {
    let provisioning = ledger.databases.iter_mut();
    let provisioning: Vec<&mut Entry> = provisioning
        .filter(|database| database.state == State::Provisioning)
        .collect();
    // A new cluster is founded on all of them, or restored into them, so that it starts balanced.
    if facts.is_new() || facts.is_restoring() {
        if provisioning
            .iter()
            .all(|database| facts.is_published(database) && facts.is_ready(database))
        {
            for database in provisioning {
                database.weight = Some(1);
            }
        }
        return;
    }
    let is_open = |database: &Entry| {
        database.weight.is_some() && facts.unopened(database).is_none() && facts.is_ready(database)
    };
    let are_all_open = provisioning.iter().all(|database| is_open(database));
    for database in provisioning {
        let has_waited = facts.observed.now.duration_since(database.since.0) >= BATCH_WAIT_MAX;
        if is_open(database) && (are_all_open || has_waited || database.weight == Some(1)) {
            enter(facts, database, State::Serving, Some(1));
        }
    }
}
