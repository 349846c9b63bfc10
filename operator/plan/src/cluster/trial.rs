//! A new revision runs on one pod until it has served. Meanwhile the workload has the last working template.

use tim_catalogue::kubernetes::POD_REFUSED;

use super::{disruption, facts, problems, rollout};
use crate::{
    action::{Action, DeleteReason},
    intent::Intent,
    observed::{Fallback, Node, NodePhase, Observed, RESTART_SUFFIX},
};

/// While Kubernetes refuses several pods, the two templates alternate at this interval: either may be the
/// refused one.
const TURN_SECONDS: i64 = 10;

/// Returns whether the spec's revision has served, and has replaced all others.
pub(crate) fn is_rolled_out(observed: &Observed) -> bool {
    let intent = Intent::of(observed);
    let wanted = || {
        observed
            .nodes
            .iter()
            .filter(|node| facts::is_wanted(&intent, node))
    };
    // The only other pod may be missing for a moment.
    let needed = if facts::missing_ordinals(observed, &intent).is_empty() {
        1
    } else {
        2
    };
    wanted().all(|node| node.revision == intent.revision)
        && wanted().filter(|node| facts::is_healthy(node)).count() >= needed
}

/// Why a pod that is created now must get the last working template.
#[derive(Debug, Clone, Copy)]
pub(crate) enum FallbackReason {
    /// A blocking problem, or a fault of the storage key.
    Blocked,
    /// Another input has a fault.
    FaultyInput,
    /// Kubernetes refuses several pods, and it is this template's turn.
    PodsRefused,
    RolloutFailed,
    /// The update has not begun, and waits for a repartition or a maintenance window.
    Waiting,
    /// A pod that has just returned would count as broken, and be replaced without regard for the others.
    OldPodStarting,
    /// No pod of the spec's revision is healthy yet.
    NewPodUnproven,
    /// None is healthy, and one has had its time to start.
    NewPodFailing,
    CanaryRunning,
    /// An input fails only on updated nodes.
    NewInputProblem,
}

impl FallbackReason {
    pub(crate) fn is_fault(self) -> bool {
        !matches!(
            self,
            Self::Waiting | Self::OldPodStarting | Self::NewPodUnproven | Self::CanaryRunning
        )
    }
}

/// Returns `None` if a pod that is created now gets the spec's template.
pub(crate) fn fallback_reason(observed: &Observed, fallback: &Fallback) -> Option<FallbackReason> {
    let working = fallback.revision.as_ref()?;
    let intent = Intent::of(observed);
    let problems = problems::find(observed, &intent);
    if problems.iter().any(|problem| problem.blocks)
        || fallback.faults.iter().any(|fault| fault.is_storage_key)
    {
        return Some(FallbackReason::Blocked);
    }
    if *working == intent.revision {
        return (!fallback.faults.is_empty()).then_some(FallbackReason::FaultyInput);
    }
    let is_refused = problems
        .iter()
        .any(|problem| problem.report.cause() == &POD_REFUSED);
    // The spec's template may be what ends the refusal.
    if !is_refused && fallback.faults.is_empty() && is_waiting(observed, &intent) {
        return Some(FallbackReason::Waiting);
    }
    if rollout::is_promoted(observed, &intent) || is_rolled_out(observed) {
        return None;
    }
    if is_refused && facts::uncreated(observed, &intent).len() > 1 {
        return (observed.now.as_second() / TURN_SECONDS % 2 == 0).then_some(FallbackReason::PodsRefused);
    }
    let any_works = observed
        .nodes
        .iter()
        .any(|node| !facts::is_failing(observed, node));
    if !fallback.faults.is_empty() && any_works {
        return Some(FallbackReason::FaultyInput);
    }
    trial_reason(observed, &intent, working)
}

/// Returns whether the workload has the spec's template at present.
fn is_offered(observed: &Observed, intent: &Intent) -> bool {
    observed.kubernetes.template_revision.as_ref() == Some(&intent.revision)
}

/// Returns whether the first pod of the spec's revision must wait. It does not if it replaces a node that is
/// out of service.
fn is_waiting(observed: &Observed, intent: &Intent) -> bool {
    let hold = rollout::assess(observed, intent).hold;
    let is_delayed = hold.is_some() || disruption::deferred(observed, intent).is_some();
    let wanted = || {
        observed
            .nodes
            .iter()
            .filter(|node| facts::is_wanted(intent, node))
    };
    if !is_delayed || wanted().any(|node| node.revision == intent.revision) {
        return false;
    }
    if facts::kept_ordinals(observed) < intent.replicas {
        return true;
    }
    let is_creating = !facts::uncreated(observed, intent).is_empty();
    if is_offered(observed, intent) {
        // A pod that is being replaced must not return unchanged.
        !is_creating && wanted().all(facts::is_healthy)
    } else {
        is_creating || !wanted().any(|node| facts::is_failing(observed, node))
    }
}

/// Returns why no further pod may get the spec's revision yet.
fn trial_reason(observed: &Observed, intent: &Intent, working: &str) -> Option<FallbackReason> {
    let pace = rollout::assess(observed, intent);
    if pace.failure.is_some() {
        return Some(FallbackReason::RolloutFailed);
    }
    let present = || {
        observed
            .nodes
            .iter()
            .filter(|node| facts::is_wanted(intent, node) && node.phase != NodePhase::Terminating)
    };
    let updated = || present().filter(|node| node.revision == intent.revision);
    let old = || present().filter(|node| node.revision.starts_with(working));
    let fails = |node: &Node| facts::is_failing(observed, node);
    if updated().next().is_none() {
        return old()
            .any(|node| !facts::is_healthy(node) && !facts::is_draining(node) && !fails(node))
            .then_some(FallbackReason::OldPodStarting);
    }
    if !updated().any(facts::is_healthy) {
        // If no node works, the new one may need its peers to become ready.
        let waits =
            updated().any(|node| node.start_failure.is_some()) || old().next().is_none() || !old().all(fails);
        return waits.then_some(if updated().any(fails) {
            FallbackReason::NewPodFailing
        } else {
            FallbackReason::NewPodUnproven
        });
    }
    if old().any(fails) {
        return None;
    }
    let has_passed = pace
        .status
        .and_then(|status| status.canary)
        .is_some_and(|canary| canary.passed);
    if observed.cluster.spec.rollout.canary.is_some() && !has_passed {
        return Some(FallbackReason::CanaryRunning);
    }
    // A node that starts or stops does not report its inputs reliably. Without any other, the last decision
    // stands.
    let witnesses: Vec<&Node> = old().filter(|node| facts::is_healthy(node)).collect();
    if witnesses.is_empty() && is_offered(observed, intent) {
        return None;
    }
    let loses_input = updated().any(|node| has_new_input_problem(node, &witnesses));
    loses_input.then_some(FallbackReason::NewInputProblem)
}

/// Returns whether a bucket, a webhook or the like fails on an updated node, and on no outdated one.
fn has_new_input_problem(node: &Node, outdated: &[&Node]) -> bool {
    let others = || outdated.iter().filter_map(|node| node.report.as_ref());
    node.report.iter().any(|report| {
        // Another version may not detect it, and links between clusters need all nodes.
        others().all(|other| other.version == report.version)
            && report.inputs.iter().any(|input| {
                !["data_center", "federation"]
                    .iter()
                    .any(|link| input.setting.starts_with(link))
                    && others()
                        .flat_map(|other| &other.inputs)
                        .all(|other| other.setting != input.setting)
            })
    })
}

/// Returns the fallback if the workload is to have its template.
pub(super) fn active(observed: &Observed) -> Option<&Fallback> {
    observed
        .kubernetes
        .fallback
        .as_ref()
        .filter(|fallback| fallback.active)
}

/// Plans the replacement of the broken pods that were created before the fallback took effect. One pod keeps
/// the new revision, so that its cause stays visible and the update continues if that cause goes away.
pub(super) fn recall(observed: &Observed, intent: &Intent, actions: &mut Vec<Action>) {
    let written = observed
        .workload
        .as_ref()
        .and_then(|workload| workload.hash.as_ref());
    let Some(fallback) = active(observed).filter(|_| written == Some(&observed.desired_workload)) else {
        return;
    };
    let wanted = || {
        observed
            .nodes
            .iter()
            .filter(|node| facts::is_wanted(intent, node))
    };
    let is_new = |node: &Node| {
        node.revision == intent.revision && fallback.revision.as_ref() != Some(&intent.revision)
    };
    let kept = wanted()
        .filter(|node| is_new(node) && node.phase != NodePhase::Terminating)
        .min_by_key(|node| (node.created, node.ordinal));
    for node in wanted().filter(|node| kept.is_none_or(|kept| kept.uid != node.uid)) {
        if node.revision.trim_end_matches(RESTART_SUFFIX) != fallback.pod_revision
            && facts::is_broken(observed, node)
            && (!is_new(node) || facts::is_failing(observed, node))
        {
            actions.push(Action::DeleteNode {
                node: node.name.clone(),
                uid: node.uid.clone(),
                reason: DeleteReason::Broken,
            });
        }
    }
}
