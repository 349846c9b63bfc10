//! Why an operation cannot start yet.

use tim_catalogue::{Report, node, repartition, storage};
use tim_crds::{TimCluster, TimRepartition, TimRepartitionStatus, repartition::RepartitionPhase};

use super::{Observed, OperationLookup, Start, changed_settings, hold, is_withdrawn, movement};
use crate::condition::is_true;
use crate::observed::{Awaits, RepartitionSummary, ReportedRange};

/// Returns why the operation must wait, or `None` if it may start or has started.
pub(super) fn waiting(observed: &Observed) -> Option<Report> {
    let spec = &observed.repartition.spec;
    if matches!(observed.known, OperationLookup::Report(_)) || is_withdrawn(spec) || is_divided(observed) {
        return None;
    }
    let name = &spec.cluster_ref.name;
    let Some(cluster) = &observed.cluster else {
        return Some(Report::new(
            &repartition::CLUSTER_MISSING,
            format!("clusterRef: there is no TimCluster {name} in this namespace"),
        ));
    };
    let Some(start) = Start::new(String::new(), spec) else {
        return Some(movement::unsupported());
    };
    let databases = &cluster.spec.databases;
    if let Some(target) = &start.request.target
        && !databases.iter().any(|database| database.name == *target)
    {
        return Some(Report::new(
            &repartition::TARGET_INVALID,
            format!("target \"{target}\" is not one of spec.databases of TimCluster {name}"),
        ));
    }
    if let Some(first) = ahead(observed) {
        let rule = if observed.concurrency().is_sequential() {
            ": one repartition runs at a time"
        } else {
            ": it uses one of the same databases, or partitioning.concurrentMoves is reached"
        };
        let reason = first.awaits.map_or(rule, Awaits::explanation);
        let detail = format!("queued behind {}{reason}", first.name);
        return Some(Report::new(&repartition::ONE_AT_A_TIME, detail));
    }
    if observed.known == OperationLookup::Silence || observed.ranges.is_empty() {
        return Some(Report::new(
            &node::NODE_UNREACHABLE,
            format!("no node of {name} is reachable"),
        ));
    }
    let movement = match movement::describe(&spec.operation, &observed.ranges) {
        Ok(movement) => movement,
        Err(invalid) => return Some(invalid),
    };
    let nodes = observed.running_nodes();
    unprocessed_change(cluster, name)
        .or_else(|| nodes.mixed_versions())
        .or_else(|| Some(hold::of_plan(observed)?.1))
        .or_else(|| pending_repair(observed))
        .or_else(|| nodes.unreachable_database(&movement.source, &movement.target))
        .or_else(|| nodes.missing_leader())
}

/// Returns whether this is a divide whose boundary exists, so that nothing is left to do. One observation can
/// precede the merge that was queued before it, so the last one must have found the same.
pub(super) fn is_divided(observed: &Observed) -> bool {
    let object = &observed.repartition;
    let Some(divide) = &object.spec.operation.divide else {
        return false;
    };
    let has_boundary = |ranges: &[ReportedRange]| ranges.iter().any(|range| range.from == divide.at);
    let mut maps = observed.nodes.iter().map(|(_, report)| &report.ranges);
    let mut conditions = object.status.iter().flat_map(|status| &status.conditions);
    observed.known == OperationLookup::Nothing
        && has_boundary(&observed.ranges)
        && maps.all(|map| map.is_empty() || has_boundary(map))
        && conditions.any(|condition| condition.reason == repartition::SLOT_INVALID.reason)
}

/// The nodes would refuse the start, but only after waiting for the repair for some seconds.
fn pending_repair(observed: &Observed) -> Option<Report> {
    let reports = observed
        .nodes
        .iter()
        .filter_map(|(_, report)| report.rewind.as_ref());
    let is_pending = !crate::rewind::latest(reports)?.repaired;
    is_pending.then(|| Report::new(&storage::REWOUND, "the repair after a rewind is in progress"))
}

/// Reports an edit that the cluster's status does not reflect yet. It may withdraw or hold this repartition.
fn unprocessed_change(cluster: &TimCluster, name: &str) -> Option<Report> {
    let is_behind = cluster.status.as_ref()?.observed_generation < cluster.metadata.generation;
    let observed = format!("the latest change to TimCluster {name} has not been processed yet");
    is_behind.then(|| Report::new(&repartition::ROLLOUT_IN_PROGRESS, observed))
}

/// Whether a rolling update must wait for a repartition: only while its cutover pauses writes.
///
/// Cancelling releases the update at once, because the cutover can be stuck on a database that only the
/// update restores.
pub(crate) fn defers_rollout(object: &TimRepartition) -> bool {
    let Some(status) = &object.status else {
        return false;
    };
    let cancelled = is_withdrawn(&object.spec) || object.metadata.deletion_timestamp.is_some();
    let reason = status.phase_reason.as_deref().unwrap_or_default();
    status.phase == RepartitionPhase::CuttingOver
        && !is_true(&status.conditions, "Waiting")
        && !cancelled
        && !reason.starts_with(repartition::UNKNOWN_SCHEMA.code)
}

/// Whether a repartition last failed to start because of its own request, target or plan. Causes that delay
/// all repartitions alike, such as unreachable nodes, do not count: they must not change the order.
pub(crate) fn is_blocked(status: &TimRepartitionStatus) -> bool {
    let causes = [
        &repartition::TARGET_INVALID,
        &repartition::SLOT_INVALID,
        &repartition::TARGET_UNREACHABLE,
        &repartition::STEP_REFUSED,
        &repartition::OPERATION_UNSUPPORTED,
        &repartition::UNKNOWN_SCHEMA,
        &repartition::RANGE_NOT_FOUND,
        &repartition::NOTHING_TO_MERGE,
        &repartition::NOT_REVERSIBLE,
        &repartition::REQUEST_INVALID,
        &repartition::TARGET_FULL,
        &repartition::TARGET_NOT_EMPTY,
        &repartition::HELD,
        &storage::COMMIT_LOSS_NOT_ACCEPTED,
    ];
    status.conditions.iter().any(|condition| {
        condition.type_ == "Waiting"
            && condition.status == "True"
            && causes.iter().any(|cause| cause.reason == condition.reason)
    })
}

/// Returns the first repartition that this one must wait for: a started one, or else an older one that is not
/// blocked.
fn ahead(observed: &Observed) -> Option<&RepartitionSummary> {
    let own = &observed.repartition;
    let begun = own
        .status
        .as_ref()
        .is_some_and(|status| status.operation_id.is_some());
    let created = super::first_created(own);
    let name = own.metadata.name.as_deref().unwrap_or_default();
    let own_turn = (!begun, created, name);
    let earlier = observed.others.iter().filter(|other| other.turn() < own_turn);
    let movement = movement::describe(&own.spec.operation, &observed.ranges).ok();
    observed
        .concurrency()
        .first_awaited(movement.as_ref(), earlier, &observed.ranges)
}

/// Returns the nodes' reason for refusing to start the operation.
pub(super) fn refusal(observed: &Observed) -> Option<Report> {
    if observed.known != OperationLookup::Nothing || is_withdrawn(&observed.repartition.spec) {
        return None;
    }
    relayed_refusal(observed)
}

/// Returns why a change to the spec of a started operation cannot take effect.
pub(super) fn unapplied(observed: &Observed) -> Option<Report> {
    let OperationLookup::Report(report) = &observed.known else {
        return None;
    };
    let requested = observed
        .repartition
        .spec
        .rollback
        .is_some_and(|rollback| rollback.requested);
    if requested
        && matches!(
            report.phase,
            RepartitionPhase::Cleaning | RepartitionPhase::Completed
        )
    {
        let detail = format!(
            "the rollback was requested after the window closed; {} serves the range",
            report.target
        );
        return Some(Report::new(&repartition::WINDOW_CLOSED, detail));
    }
    changed_settings(observed, report)?;
    relayed_refusal(observed)
}

fn relayed_refusal(observed: &Observed) -> Option<Report> {
    let (code, details) = observed.refusal.as_ref()?;
    let cause = tim_catalogue::find(code).unwrap_or(&repartition::STEP_REFUSED);
    Some(Report::new(cause, details.clone()))
}
