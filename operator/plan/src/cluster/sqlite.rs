//! A single node on SQLite that gets server databases and more replicas: its data moves, and then the pods
//! are added.
//!
//! Until the SQLite database has left the nodes' list, the [`Intent`](crate::intent::Intent) has one replica.

use tim_catalogue::{Report, configuration::SQLITE_ONE_REPLICA};
use tim_crds::{SLOT_COUNT, cluster::Range};

use super::{facts, layout, problems::has_been_made};
use crate::{
    databases::enumerate,
    node_config,
    observed::{Dsn, Observed},
};

/// Returns the SQLite databases that the requested pods could not share.
fn unshared(observed: &Observed) -> Vec<&str> {
    if observed.cluster.spec.replicas <= 1 || observed.shared_disk {
        return Vec::new();
    }
    let databases = observed.databases.iter();
    databases
        .filter(|(_, dsn)| matches!(dsn, Dsn::Found { scheme } if scheme == "sqlite"))
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Returns the SQLite databases that have left the spec, and that the operator empties before it adds pods.
pub(crate) fn being_left(observed: &Observed) -> Vec<&str> {
    let names = unshared(observed);
    if names.is_empty() || facts::kept_ordinals(observed) > 1 || !has_been_made(observed) {
        return Vec::new();
    }
    let spec = &observed.cluster.spec;
    // Managed databases join the list only once they exist.
    let has_others = !spec.databases.is_empty() || spec.managed_databases.is_some();
    let mut declared = spec.databases.iter();
    if !has_others || declared.any(|database| names.contains(&database.name.as_str())) {
        return Vec::new();
    }
    names
}

/// Reports several replicas on a SQLite database that the operator does not empty.
pub(super) fn refusal(observed: &Observed) -> Option<Report> {
    let names = unshared(observed);
    if names.is_empty() || !being_left(observed).is_empty() {
        return None;
    }
    // A new DSN under the same name would lead to an empty database, which the nodes refuse.
    let remedy = format!(
        "set replicas to 1, or replace {} in spec.databases by a PostgreSQL or MySQL database of another name",
        enumerate(&names)
    );
    let observed = format!(
        "databases: SQLite is local to one node, so replicas must be 1 (is {}); {remedy}",
        observed.cluster.spec.replicas
    );
    Some(Report::new(&SQLITE_ONE_REPLICA, observed).with_remedy(remedy))
}

/// Returns the layout that empties the SQLite databases in Manual mode. Their slots go where a new cluster
/// would put them, and all others stay.
pub(super) fn layout(observed: &Observed, map: &[Range]) -> Vec<Range> {
    let spec = &observed.cluster.spec;
    let mut initial = spec.partitioning.layout.clone();
    if initial.is_empty() {
        let names = node_config::databases(&observed.cluster);
        let width = SLOT_COUNT / names.len() as u32;
        let numbered = (0..).zip(names);
        initial.extend(numbered.map(|(number, database)| Range {
            from: number * width,
            database,
        }));
    }
    let left = being_left(observed);
    let mut starts: Vec<u32> = map.iter().chain(&initial).map(|range| range.from).collect();
    starts.sort_unstable();
    let mut layout: Vec<Range> = Vec::new();
    for from in starts {
        let staying = crate::layout::holder(map, from).filter(|name| !left.contains(name));
        if let Some(database) = staying.or_else(|| crate::layout::holder(&initial, from))
            && layout.last().is_none_or(|below| below.database != database)
        {
            let database = database.to_owned();
            layout.push(Range { from, database });
        }
    }
    layout
}

/// Returns what the added pods wait for.
pub(super) fn wait(observed: &Observed, outcome: &layout::Outcome) -> Option<String> {
    let names = being_left(observed);
    if names.is_empty() {
        return None;
    }
    let progress = match (&outcome.balance, &outcome.state) {
        (Some(balance), _) => format!(": {}", balance.message),
        (None, layout::State::Converging(message) | layout::State::Delayed(message)) => {
            format!(": {message}")
        }
        (None, layout::State::Halted(report)) => format!(": {}", report.condition_message()),
        (None, _) => String::new(),
    };
    Some(format!(
        "the pods are added once the data has left database {}{progress}",
        enumerate(&names)
    ))
}
