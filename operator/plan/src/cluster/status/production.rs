//! The condition `ProductionReady`, which lists what a cluster lacks to keep real data. It is advice: no
//! other condition depends on it.

use super::StatusInputs;
use crate::{condition::ConditionUpdate, exposure, managed::is_unused, observed::Observed};

const TYPE: &str = "ProductionReady";
/// The fewest nodes whose control group survives the loss of one.
const NODES_MIN: i32 = 3;

/// Returns `None` for the processes of `tim up`, which share one machine.
pub(super) fn condition(picture: &StatusInputs<'_>) -> Option<ConditionUpdate> {
    let observed = picture.observed;
    if observed.shared_disk {
        return None;
    }
    let cluster = &observed.cluster;
    let backup = &picture.work.backup;
    let is_verified = backup
        .summary
        .iter()
        .any(|summary| summary.last_verified_time.is_some());
    let is_exposed = exposure::entries(cluster)
        .iter()
        .any(|entry| entry.refusal().is_some());
    let checks = [
        (has_evaluation_database(observed), "production databases"),
        (cluster.spec.replicas < NODES_MIN, "three nodes"),
        (cluster.spec.backup.is_none() || !is_verified, "a verified backup"),
        (
            !backup.is_key_saved,
            "proof that its key is saved outside Kubernetes (a backup with a recovery key)",
        ),
        (is_exposed, "TLS on a public listener"),
    ];
    let missing: Vec<&str> = checks
        .iter()
        .filter(|check| check.0)
        .map(|check| check.1)
        .collect();
    Some(if missing.is_empty() {
        ConditionUpdate::yes(TYPE, "Complete", "nothing is missing")
    } else {
        ConditionUpdate::no(TYPE, "Incomplete", format!("lacks {}", missing.join(", ")))
    })
}

/// The built-in SQLite file counts as one.
fn has_evaluation_database(observed: &Observed) -> bool {
    let spec = &observed.cluster.spec;
    let Some(managed) = &spec.managed_databases else {
        return spec.databases.is_empty();
    };
    let mut databases = observed.managed.ledger.databases.iter();
    managed.count > 0 && managed.template.is_none() && managed.class.is_none()
        || databases.any(|database| database.template.is_none() && !is_unused(database))
}
