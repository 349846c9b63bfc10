//! Why an operation cannot start yet.

use tim_catalogue::{Report, node, repartition};
use tim_crds::{TimCluster, TimRepartition, TimRepartitionStatus};

use super::{Known, Observed, cut};
use crate::condition::is_true;

/// What it waits for; nothing: it may start, or has.
pub(super) fn waiting(observed: &Observed) -> Option<Report> {
    if matches!(observed.known, Known::Report(_)) || observed.repartition.spec.cancel {
        return None;
    }
    let name = &observed.repartition.spec.cluster_ref.name;
    let Some(cluster) = &observed.cluster else {
        return Some(Report::new(
            &repartition::CLUSTER_MISSING,
            format!("clusterRef: there is no TimCluster {name} in this namespace"),
        ));
    };
    let Some(split) = &observed.repartition.spec.operation.split else {
        return Some(Report::new(
            &repartition::OPERATION_UNSUPPORTED,
            "spec.operation has no operation that this version knows; it can only split",
        ));
    };
    let (at, target) = cut(split)?;
    if !cluster
        .spec
        .databases
        .iter()
        .any(|database| database.name == target)
    {
        return Some(Report::new(
            &repartition::TARGET_INVALID,
            format!("target \"{target}\" is not one of spec.databases of TimCluster {name}"),
        ));
    }
    if let Some(first) = ahead(observed) {
        return Some(Report::new(
            &repartition::ONE_AT_A_TIME,
            format!("queued behind {first}: one repartition runs at a time"),
        ));
    }
    if observed.known == Known::Silence || observed.ranges.is_empty() {
        return Some(Report::new(
            &node::NODE_UNREACHABLE,
            format!("no node of {name} is reachable"),
        ));
    }
    range(observed, split.from, at, &target).or_else(|| rollout(cluster, name))
}

/// The rolling update that is running or due, according to the cluster's status.
fn rollout(cluster: &TimCluster, name: &str) -> Option<Report> {
    let status = cluster.status.as_ref()?;
    let unfinished = status.current_revision.is_some() && status.current_revision != status.update_revision;
    let observed = if status.observed_generation < cluster.metadata.generation {
        format!("the latest change to TimCluster {name} has not been processed yet")
    } else if unfinished || status.updated_replicas < status.replicas {
        format!("the nodes of TimCluster {name} are being updated")
    } else {
        return None;
    };
    Some(Report::new(&repartition::ROLLOUT_IN_PROGRESS, observed))
}

/// Whether a rolling update must wait for a repartition that has not ended.
///
/// It must not if the repartition may itself be waiting for the update: to start, or for a version that knows the schema.
/// Cancelling releases the update at once, because the rollback can be stuck on a database that only the update restores.
pub(crate) fn defers_rollout(object: &TimRepartition) -> bool {
    let Some(status) = &object.status else {
        return false;
    };
    let running = status.operation_id.is_some() && !is_true(&status.conditions, "Waiting");
    let cancelled = object.spec.cancel || object.metadata.deletion_timestamp.is_some();
    let reason = status.phase_reason.as_deref().unwrap_or_default();
    running && !cancelled && !reason.starts_with(repartition::UNKNOWN_SCHEMA.code)
}

/// Whether a repartition last failed to start because of its own request or target. Causes that delay all repartitions
/// alike, such as unreachable nodes, do not count: they must not change the order.
pub(crate) fn is_blocked(status: &TimRepartitionStatus) -> bool {
    let causes = [
        &repartition::TARGET_INVALID,
        &repartition::SLOT_INVALID,
        &repartition::TARGET_UNREACHABLE,
        &repartition::STEP_REFUSED,
        &repartition::OPERATION_UNSUPPORTED,
        &repartition::UNKNOWN_SCHEMA,
    ];
    status.conditions.iter().any(|condition| {
        condition.type_ == "Waiting"
            && condition.status == "True"
            && causes.iter().any(|cause| cause.reason == condition.reason)
    })
}

/// The repartition that comes before this one: one that has begun, else an older one that is not blocked.
fn ahead(observed: &Observed) -> Option<&str> {
    let own = &observed.repartition;
    let begun = own
        .status
        .as_ref()
        .is_some_and(|status| status.operation_id.is_some());
    let created = own.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let name = own.metadata.name.as_deref().unwrap_or_default();
    let own_turn = (!begun, created, name);
    let turns = observed
        .others
        .iter()
        .filter(|other| !other.blocked)
        .map(|other| (!other.started, Some(other.created), other.name.as_str()));
    turns
        .filter(|turn| *turn < own_turn)
        .min()
        .map(|(_, _, name)| name)
}

fn range(observed: &Observed, from: u32, at: u32, target: &str) -> Option<Report> {
    let mut ranges = observed.ranges.clone();
    ranges.sort_by_key(|range| range.from);
    let Some(index) = ranges.iter().position(|range| range.from == from) else {
        let known = ranges
            .iter()
            .map(|range| range.from.to_string())
            .collect::<Vec<_>>()
            .join(", ");
        return Some(Report::new(
            &repartition::SLOT_INVALID,
            format!("no range begins at {from}; ranges begin at {known}"),
        ));
    };
    let end = ranges
        .get(index + 1)
        .map_or(tim_crds::SLOT_COUNT, |next| next.from);
    if at <= from || at >= end {
        return Some(Report::new(
            &repartition::SLOT_INVALID,
            format!("slot {at} is not inside the range {from} … {}", end - 1),
        ));
    }
    let source = &ranges[index].database;
    (source == target).then(|| {
        Report::new(
            &repartition::TARGET_INVALID,
            format!("\"{target}\" already holds the range {from} … {}", end - 1),
        )
    })
}

/// What the nodes said when they were asked to start it.
pub(super) fn refusal(observed: &Observed) -> Option<Report> {
    if observed.known != Known::Nothing || observed.repartition.spec.cancel {
        return None;
    }
    let (code, details) = observed.refusal.as_ref()?;
    let cause = tim_catalogue::find(code).unwrap_or(&repartition::STEP_REFUSED);
    Some(Report::new(cause, details.clone()))
}
