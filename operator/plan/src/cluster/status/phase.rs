//! `status.phase` and `status.phaseReason`.

use tim_crds::cluster::ClusterPhase;

use super::StatusInputs;
use crate::{
    cluster::{DisruptedNode, facts, problems::Area},
    names,
};

pub(super) fn of(picture: &StatusInputs<'_>) -> (ClusterPhase, String) {
    let intent = picture.intent;
    let nodes = picture.observed.nodes.len();
    if intent.deleting {
        return (ClusterPhase::Deleting, format!("{nodes} nodes remaining"));
    }
    if intent.paused {
        return (
            ClusterPhase::Paused,
            "reconciliation is paused by the annotation timcluster.io/pause".into(),
        );
    }
    if let Some(problem) = picture.problems.iter().find(|problem| problem.blocks) {
        return (ClusterPhase::Blocked, problem.report.condition_message());
    }
    if let Some(under_way) = under_way(picture) {
        return under_way;
    }
    let wanted = usize::try_from(intent.replicas).unwrap_or(usize::MAX);
    let summary = picture
        .problems
        .first()
        .map(|problem| problem.report.condition_message());
    match picture.healthy {
        _ if picture.settled && wanted == 0 => (
            ClusterPhase::Stopped,
            summary.unwrap_or_else(|| "replicas is 0; data is kept".into()),
        ),
        _ if picture.settled && summary.is_none() => {
            (ClusterPhase::Running, format!("{wanted} of {wanted} nodes ready"))
        }
        0 if picture
            .observed
            .cluster
            .status
            .as_ref()
            .is_none_or(|status| status.current_revision.is_none()) =>
        {
            (
                ClusterPhase::Pending,
                summary.unwrap_or_else(|| format!("0 of {wanted} nodes ready")),
            )
        }
        0 => (
            ClusterPhase::Unavailable,
            summary.unwrap_or_else(|| format!("0 of {wanted} nodes ready")),
        ),
        _ if facts::awaits_replay_everywhere(picture.observed) => (
            ClusterPhase::Unavailable,
            summary.unwrap_or_else(|| "clients wait for the withdrawal log".into()),
        ),
        _ if facts::total_database_outage(picture.observed).is_some() => (
            ClusterPhase::Unavailable,
            summary.unwrap_or_else(|| "no node reaches a database".into()),
        ),
        some => (
            ClusterPhase::Degraded,
            summary.unwrap_or_else(|| format!("{some} of {wanted} nodes ready")),
        ),
    }
}

fn under_way(picture: &StatusInputs<'_>) -> Option<(ClusterPhase, String)> {
    let observed = picture.observed;
    let intent = picture.intent;
    if let Some(reason) = scaling_in(picture) {
        return Some((ClusterPhase::ScalingIn, reason));
    }
    if let Some(focus) = &picture.work.focus {
        return Some((ClusterPhase::Updating, draining(picture, focus)));
    }
    if let Some(report) = picture
        .work
        .deferred
        .as_ref()
        .filter(|_| picture.problems.is_empty())
    {
        return Some((ClusterPhase::Updating, report.condition_message()));
    }
    if let Some(reason) = &picture.deferred_pods
        && picture.problems.is_empty()
    {
        return Some((ClusterPhase::ScalingOut, reason.clone()));
    }
    let hold = picture.work.rollout.hold.as_ref().map(|hold| &hold.message);
    let planned = picture.work.waits.first().map(|wait| &wait.reason).or(hold);
    let planned = planned.or(picture.work.managed.updating.as_ref());
    if let Some(reason) = planned.filter(|_| picture.problems.is_empty()) {
        return Some((ClusterPhase::Updating, reason.clone()));
    }
    let stale = observed
        .nodes
        .iter()
        .filter(|node| node.revision != intent.revision)
        .count();
    let replaced = observed.cluster.status.as_ref().is_some_and(|status| {
        status
            .current_revision
            .as_ref()
            .is_some_and(|revision| *revision != intent.revision)
    });
    let unsettled = stale > 0 || replaced && !picture.settled;
    if unsettled && picture.problems.is_empty() {
        return Some((
            ClusterPhase::Updating,
            format!(
                "{} of {} nodes updated",
                observed.nodes.len() - stale,
                intent.replicas
            ),
        ));
    }
    starting(picture)
}

/// Returns the phase while nodes start for a planned reason. One that restarts by itself leaves the cluster
/// degraded.
fn starting(picture: &StatusInputs<'_>) -> Option<(ClusterPhase, String)> {
    let observed = picture.observed;
    let intent = picture.intent;
    let before = observed.cluster.status.as_ref();
    let stalled = picture.problems.iter().any(|problem| problem.stalls);
    let missing = !stalled && !facts::missing_ordinals(observed, intent).is_empty();
    let continues = missing || !picture.settled && picture.problems.is_empty();
    let phase = if before.is_none_or(|status| status.current_revision.is_none()) {
        missing.then_some(ClusterPhase::Pending)
    } else if missing && facts::kept_ordinals(observed) < intent.replicas {
        Some(ClusterPhase::ScalingOut)
    } else {
        let phase = before.and_then(|status| status.phase);
        phase.filter(|phase| continues && matches!(phase, ClusterPhase::ScalingOut | ClusterPhase::Updating))
    };
    Some((
        phase?,
        format!("{} of {} nodes ready", picture.healthy, intent.replicas),
    ))
}

fn scaling_in(picture: &StatusInputs<'_>) -> Option<String> {
    let observed = picture.observed;
    let intent = picture.intent;
    let work = picture.work;
    let kept = facts::kept_ordinals(observed);
    // A node whose ordinal is already gone stops before the next one is drained.
    let highest = observed
        .nodes
        .iter()
        .map(|node| node.ordinal + 1)
        .fold(kept, u32::max);
    if highest <= intent.replicas {
        return None;
    }
    let stalled = picture
        .problems
        .iter()
        .find(|problem| problem.stalls && problem.area == Area::Nodes);
    let reason = stalled
        .map(|problem| problem.report.condition_message())
        .or_else(|| work.waits.last().map(|wait| wait.reason.clone()))
        .or_else(|| work.focus.as_ref().map(|focus| draining(picture, focus)));
    Some(reason.unwrap_or_else(|| format!("stopping {}", names::node(&intent.name, highest - 1))))
}

fn draining(picture: &StatusInputs<'_>, focus: &DisruptedNode) -> String {
    let node = picture.observed.nodes.iter().find(|node| node.uid == focus.uid);
    let left = node
        .and_then(|node| node.report.as_ref())
        .map_or(0, |report| report.sessions);
    if focus.empty {
        format!("{} is drained and stopping", focus.node)
    } else {
        format!(
            "draining {} ({left} of {} connections left)",
            focus.node, focus.initial_sessions
        )
    }
}
