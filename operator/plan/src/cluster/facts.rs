//! Queries on an observation, shared by the planning steps.

use std::borrow::Cow;

use jiff::SignedDuration;
use tim_catalogue::storage::WITHDRAWALS_INCOMPLETE;
use tim_crds::cluster::DrainStatus;

use crate::{
    databases::DatabaseCause,
    intent::Intent,
    names,
    observed::{Node, NodePhase, NodeReport, Observed, ReportedState, SILENCE, Termination},
    rewind,
};

/// Time after its grace period that a pod may take to disappear. TIM-K123 quotes it.
const TERMINATION_SLACK: SignedDuration = SignedDuration::from_secs(30);

/// An unready node younger than this counts as starting, not failing.
const STARTING: SignedDuration = SignedDuration::from_secs(60);

/// Returns whether the node is young and has not failed to start.
pub(super) fn is_starting(observed: &Observed, node: &Node) -> bool {
    node.start_failure.is_none() && observed.now.duration_since(node.created) < STARTING
}

/// Returns whether the node does not serve, although it is neither starting nor stopping.
pub(crate) fn is_failing(observed: &Observed, node: &Node) -> bool {
    !is_healthy(node)
        && !is_starting(observed, node)
        && !is_draining(node)
        && node.phase != NodePhase::Terminating
}

/// Returns whether the node can serve clients.
pub(crate) fn is_healthy(node: &Node) -> bool {
    node.phase == NodePhase::Running
        && node.ready
        && node
            .report
            .as_ref()
            .is_some_and(|report| report.state == ReportedState::Serving)
}

/// Returns whether the node can be deleted without affecting clients: it fails to start, has not joined, or
/// has not responded for [`SILENCE`].
pub(super) fn is_broken(observed: &Observed, node: &Node) -> bool {
    if node.ready || node.phase == NodePhase::Terminating {
        return false;
    }
    match &node.report {
        Some(report) => report.state == ReportedState::Joining && report.sessions == 0,
        None => node.phase != NodePhase::Running || node.start_failure.is_some() || is_silent(observed, node),
    }
}

/// Returns whether the node passes its readiness probe but does not respond to the driver.
pub(super) fn is_ready_without_report(node: &Node) -> bool {
    node.phase == NodePhase::Running && node.ready && node.report.is_none()
}

/// Returns whether the node has not responded for [`SILENCE`].
pub(super) fn is_silent(observed: &Observed, node: &Node) -> bool {
    node.silent_since
        .is_some_and(|since| observed.now.duration_since(since) >= SILENCE)
}

/// Returns the node's reason why a rewound database admits no client until an administrator acts.
pub(super) fn replay_obstacle(node: &Node) -> Option<&str> {
    let mut causes = node.report.as_ref()?.causes.iter();
    let (_, details) = causes.find(|(code, _)| code == WITHDRAWALS_INCOMPLETE.code)?;
    Some(details.as_str())
}

/// Returns whether every range is in a database that admits no client until the withdrawal log is replayed.
pub(super) fn awaits_replay_everywhere(observed: &Observed) -> bool {
    let latest = rewind::latest(reports(observed).filter_map(|report| report.rewind.as_ref()));
    let Some(latest) = latest.filter(|latest| latest.awaits_replay) else {
        return false;
    };
    let is_rewound = |name: &str| {
        let mut databases = latest.databases.iter();
        databases.any(|database| database.name == name && database.epoch == latest.epoch)
    };
    best_map_report(observed).is_some_and(|map| map.ranges.iter().all(|range| is_rewound(&range.database)))
}

/// Returns a node's reason, if no serving node reaches the database of any range.
pub(super) fn total_database_outage(observed: &Observed) -> Option<&DatabaseCause> {
    let ranges = &best_map_report(observed)?.ranges;
    let serving = observed.nodes.iter().filter(|node| is_healthy(node));
    let mut reason = None;
    for report in serving.filter_map(|node| node.report.as_ref()) {
        for range in ranges {
            let mut causes = report.database_causes.iter();
            reason = Some(causes.find(|cause| cause.database == range.database)?);
        }
    }
    reason
}

/// Returns whether the node is draining or drained.
pub(super) fn is_draining(node: &Node) -> bool {
    node.phase == NodePhase::Running
        && node
            .report
            .as_ref()
            .is_some_and(|report| matches!(report.state, ReportedState::Draining | ReportedState::Left))
}

/// Returns the drain of this node that the status records.
pub(super) fn recorded_drain<'a>(observed: &'a Observed, node: &Node) -> Option<&'a DrainStatus> {
    let nodes = observed.cluster.status.iter().flat_map(|status| &status.nodes);
    nodes
        .filter(|noted| noted.uid.as_deref() == Some(node.uid.as_str()))
        .find_map(|noted| noted.drain.as_ref())
}

/// Returns whether the operator is draining the node. A missed response does not end the drain, or its
/// deadline would restart.
pub(super) fn is_being_drained(observed: &Observed, node: &Node) -> bool {
    match &node.report {
        Some(report) => is_draining(node) && report.drain.as_ref().is_some_and(|drain| drain.id == node.uid),
        None => {
            node.phase == NodePhase::Running
                && !is_broken(observed, node)
                && recorded_drain(observed, node).is_some()
        }
    }
}

/// Returns the pods that should have disappeared by now, by name.
pub(super) fn stuck_pods(observed: &Observed) -> impl Iterator<Item = (&String, &Termination)> {
    let terminating = observed.kubernetes.terminating.iter();
    terminating.filter(|(_, pod)| observed.now.duration_since(pod.deadline) >= TERMINATION_SLACK)
}

/// Returns whether the node's pod is stuck terminating and unresponsive, as on a dead machine.
pub(super) fn is_lost(observed: &Observed, node: &Node) -> bool {
    node.report.is_none() && stuck_pods(observed).any(|(name, _)| *name == node.name)
}

/// Returns the observation without the lost nodes that the spec does not want, for which nothing has to wait.
pub(super) fn without_surplus_lost_nodes<'a>(observed: &'a Observed, intent: &Intent) -> Cow<'a, Observed> {
    let is_gone = |node: &Node| !is_wanted(intent, node) && is_lost(observed, node);
    if !observed.nodes.iter().any(is_gone) {
        return Cow::Borrowed(observed);
    }
    let mut remaining = observed.clone();
    remaining.nodes.retain(|node| !is_gone(node));
    Cow::Owned(remaining)
}

/// Returns whether a node is stopping, which blocks other disruptions. A lost node counts only while the
/// control group needs its vote or no other node would be left to serve.
pub(super) fn is_any_stopping(observed: &Observed, intent: &Intent) -> bool {
    let one_stays = observed
        .nodes
        .iter()
        .any(|node| is_wanted(intent, node) && is_healthy(node));
    let mut terminating = observed
        .nodes
        .iter()
        .filter(|node| node.phase == NodePhase::Terminating);
    terminating.any(|node| !is_lost(observed, node) || may_be_voter(observed, &node.name) || !one_stays)
}

/// Returns whether the node is a control group voter, or true if no node reports the voters.
pub(super) fn may_be_voter(observed: &Observed, node: &str) -> bool {
    best_group_report(observed).is_none_or(|report| report.voters.iter().any(|voter| voter == node))
}

/// Returns whether any node reports a control group leader.
pub(super) fn has_leader(observed: &Observed) -> bool {
    reports(observed).any(|report| report.knows_leader)
}

/// Returns whether a requested drain is complete.
pub(super) fn is_drained(node: &Node) -> bool {
    node.report.as_ref().is_some_and(|report| {
        report.state == ReportedState::Left
            || report
                .drain
                .as_ref()
                .is_some_and(|drain| drain.done && drain.id == node.uid)
    })
}

/// Returns whether the node's ordinal is below the desired replica count.
pub(super) fn is_wanted(intent: &Intent, node: &Node) -> bool {
    node.ordinal < intent.replicas
}

/// Returns the workload's replica count. Without a workload, derives it from the existing nodes.
pub(super) fn kept_ordinals(observed: &Observed) -> u32 {
    match &observed.workload {
        Some(workload) => workload.replicas,
        None => observed
            .nodes
            .iter()
            .map(|node| node.ordinal + 1)
            .max()
            .unwrap_or(0),
    }
}

/// Returns the report with the most recent control group state.
pub(super) fn best_group_report(observed: &Observed) -> Option<&NodeReport> {
    reports(observed)
        .filter(|report| !report.voters.is_empty())
        .max_by_key(|report| report.applied_index)
}

/// Returns the report with the newest partition map.
pub(super) fn best_map_report(observed: &Observed) -> Option<&NodeReport> {
    reports(observed)
        .filter(|report| !report.ranges.is_empty())
        .max_by_key(|report| report.map_recency())
}

fn reports(observed: &Observed) -> impl Iterator<Item = &NodeReport> {
    observed.nodes.iter().filter_map(|node| node.report.as_ref())
}

/// Returns the desired ordinals that have no node.
pub(super) fn missing_ordinals(observed: &Observed, intent: &Intent) -> Vec<u32> {
    (0..intent.replicas)
        .filter(|ordinal| !observed.nodes.iter().any(|node| node.ordinal == *ordinal))
        .collect()
}

/// Returns the names of the wanted nodes that the workload should have created and has not.
pub(super) fn uncreated(observed: &Observed, intent: &Intent) -> Vec<String> {
    let workload = observed.workload.as_ref().filter(|workload| workload.owned);
    let replicas = workload.map_or(0, |workload| workload.replicas);
    missing_ordinals(observed, intent)
        .into_iter()
        .filter(|ordinal| *ordinal < replicas)
        .map(|ordinal| names::node(&intent.name, ordinal))
        .collect()
}

/// Returns the control group voters that have neither a node nor an ordinal that would recreate one.
pub(super) fn lost_voters(observed: &Observed, intent: &Intent) -> Vec<String> {
    let kept = kept_ordinals(observed).max(intent.replicas);
    let Some(report) = best_group_report(observed) else {
        return Vec::new();
    };
    report
        .voters
        .iter()
        .filter(|voter| names::ordinal(&intent.name, voter).is_some_and(|ordinal| ordinal >= kept))
        .filter(|voter| !observed.nodes.iter().any(|node| node.name == **voter))
        .cloned()
        .collect()
}
