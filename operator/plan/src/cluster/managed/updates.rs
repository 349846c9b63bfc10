//! Applies a changed template to one database at a time, and stops at one that it harms.

use tim_crds::cluster::DatabaseState;

use super::{Entry, Facts};
use crate::{
    cluster::{facts::is_healthy, next_opening, waits::Wait},
    managed::{Presence, SOAK, is_unused},
};

#[derive(Debug, Default)]
pub(super) struct Updates {
    /// The databases to update now.
    pub(super) due: Vec<String>,
    /// What the others wait for, as a clause that follows "waits".
    pub(super) hold: Option<String>,
    pub(super) wait: Option<Wait>,
}

pub(super) fn is_outdated(facts: &Facts<'_>, database: &Entry) -> bool {
    let is_outdated =
        matches!(facts.inventory.presence(database), Presence::Ours(found) if found.is_outdated);
    is_outdated && facts.is_current(database) && !is_unused(database)
}

pub(super) fn plan(facts: &Facts<'_>) -> Updates {
    let observed = facts.observed;
    let status = observed.cluster.status.as_ref();
    let has_served = observed.nodes.iter().any(is_healthy)
        || status.is_some_and(|status| status.current_revision.is_some());
    let is_relied_on = |database: &&Entry| {
        let is_new = database.state == DatabaseState::Provisioning && database.weight != Some(1);
        has_served && !is_new && database.weight.is_some()
    };
    let (used, unused): (Vec<&Entry>, Vec<&Entry>) =
        facts.inventory.ledger.databases.iter().partition(is_relied_on);
    // No client notices an update of the others, and it may be what they need in order to start.
    let unused = unused.into_iter().filter(|database| is_outdated(facts, database));
    let mut updates = Updates {
        due: unused.map(|database| database.name.clone()).collect(),
        ..Updates::default()
    };
    if used.iter().any(|database| is_outdated(facts, database)) {
        match next(facts, &used, &mut updates.wait) {
            Ok(name) => updates.due.push(name),
            Err(hold) => updates.hold = Some(hold),
        }
    }
    updates
}

/// Returns which of the databases in use to update now, or what the update waits for.
fn next(facts: &Facts<'_>, used: &[&Entry], wait: &mut Option<Wait>) -> Result<String, String> {
    let observed = facts.observed;
    let times = used
        .iter()
        .filter_map(|database| Some((facts.found(database)?.updated?, *database)));
    let latest = times.max_by_key(|(time, _)| *time);
    // A corrected template goes at once to the database that the previous one may have broken.
    if let Some((_, database)) = latest
        && (facts.unopened(database).is_some() || facts.fault(database).is_some())
        && is_outdated(facts, database)
    {
        return Ok(database.name.clone());
    }
    let soaking = latest.filter(|(time, _)| observed.now.duration_since(*time) < SOAK);
    let opening = next_opening(&observed.cluster.spec.rollout.maintenance_windows, observed.now);
    let pause = match soaking {
        Some((_, database)) => Some(format!("for five minutes after that of {}", database.name)),
        None => opening.map(|opening| format!("for the maintenance window at {opening}")),
    };
    let mut faulty = used.iter().filter(|database| facts.fault(database).is_some());
    if let Some(database) = faulty.clone().find(|database| !is_outdated(facts, database)) {
        return Err(format!("for {} to be ready", database.name));
    }
    // The change may be the repair of any other faulty one, so those precede the healthy ones.
    if let Some(database) = faulty.next() {
        return match pause {
            Some(hold) => Err(hold),
            None => Ok(database.name.clone()),
        };
    }
    if let Some(database) = used.iter().find(|database| facts.unopened(database).is_some()) {
        if facts.intent.replicas > 0 {
            *wait = Some(Wait::long(
                format!(
                    "the update of the databases waits for {} to be reachable",
                    database.name
                ),
                "repair that database, or correct spec.managedDatabases.template",
            ));
        }
        return Err(format!("for {} to be reachable", database.name));
    }
    if let Some(hold) = pause {
        return Err(hold);
    }
    let is_moving = |database: &Entry| {
        let mut started = observed
            .repartitions
            .iter()
            .filter(|repartition| repartition.started);
        started.any(|repartition| repartition.targets.contains(&database.name))
    };
    let mut candidates = used.iter().filter(|database| is_outdated(facts, database));
    match candidates.find(|database| !is_moving(database)) {
        Some(database) => Ok(database.name.clone()),
        None => Err("for the end of its repartition".to_owned()),
    }
}
