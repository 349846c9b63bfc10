//! The databases that the operator creates and retires.

use super::{Observation, Verdict};
use crate::table::{WIDTH_MAX, wrap};
use schemars::JsonSchema;
use serde::Serialize;
use tim_crds::TimClusterStatus;

/// A database of `spec.managedDatabases`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ManagedDatabaseRow {
    /// Its name in the partition map.
    pub name: String,
    /// `Provisioning`, `Serving`, `Draining`, `Retired` or `Replaced`.
    pub state: String,
    /// What it waits for, or what to know about it; may be empty.
    pub message: String,
}

pub(crate) fn rows(status: &TimClusterStatus) -> Vec<ManagedDatabaseRow> {
    let rows = status.databases.iter().map(|database| ManagedDatabaseRow {
        name: database.name.clone(),
        state: format!("{:?}", database.state),
        message: crate::terminal::sanitize(&database.message),
    });
    rows.collect()
}

/// Returns the operator's rows, corrected by the nodes, which know first that a database is refilled.
pub(super) fn current(observation: &Observation) -> Vec<ManagedDatabaseRow> {
    let mut rows = observation.managed_databases.clone();
    for row in &mut rows {
        if row.state == "Lost" && observation.told_of(&row.name).any(|known| known.reachable) {
            "Serving".clone_into(&mut row.state);
            row.message.clear();
        }
    }
    rows
}

/// Neighbours with the same state and message share a line.
///
/// `Serving` only says that a database has its share of the data, so it is left out while nothing is served.
pub(super) fn lines(rows: &[ManagedDatabaseRow], verdict: Verdict) -> Vec<String> {
    let misleads = |row: &ManagedDatabaseRow| {
        verdict == Verdict::Unavailable && row.state == "Serving" && row.message.is_empty()
    };
    let rows: Vec<&ManagedDatabaseRow> = rows.iter().filter(|row| !misleads(row)).collect();
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "Managed databases:".to_owned()];
    for alike in rows.chunk_by(|left, right| left.state == right.state && left.message == right.message) {
        let names: Vec<&str> = alike.iter().map(|row| row.name.as_str()).collect();
        let mut text = format!("{}: {}", names.join(", "), alike[0].state);
        if !alike[0].message.is_empty() {
            text = format!("{text}; {}", alike[0].message);
        }
        for (index, line) in wrap(&text, WIDTH_MAX - 4).into_iter().enumerate() {
            lines.push(format!("{}{line}", if index == 0 { "  " } else { "    " }));
        }
    }
    lines
}
