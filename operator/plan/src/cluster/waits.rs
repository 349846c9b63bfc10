//! Deadlines for the planner's waits. A wait is recorded in the status when it begins, and is a problem once
//! it is overdue.

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes};
use tim_crds::{
    Time,
    cluster::{StorageKeyPhase, WaitStatus},
};

use super::{Work, facts, rollout, storage_key};
use crate::{
    condition::whole_seconds,
    intent::Intent,
    observed::{NodePhase, Observed},
};

/// Limit for a step that normally takes seconds.
const SHORT: SignedDuration = SignedDuration::from_mins(2);
/// Limit for a step that includes starting or stopping a pod.
pub(super) const LONG: SignedDuration = SignedDuration::from_mins(10);

/// Something that has not happened yet.
#[derive(Debug, Clone)]
pub(super) struct Wait {
    /// Identifies the wait, so it must not change while the wait lasts.
    pub(super) reason: String,
    remedy: &'static str,
    limit: SignedDuration,
}

impl Wait {
    pub(super) fn short(reason: String, remedy: &'static str) -> Self {
        Self {
            reason,
            remedy,
            limit: SHORT,
        }
    }

    pub(super) fn long(reason: String, remedy: &'static str) -> Self {
        Self {
            reason,
            remedy,
            limit: LONG,
        }
    }

    pub(super) fn for_voter(node: &str) -> Self {
        let remedy = "restore the quorum, or run kubectl tim recover";
        Self::short(format!("{node} is still a control group voter"), remedy)
    }
}

/// Returns `status.waits`, and a report for each wait that is overdue.
pub(super) fn track(observed: &Observed, intent: &Intent, work: &Work) -> (Vec<WaitStatus>, Vec<Report>) {
    let mut statuses = Vec::new();
    let mut overdue = Vec::new();
    if intent.deleting || intent.paused {
        return (statuses, overdue);
    }
    let others = [
        drain(observed, work),
        unready_node(observed, intent, work),
        workload_deletion(observed),
        key_activation(observed),
    ];
    let planned = work.waits.iter().chain(&work.managed.waits).cloned();
    for wait in planned.chain(others.into_iter().flatten()) {
        let mut recorded = observed.cluster.status.iter().flat_map(|status| &status.waits);
        let deadline = match recorded.find(|recorded| recorded.reason == wait.reason) {
            Some(recorded) => recorded.deadline.0,
            None => whole_seconds(observed.now)
                .checked_add(wait.limit)
                .unwrap_or(Timestamp::MAX),
        };
        if observed.now >= deadline {
            let message = format!("{}; {}", wait.reason, wait.remedy);
            overdue.push(Report::new(&kubernetes::WAIT_EXCEEDED, message));
        }
        statuses.push(WaitStatus {
            reason: wait.reason,
            deadline: Time(deadline),
        });
    }
    (statuses, overdue)
}

/// Only `onTimeout: Wait` lets a drain outlast its timeout.
fn drain(observed: &Observed, work: &Work) -> Option<Wait> {
    let focus = work
        .focus
        .as_ref()
        .filter(|focus| !focus.empty && observed.now >= focus.deadline)?;
    Some(Wait {
        reason: format!("{} has not finished its drain", focus.node),
        remedy: "to stop it anyway, set spec.drain.onTimeout to Force",
        limit: SignedDuration::ZERO,
    })
}

/// A rolling update continues only while all other nodes are ready.
fn unready_node(observed: &Observed, intent: &Intent, work: &Work) -> Option<Wait> {
    let is_closed = work
        .rollout
        .hold
        .as_ref()
        .is_some_and(|hold| hold.reason == rollout::OUTSIDE_WINDOW);
    if work.focus.is_some() || work.deferred.is_some() || is_closed {
        return None;
    }
    let mut wanted = observed
        .nodes
        .iter()
        .filter(|node| facts::is_wanted(intent, node));
    wanted.clone().find(|node| node.revision != intent.revision)?;
    let node = wanted.find(|node| !facts::is_healthy(node) && node.phase != NodePhase::Terminating)?;
    Some(Wait::long(
        format!("the rolling update waits for {} to be ready", node.name),
        "see kubectl tim logs, then correct or revert the spec, or run kubectl tim replace",
    ))
}

fn workload_deletion(observed: &Observed) -> Option<Wait> {
    observed.workload.as_ref().filter(|workload| workload.deleting)?;
    Some(Wait::short(
        "the StatefulSet is still being deleted".to_owned(),
        "check its finalizers and the Kubernetes garbage collector",
    ))
}

/// Re-encryption has no deadline, because it takes as long as the data needs.
fn key_activation(observed: &Observed) -> Option<Wait> {
    let before = observed
        .cluster
        .status
        .as_ref()
        .and_then(|status| status.storage_key.clone());
    let status = storage_key::status(observed, before)?;
    (status.phase == StorageKeyPhase::Activating && !observed.nodes.is_empty()).then(|| {
        Wait::long(
            "the new storage key is not active yet".to_owned(),
            "see status.storageKey.message, and restore unreachable nodes and databases",
        )
    })
}
