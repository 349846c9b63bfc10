//! Voluntary disruptions, one node at a time: scale-in, and replacement by another revision.
//!
//! A node is drained first, and drains only while the request is repeated. Reverting the spec therefore needs
//! no cleanup: the requests stop, and a wanted node is undrained. Broken nodes are not drained, so a broken
//! revision never blocks a corrected one.

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, repartition::ROLLOUT_DEFERRED};
use tim_crds::cluster::DrainTimeout;

use super::{Work, facts, replacement::Stage, returns};
use crate::{
    action::{Action, DeleteReason},
    condition::whole_seconds,
    intent::Intent,
    observed::{Node, NodePhase, Observed, ReportedState},
};

/// The node that is currently being disrupted.
#[derive(Debug, Clone, PartialEq)]
pub struct DisruptedNode {
    pub node: String,
    /// UID of the node instance.
    pub uid: String,
    /// Start of the drain.
    pub started: Timestamp,
    /// End of the drain, if `onTimeout` is Force.
    pub deadline: Timestamp,
    /// Number of sessions at the start of the drain.
    pub initial_sessions: u64,
    /// Whether its ordinal is removed too (scale-in).
    pub leaves_for_good: bool,
    /// Whether the node can be deleted now.
    pub empty: bool,
}

/// Plans drains, undrains and replacements. The workload step scales in once the [`DisruptedNode`] is empty.
pub(super) fn plan(
    observed: &Observed,
    intent: &Intent,
    blocked: bool,
    work: &mut Work,
    actions: &mut Vec<Action>,
) {
    let blocked = blocked || work.rollout.failure.is_some();
    delete_broken(observed, intent, blocked, actions);
    let chosen = choose(observed, intent, blocked || work.deferred.is_some(), work);
    let others = observed
        .nodes
        .iter()
        .filter(|node| facts::is_draining(node) && chosen.is_none_or(|chosen| chosen.uid != node.uid));
    let mut alone = true;
    for node in others {
        if !is_replaced(work, node, Stage::DeletePod) {
            actions.push(Action::Undrain {
                node: node.name.clone(),
                uid: node.uid.clone(),
            });
        }
        alone = false;
    }
    let Some(node) = chosen.filter(|node| alone || facts::is_draining(node)) else {
        return;
    };
    let focus = focus(observed, intent, node);
    let loses_volume = is_replaced(work, node, Stage::Drain);
    let leaves = focus.leaves_for_good || loses_volume;
    // Keep requesting the drain while the node waits for its ordinal or volume to be removed, or it would
    // serve again.
    if !focus.empty || leaves && facts::is_draining(node) {
        let forced = observed.cluster.spec.drain.on_timeout == DrainTimeout::Force;
        actions.push(Action::Drain {
            node: node.name.clone(),
            uid: node.uid.clone(),
            deadline: forced.then_some(focus.deadline),
            // The last node keeps the control group's state for the next scale-out.
            leave_control_group: focus.leaves_for_good && node.ordinal > 0 || loses_volume,
        });
    } else if !leaves {
        let reason = if facts::is_drained(node) {
            DeleteReason::Replaced
        } else {
            DeleteReason::DrainTimeout
        };
        actions.push(Action::DeleteNode {
            node: node.name.clone(),
            uid: node.uid.clone(),
            reason,
        });
    }
    work.focus = Some(focus);
}

fn is_replaced(work: &Work, node: &Node, stage: Stage) -> bool {
    let replacement = work.replacement.as_ref();
    replacement.is_some_and(|replacement| replacement.request.node == node.name && replacement.stage == stage)
}

/// Reports that healthy outdated nodes must keep running because a repartition is cutting over.
pub(super) fn deferred(observed: &Observed, intent: &Intent) -> Option<Report> {
    let mut repartitions = observed.repartitions.iter();
    let running = repartitions.find(|repartition| repartition.defers_rollout)?;
    let outdated = observed.nodes.iter().any(|node| {
        facts::is_wanted(intent, node)
            && node.revision != intent.revision
            && !facts::is_broken(observed, node)
    });
    let detail = format!(
        "the rolling update is waiting for the cutover of repartition {}",
        running.name
    );
    outdated.then(|| Report::new(&ROLLOUT_DEFERRED, detail))
}

/// Deletes broken nodes of an outdated revision without draining them.
fn delete_broken(observed: &Observed, intent: &Intent, blocked: bool, actions: &mut Vec<Action>) {
    if blocked {
        return;
    }
    for node in &observed.nodes {
        let stale = facts::is_wanted(intent, node) && node.revision != intent.revision;
        if stale && facts::is_broken(observed, node) && !returns::backs_off(observed, node) {
            let uid = node.uid.clone();
            let node = node.name.clone();
            actions.push(Action::DeleteNode {
                node,
                uid,
                reason: DeleteReason::Broken,
            });
        }
    }
}

/// Returns the node to disrupt: the one already being drained, or else the next.
fn choose<'a>(observed: &'a Observed, intent: &Intent, blocked: bool, work: &Work) -> Option<&'a Node> {
    let has_reason = |node: &Node| {
        !facts::is_wanted(intent, node) && is_last(observed, node)
            || facts::is_wanted(intent, node)
                && !blocked
                && node.revision != intent.revision
                && !is_replaced(work, node, Stage::DeletePod)
            || is_replaced(work, node, Stage::Drain)
    };
    let begun = observed
        .nodes
        .iter()
        .filter(|node| facts::is_being_drained(observed, node) && has_reason(node));
    if let Some(node) = begun.min_by_key(|node| (started(observed, node), node.ordinal)) {
        return Some(node);
    }
    if facts::is_any_stopping(observed, intent) {
        return None;
    }
    let victim = observed
        .nodes
        .iter()
        .find(|node| !facts::is_wanted(intent, node) && is_last(observed, node));
    let replaced = observed
        .nodes
        .iter()
        .find(|node| is_replaced(work, node, Stage::Drain));
    if let Some(node) = victim.or(replaced) {
        return Some(node);
    }
    if blocked {
        return None;
    }
    let stale = observed
        .nodes
        .iter()
        .filter(|node| node.revision != intent.revision && !facts::is_broken(observed, node));
    stale
        .filter(|node| may_go(observed, intent, node) && !returns::backs_off(observed, node))
        .filter(|node| work.rollout.hold.is_none() || is_unused(node))
        .max_by_key(|node| {
            let leads = node.report.as_ref().is_some_and(|report| report.leader);
            // Unhealthy nodes go first, the control group's leader last.
            (!facts::is_healthy(node), !leads, node.ordinal)
        })
}

/// Returns whether the node has the highest ordinal, the only one that scale-in can remove.
fn is_last(observed: &Observed, node: &Node) -> bool {
    node.ordinal + 1 == facts::kept_ordinals(observed)
}

/// Returns whether the node is out of service and no client depends on it.
fn is_unused(node: &Node) -> bool {
    let report = node.report.as_ref();
    !facts::is_healthy(node)
        && report.is_some_and(|report| report.state != ReportedState::Serving || report.sessions == 0)
}

/// Returns whether the node may be disrupted. A healthy node requires all other nodes to be healthy. An
/// unready node does not, or a degraded cluster could not be repaired. But while it has sessions it may only
/// have missed its probes, so it waits for the nodes that were replaced before it.
fn may_go(observed: &Observed, intent: &Intent, node: &Node) -> bool {
    if node.report.is_none() || node.phase != NodePhase::Running {
        return false;
    }
    if is_unused(node) {
        return true;
    }
    let serves = facts::is_healthy(node);
    facts::missing_ordinals(observed, intent).is_empty()
        && observed
            .nodes
            .iter()
            .filter(|other| other.uid != node.uid && facts::is_wanted(intent, other))
            .filter(|other| serves || other.revision == intent.revision)
            .all(facts::is_healthy)
}

fn started(observed: &Observed, node: &Node) -> Timestamp {
    facts::recorded_drain(observed, node).map_or(whole_seconds(observed.now), |drain| drain.started_at.0)
}

fn focus(observed: &Observed, intent: &Intent, node: &Node) -> DisruptedNode {
    let drain = &observed.cluster.spec.drain;
    let started = started(observed, node);
    let deadline = started
        .checked_add(SignedDuration::from_secs(drain.timeout_seconds))
        .unwrap_or(started);
    let sessions = node.report.as_ref().map_or(0, |report| report.sessions);
    let noted_sessions =
        facts::recorded_drain(observed, node).and_then(|drain| u64::try_from(drain.initial_connections).ok());
    let overdue = observed.now >= deadline && drain.on_timeout == DrainTimeout::Force;
    DisruptedNode {
        node: node.name.clone(),
        uid: node.uid.clone(),
        started,
        deadline,
        initial_sessions: noted_sessions.unwrap_or(sessions),
        leaves_for_good: !facts::is_wanted(intent, node),
        empty: facts::is_drained(node) || overdue || facts::is_broken(observed, node),
    }
}
