//! The pace of a rolling update: its canary, the pause between nodes and the maintenance windows.

mod canary;
mod traffic;
pub(super) mod window;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes};
use tim_crds::{
    Time,
    cluster::{Canary, CanaryStatus, RolloutStatus},
    labels,
};

use super::facts;
use crate::{
    condition::{ConditionUpdate, whole_seconds},
    intent::Intent,
    observed::{Node, Observed, RESTART_SUFFIX},
};

/// Reason of the Progressing condition outside the maintenance windows.
pub(super) const OUTSIDE_WINDOW: &str = "OutsideMaintenanceWindow";

/// The pacing decision from `spec.rollout`.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) status: Option<RolloutStatus>,
    /// Why no drain for the update may begin yet.
    pub(super) hold: Option<Hold>,
    /// Why the update has stopped.
    pub(super) failure: Option<Report>,
    /// Set if the revision's canary had too little traffic, also after the update has ended.
    pub(super) untested: Option<Report>,
    /// Set while the canary has a problem that the other nodes do not have.
    degraded: Option<ConditionUpdate>,
}

impl Outcome {
    /// Returns the conditions that exist only while they are true.
    pub(super) fn conditions(&self) -> impl Iterator<Item = ConditionUpdate> {
        let untested = self.untested.as_ref().map(traffic::condition);
        self.degraded.clone().into_iter().chain(untested)
    }
}

/// A planned wait.
#[derive(Debug)]
pub(super) struct Hold {
    pub(super) reason: &'static str,
    pub(super) message: String,
}

pub(super) fn assess(observed: &Observed, intent: &Intent) -> Outcome {
    let spec = &observed.cluster.spec.rollout;
    let wanted = observed
        .nodes
        .iter()
        .filter(|node| facts::is_wanted(intent, node));
    let (updated, outdated): (Vec<&Node>, Vec<&Node>) =
        wanted.partition(|node| node.revision == intent.revision);
    let canary = spec.canary.as_ref().filter(|_| !is_promoted(observed, intent));
    let mut outcome = Outcome {
        untested: canary.and_then(|_| traffic::recorded(observed, &intent.revision)),
        ..Outcome::default()
    };
    if spec.is_empty() || outdated.is_empty() || intent.deleting {
        return outcome;
    }
    let mut status = progress(observed, intent, &updated);
    let is_rollback = is_rollback(observed, intent, &outdated);
    let canary = canary.filter(|_| !is_rollback);
    let before = status.canary.take();
    let had_passed = before.as_ref().is_some_and(|state| state.passed);
    status.canary = canary.and_then(|canary| {
        canary::follow(
            observed,
            canary,
            (updated.as_slice(), outdated.as_slice()),
            before,
        )
    });
    if let Some((canary, state)) = canary.zip(status.canary.as_ref()).filter(|_| !had_passed) {
        outcome = soak(observed, intent, (canary, state), &outdated);
    }
    let pause_end = status
        .ready_at
        .as_ref()
        .zip(spec.pause_seconds)
        .map(|(start, seconds)| after(start, seconds));
    let pause = pause_end.filter(|end| observed.now < *end).map(|end| Hold {
        reason: "PauseBetweenNodes",
        message: format!("the next node is updated at {end}"),
    });
    let opening = window::next_opening(&spec.maintenance_windows, observed.now).filter(|_| !is_rollback);
    let closed = opening.map(|opening| Hold {
        reason: OUTSIDE_WINDOW,
        message: format!("the update waits for the maintenance window at {opening}"),
    });
    if outcome.failure.is_none() && outcome.hold.is_none() {
        outcome.hold = closed.or(pause);
    }
    outcome.status = Some(status);
    outcome
}

/// Returns whether an administrator has accepted the revision without proof.
pub(super) fn is_promoted(observed: &Observed, intent: &Intent) -> bool {
    let annotations = observed.cluster.metadata.annotations.as_ref();
    annotations.and_then(|all| all.get(labels::ANNOTATION_PROMOTE)) == Some(&intent.revision)
}

/// Returns the effects of a canary that had not passed before this observation.
fn soak(
    observed: &Observed,
    intent: &Intent,
    (spec, state): (&Canary, &CanaryStatus),
    outdated: &[&Node],
) -> Outcome {
    let name = &state.node;
    if let Some(failure) = &state.failure {
        let message = format!(
            "canary {name} {failure}; revert the spec, or annotate {}={} to continue",
            labels::ANNOTATION_PROMOTE,
            intent.revision
        );
        return Outcome {
            failure: Some(Report::new(&kubernetes::CANARY_FAILED, message)),
            ..Outcome::default()
        };
    }
    let node = observed.nodes.iter().find(|node| node.name == *name);
    let untested = node.and_then(|node| traffic::shortage(observed, spec, state, node));
    let end = after(&state.started_at, spec.soak_seconds);
    let (reason, until) = match spec.min_messages.filter(|_| untested.is_some()) {
        Some(count) => ("CanaryAwaitsTraffic", format!("it has stored {count} messages")),
        None if observed.now < end => ("CanarySoaking", end.to_string()),
        None => (
            "CanarySoaking",
            "all nodes respond and it has no new problem".to_owned(),
        ),
    };
    Outcome {
        hold: (!state.passed).then(|| Hold {
            reason,
            message: format!("observing canary {name} until {until}"),
        }),
        untested,
        degraded: node.and_then(|node| canary::degraded(node, outdated)),
        ..Outcome::default()
    }
}

/// Counts the updated nodes, and notes when the latest of them became ready.
fn progress(observed: &Observed, intent: &Intent, updated: &[&Node]) -> RolloutStatus {
    let stored = observed
        .cluster
        .status
        .as_ref()
        .and_then(|status| status.rollout.clone());
    let before = stored
        .filter(|stored| stored.revision == intent.revision)
        .unwrap_or_default();
    let count = u32::try_from(updated.len()).unwrap_or(u32::MAX);
    let all_ready = count > 0 && updated.iter().all(|node| facts::is_healthy(node));
    let ready_at = before.ready_at.filter(|_| count <= before.updated_nodes);
    RolloutStatus {
        revision: intent.revision.clone(),
        updated_nodes: count,
        ready_at: ready_at.or_else(|| all_ready.then(|| Time(whole_seconds(observed.now)))),
        canary: before.canary,
    }
}

/// Returns whether the spec has returned to the last revision that all nodes ran.
fn is_rollback(observed: &Observed, intent: &Intent, outdated: &[&Node]) -> bool {
    let status = observed.cluster.status.as_ref();
    let is_restart =
        |node: &&Node| node.revision.strip_suffix(RESTART_SUFFIX) == Some(intent.revision.as_str());
    status.is_some_and(|status| status.current_revision.as_ref() == Some(&intent.revision))
        && !outdated.iter().all(is_restart)
}

fn after(start: &Time, seconds: u32) -> Timestamp {
    let end = start.0.checked_add(SignedDuration::from_secs(seconds.into()));
    end.unwrap_or(Timestamp::MAX)
}
