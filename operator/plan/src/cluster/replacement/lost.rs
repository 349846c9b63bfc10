//! Decides whether the operator replaces a pod on a lost machine by itself.
//!
//! Nobody has confirmed that the machine is off, so its node may return with its vote. The replacement
//! therefore takes the safe order: the node leaves the control group, which needs a quorum of the others, and
//! only then loses its volume. Everything follows from the pod's deletion timestamp, so nothing is recorded.

use jiff::{SignedDuration, Timestamp};

use super::{Replacement, SPEC_NOT_APPLIED, Stage, can_recreate};
use crate::{
    cluster::{facts, volumes},
    intent::Intent,
    observed::{Node, Observed},
    replace_request::ReplaceRequest,
};

/// What happens to a pod that is stuck Terminating.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cluster) enum Fate {
    /// The spec leaves it to an administrator.
    Manual,
    /// The spec asks for its replacement, but this reason forbids it.
    Spared(&'static str),
    /// It is replaced from this time on.
    Replaced(Timestamp),
}

pub(in crate::cluster) fn fate(observed: &Observed, intent: &Intent, name: &str) -> Fate {
    let delay = observed.cluster.spec.disruption.replace_lost_pod_after_seconds;
    let pod = observed.kubernetes.terminating.get(name);
    let mut wanted = observed
        .nodes
        .iter()
        .filter(|node| facts::is_wanted(intent, node));
    let (Some(delay), Some(pod), Some(node)) = (delay, pod, wanted.find(|node| node.name == name)) else {
        return Fate::Manual;
    };
    if intent.paused {
        Fate::Spared("reconciliation is paused")
    } else if volumes::hold_data(observed) {
        Fate::Spared("its volume holds a SQLite database")
    } else if is_alive(observed, node) {
        Fate::Spared("its node is still running")
    } else if !has_quorum_without(observed, node) {
        Fate::Spared("too few other voters are ready to keep the quorum")
    } else {
        let due = pod.deadline.checked_add(SignedDuration::from_secs(delay.into()));
        Fate::Replaced(due.unwrap_or(Timestamp::MAX))
    }
}

/// A machine that is cut off from the operator and the API server may still be a member of the cluster.
fn is_alive(observed: &Observed, node: &Node) -> bool {
    let mut reports = observed.nodes.iter().filter_map(|other| other.report.as_ref());
    node.report.is_some() || reports.any(|report| report.members.contains(&node.name))
}

/// Returns whether the control group has a leader, and a majority of its voters serves on other pods.
fn has_quorum_without(observed: &Observed, node: &Node) -> bool {
    let Some(group) = facts::best_group_report(observed) else {
        return false;
    };
    let others = observed.nodes.iter().filter(|other| other.name != node.name);
    let serving = others.filter(|other| facts::is_healthy(other) && group.voters.contains(&other.name));
    facts::has_leader(observed) && 2 * serving.count() > group.voters.len()
}

/// Returns the replacement of the first lost pod whose time has come.
pub(super) fn due(observed: &Observed, intent: &Intent, blocked: bool) -> Option<Replacement> {
    let is_due =
        |name: &str| matches!(fate(observed, intent, name), Fate::Replaced(at) if at <= observed.now);
    let (name, _) = facts::stuck_pods(observed).find(|(name, _)| is_due(name))?;
    let volume = observed.volumes.get(name)?;
    let stage = if volume.deleting && !facts::may_be_voter(observed, name) {
        Stage::DeletePod
    } else if can_recreate(observed, blocked) {
        Stage::Release
    } else {
        SPEC_NOT_APPLIED
    };
    let request = ReplaceRequest {
        node: name.clone(),
        claim_uid: volume.uid.clone(),
        force: true,
    };
    Some(Replacement { request, stage })
}
