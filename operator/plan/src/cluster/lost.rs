//! Reports *lost* databases, which should hold data but are empty. Only an administrator can decide to refill
//! one. The ledger of managed databases keeps their previous state, which applies again afterwards.

use tim_catalogue::{Report, storage::DATABASE_EMPTY};
use tim_crds::{
    Time,
    cluster::{DatabaseState, ManagedDatabaseStatus},
};

use super::problems::{Area, Problem};
use crate::{condition::whole_seconds, databases::DatabaseCause, observed::Observed};

/// Returns the databases that a node finds empty, and that no node uses.
fn databases(observed: &Observed) -> Vec<&DatabaseCause> {
    let reports = || observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let mut lost = Vec::from_iter(reports().flat_map(|report| &report.database_causes));
    lost.retain(|cause| {
        cause.code == DATABASE_EMPTY.code
            && !reports().any(|report| report.open_databases.contains(&cause.database))
    });
    lost.sort_by(|one, other| one.database.cmp(&other.database));
    lost.dedup_by(|one, other| one.database == other.database);
    lost
}

/// A local cluster has no place for backups, so its command must name one.
pub(super) fn refill_command(observed: &Observed, database: &str) -> String {
    let cluster = observed.cluster.metadata.name.as_deref().unwrap_or_default();
    if observed.shared_disk {
        format!("tim refill {cluster} {database} --from BACKUPS")
    } else {
        format!("kubectl tim refill {cluster} {database}")
    }
}

fn remedy(observed: &Observed, database: &str) -> String {
    format!(
        "unless its DSN is wrong, run {}",
        refill_command(observed, database)
    )
}

pub(super) fn problems(observed: &Observed) -> Vec<Problem> {
    let problem = |cause: &DatabaseCause| {
        // A condition's message has no remedy of its own.
        let detail = format!("{}; {}", cause.details, remedy(observed, &cause.database));
        Problem::stalling(Area::Databases, Report::new(&DATABASE_EMPTY, detail))
    };
    databases(observed).into_iter().map(problem).collect()
}

/// Returns why the balancer moves nothing.
pub(super) fn obstacle(observed: &Observed) -> Option<String> {
    let lost = databases(observed);
    let name = &lost.first()?.database;
    Some(format!(
        "{} database {name} is lost; {}",
        DATABASE_EMPTY.code,
        remedy(observed, name)
    ))
}

/// Returns an entry of the ledger as `status.databases` shows it.
pub(super) fn shown(observed: &Observed, entry: ManagedDatabaseStatus) -> ManagedDatabaseStatus {
    if databases(observed)
        .iter()
        .all(|cause| cause.database != entry.name)
    {
        return entry;
    }
    let mut before = observed
        .cluster
        .status
        .iter()
        .flat_map(|status| &status.databases);
    let before = before.find(|before| before.name == entry.name && before.state == DatabaseState::Lost);
    ManagedDatabaseStatus {
        state: DatabaseState::Lost,
        since: before.map_or_else(
            || Time(whole_seconds(observed.now)),
            |before| before.since.clone(),
        ),
        message: format!("it is empty; {}", remedy(observed, &entry.name)),
        ..entry
    }
}
