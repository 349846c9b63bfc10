//! Decides whether a retired database may be deleted. No check needs the database itself, which may be down.

use jiff::SignedDuration;
use tim_crds::cluster::RetainPolicy;

use super::{Entry, Facts};
use crate::cluster::{data_intact, facts::is_healthy};

/// How long a retired database is kept. If another one loses its latest commits, this has the earlier rows.
const RETENTION: SignedDuration = SignedDuration::from_hours(24);

/// Names the objects that an administrator must delete to be rid of a database.
pub(super) fn parts(facts: &Facts<'_>, database: &Entry) -> String {
    let object = facts.object(database);
    if database.template.is_none() && !facts.observed.shared_disk {
        return format!("{object}, with its volume claim, Service and Secret");
    }
    object
}

/// Returns why a retired database must stay. Anything that is unknown is such a reason.
pub(super) fn obstacle(facts: &Facts<'_>, database: &Entry) -> Option<String> {
    let observed = facts.observed;
    let spec = &observed.cluster.spec;
    let name = &database.name;
    let retired = database.since.0;
    let mut declared = spec.databases.iter();
    if let Some(user) = declared.find(|other| other.dsn_secret_ref.name == database.dsn_secret_ref.name) {
        return Some(format!("kept, because database {} uses its Secret", user.name));
    }
    if facts.spec.when_retired == RetainPolicy::Retain {
        return Some(format!(
            "holds no data; you can delete {}",
            parts(facts, database)
        ));
    }
    if observed.now.duration_since(retired) < RETENTION {
        return Some(format!(
            "kept until {}",
            retired.checked_add(RETENTION).unwrap_or(retired)
        ));
    }
    let nodes = &observed.nodes;
    if nodes.is_empty() || nodes.len() != facts.intent.replicas as usize || !nodes.iter().all(is_healthy) {
        return Some("kept until all nodes are serving".to_owned());
    }
    if !facts.usage.is_unused(name) {
        return Some("kept until the partition map and the repartitions show that it is unused".to_owned());
    }
    // A node names every database of its list, either as open or with an error.
    let mut reports = nodes.iter().filter_map(|node| node.report.as_ref());
    let is_open = reports.any(|report| {
        report.open_databases.contains(name)
            || report.database_causes.iter().any(|error| error.database == *name)
    });
    if is_open || observed.databases.contains_key(name) {
        return Some("kept until all nodes have closed it".to_owned());
    }
    if data_intact::condition(observed).is_none_or(|condition| condition.status != "True") {
        return Some("kept while the condition DataIntact reports a rewind".to_owned());
    }
    let backup = observed
        .cluster
        .status
        .as_ref()
        .and_then(|status| status.backup.as_ref());
    let backed_up = backup.and_then(|backup| backup.last_successful_time.as_ref());
    if spec.backup.is_some() && backed_up.is_none_or(|time| time.0 <= retired) {
        return Some("kept until a whole backup has completed since its retirement".to_owned());
    }
    None
}
