//! Applies the nodes' rules for pods and volume claims to evaluation databases.

use std::collections::BTreeSet;

use jiff::Timestamp;
use tim_catalogue::Report;
use tim_crds::cluster::DatabaseState;

use super::{Entry, Facts};
use crate::{
    cluster::{
        facts::is_healthy,
        problems::{Area, Problem},
        startup, volumes,
    },
    managed::{self, Action, Server, objects},
    observed::Observed,
    quantity,
};

const SIZE_FIELD: &str = "spec.managedDatabases.capacity";

fn server<'a>(facts: &Facts<'a>, database: &Entry) -> Option<&'a Server> {
    let found = facts.found(database).filter(|_| !managed::is_unused(database))?;
    found.server.as_ref()
}

/// Returns why a database's pod is missing or does not start.
pub(super) fn obstacle(facts: &Facts<'_>, database: &Entry) -> Option<Problem> {
    let server = server(facts, database)?;
    let since = facts.found(database)?.updated.unwrap_or(Timestamp::UNIX_EPOCH);
    // The StatefulSet also warns while it waits for a replaced claim to go.
    let is_replacing = server.claim.iter().any(|claim| claim.deleting);
    if let Some(report) = startup::refusal(server.refusal.as_ref(), since).filter(|_| !is_replacing) {
        let detail = format!("{}: {}", facts.object(database), report.observed());
        return Some(Problem::stalling(
            Area::Databases,
            Report::new(report.cause(), detail),
        ));
    }
    let pod = server.pod.as_ref()?;
    let name = objects::pod_name(&facts.observed.cluster, &database.name);
    let report = startup::obstacle(&name, pod, server.claim.as_ref(), SIZE_FIELD, facts.observed.now)?;
    Some(Problem::noted(Area::Databases, report))
}

/// Returns why the storage provider has not expanded a database's volume.
pub(super) fn expansion_failure(facts: &Facts<'_>, database: &Entry) -> Option<Problem> {
    let cluster = &facts.observed.cluster;
    let claim = server(facts, database)?.claim.as_ref()?;
    let pod = objects::pod_name(cluster, &database.name);
    let report = volumes::expansion_failure(&pod, claim, &objects::evaluation_volume(cluster))?;
    let report = with_capacity_advice(facts.observed, &database.name, &report);
    Some(Problem::stalling(Area::Objects, report))
}

/// Adds the remedy to a failed expansion, with the capacity that still applies.
pub(in crate::cluster) fn with_capacity_advice(
    observed: &Observed,
    database: &str,
    report: &Report,
) -> Report {
    let mut effective = observed.cluster.spec.databases.iter();
    let entry = effective.find(|entry| entry.name == database);
    let capacity = entry.and_then(|entry| entry.capacity.as_deref());
    let detail = format!(
        "{}; allow the expansion, or lower {SIZE_FIELD} to {}",
        report.observed(),
        capacity.unwrap_or("its previous value")
    );
    Report::new(report.cause(), detail)
}

/// Returns the expansion that a database's volume needs. It is independent of all other changes.
pub(super) fn expansion(facts: &Facts<'_>, database: &Entry) -> Option<Action> {
    let claim = server(facts, database)?.claim.as_ref()?;
    let size = objects::evaluation_volume(&facts.observed.cluster);
    (facts.is_current(database) && volumes::must_grow(claim, &size))
        .then(|| Action::GrowVolume(database.name.clone()))
}

/// Returns the next step that brings the spec's class and size to a database without a volume.
pub(super) fn correction(facts: &Facts<'_>, database: &Entry) -> Option<Action> {
    let cluster = &facts.observed.cluster;
    let server = server(facts, database).filter(|_| facts.is_current(database))?;
    if server.claim.iter().any(|claim| claim.unbound.is_none()) {
        return None;
    }
    let class = cluster.spec.storage.storage_class_name.as_deref();
    let size = objects::evaluation_volume(cluster);
    let (live_class, live_size) = server.claim_template.as_ref()?;
    if live_class.as_deref() != class || !quantity::equal(live_size, &size) {
        return Some(Action::ReplaceWorkload(database.name.clone()));
    }
    volumes::must_be_replaced(server.claim.as_ref()?, class, &size)
        .then(|| Action::ReplaceClaim(database.name.clone()))
}

/// Returns whether a database is known to have had no volume, so that it may be created again.
pub(super) fn never_had_volume(facts: &Facts<'_>, database: &Entry) -> bool {
    // The ledger may be older than the volume, as after a restore.
    let is_in_use = facts.is_needed(database) && facts.observed.nodes.iter().any(is_healthy);
    facts.inventory.ledger.without_volume.contains(&database.name)
        && database.state == DatabaseState::Provisioning
        && !facts.inventory.terminating_claims.contains(&database.name)
        && !is_in_use
}

/// Returns the next value of [`managed::Ledger::without_volume`].
pub(super) fn without_volume(facts: &Facts<'_>) -> BTreeSet<String> {
    let lacks_volume = |database: &&Entry| {
        let mut claims = server(facts, database)
            .into_iter()
            .flat_map(|server| &server.claim);
        let is_stuck = obstacle(facts, database).is_some() || correction(facts, database).is_some();
        database.state == DatabaseState::Provisioning
            && claims.all(|claim| claim.capacity.is_none())
            && (is_stuck || never_had_volume(facts, database))
    };
    let databases = facts.inventory.ledger.databases.iter().filter(lacks_volume);
    databases.map(|database| database.name.clone()).collect()
}
