//! Creates and updates the workload. Scale-out is immediate; scale-in removes one ordinal at a time.

use super::{Work, facts, trial, volumes, waits::Wait};
use crate::{
    action::Action,
    intent::Intent,
    names,
    observed::{Observed, Workload},
    steps,
};

/// Plans the workload's creation, template and scale-out, and returns whether it is written. The template
/// must be written before nodes are deleted, or they would be recreated from the old one.
pub(super) fn shape(
    observed: &Observed,
    intent: &Intent,
    blocked: bool,
    work: &Work,
    actions: &mut Vec<Action>,
) -> bool {
    let Some(workload) = &observed.workload else {
        if !blocked {
            // Nodes can exist without a workload if it was orphaned or deleted by hand.
            let replicas = facts::kept_ordinals(observed).max(intent.replicas);
            actions.push(Action::ApplyWorkload {
                replicas,
                resource_version: None,
            });
        }
        return true;
    };
    if workload.deleting || !workload.owned {
        return true;
    }
    let changed = workload.hash.as_deref() != Some(observed.desired_workload.as_str()) || workload.drifted;
    let fallback = trial::active(observed);
    let may_add = match fallback {
        Some(fallback) => !blocked || !fallback.has_sqlite,
        // The trial has chosen the spec's template over the last working one.
        None if observed
            .kubernetes
            .fallback
            .iter()
            .any(|fallback| fallback.revision.is_some()) =>
        {
            true
        }
        // Added nodes would run the new revision. The template is still written, so that a broken node can be
        // replaced.
        None => work.deferred.is_none() && work.rollout.failure.is_none(),
    };
    // SQLite permits the first node.
    let limit = if may_add { u32::MAX } else { 1 };
    let mut replicas = workload.replicas.max(intent.replicas.min(limit));
    if blocked {
        let is_written = fallback.is_some() && (changed || replicas != workload.replicas);
        if is_written {
            apply(workload, replicas, actions);
        }
        return is_written;
    }
    if volumes::template_is_outdated(observed, workload) {
        let orphan = Action::OrphanWorkload {
            uid: workload.uid.clone(),
        };
        let refused = steps::has_failed(observed, &orphan);
        // Delete it only once the API server has accepted the new template and the status has recorded the
        // image.
        let recorded = observed
            .cluster
            .status
            .as_ref()
            .and_then(|status| status.default_image.as_ref());
        if !changed && recorded == workload.default_image.as_ref() {
            actions.push(orphan);
            if !refused {
                return true;
            }
        }
        if !refused {
            // New nodes wait for the new claim template.
            replicas = workload.replicas;
        }
    }
    if changed || replicas != workload.replicas {
        apply(workload, replicas, actions);
        return true;
    }
    false
}

/// Plans the removal of the highest ordinal once its node is drained.
pub(super) fn scale_in(observed: &Observed, intent: &Intent, work: &mut Work, actions: &mut Vec<Action>) {
    let Some(workload) = observed
        .workload
        .as_ref()
        .filter(|workload| workload.owned && intent.replicas < workload.replicas)
    else {
        return;
    };
    if may_scale_in(observed, intent, workload, work) {
        apply(workload, workload.replicas - 1, actions);
    }
}

fn apply(workload: &Workload, replicas: u32, actions: &mut Vec<Action>) {
    actions.push(Action::ApplyWorkload {
        replicas,
        resource_version: Some(workload.resource_version.clone()),
    });
}

/// Returns whether the highest ordinal can be removed: its node is drained or gone, and is not a control
/// group voter.
fn may_scale_in(observed: &Observed, intent: &Intent, workload: &Workload, work: &mut Work) -> bool {
    let last = workload.replicas - 1;
    let name = names::node(&intent.name, last);
    let node = observed.nodes.iter().find(|node| node.ordinal == last);
    let empty = match (node, &work.focus) {
        (None, _) => true,
        (Some(node), Some(focus)) => focus.uid == node.uid && focus.empty,
        (Some(_), None) => false,
    };
    if facts::is_any_stopping(observed, intent) || !empty {
        return false;
    }
    // Scaling to zero stops the whole control group. The last node's volume keeps its state.
    if intent.replicas == 0 {
        return true;
    }
    let Some(report) = facts::best_group_report(observed) else {
        // No node reports the voters. Only a cluster that never had a partition map is known to have no
        // control group.
        let began = observed
            .cluster
            .status
            .as_ref()
            .is_some_and(|status| status.partitions.is_some());
        if began {
            let reason = format!("no node can report whether {name} is a control group voter");
            work.waits.push(Wait::long(
                reason,
                "repair a node that stays, or set replicas to 0 first",
            ));
        }
        return !began;
    };
    let counted_on = report.voters.contains(&name);
    if counted_on {
        work.waits.push(Wait::for_voter(&name));
    }
    !counted_on
}

/// Asks a remaining node to remove the voters that are gone or about to be scaled in.
pub(super) fn remove_lost_voters(
    observed: &Observed,
    intent: &Intent,
    work: &Work,
    actions: &mut Vec<Action>,
) {
    let stays = |ordinal: u32| ordinal < intent.replicas;
    let Some(via) = observed
        .nodes
        .iter()
        .find(|node| stays(node.ordinal) && facts::is_healthy(node))
    else {
        return;
    };
    let Some(report) = facts::best_group_report(observed) else {
        return;
    };
    let mut lost = facts::lost_voters(observed, intent);
    let kept = facts::kept_ordinals(observed);
    // Add the next ordinal to be removed, if its node is gone or cannot leave by itself.
    if let Some(last) = kept.checked_sub(1).filter(|last| !stays(*last)) {
        let name = names::node(&intent.name, last);
        let node = observed.nodes.iter().find(|node| node.ordinal == last);
        // A node that is drained, timed out or gone has had its chance to leave by itself.
        let out_of_time = work
            .focus
            .as_ref()
            .is_some_and(|focus| focus.node == name && focus.empty);
        let cannot_leave = node.is_none_or(|node| out_of_time || facts::is_broken(observed, node));
        if cannot_leave && report.voters.contains(&name) {
            lost.push(name);
        }
        // Without its vote, removing a healthy voter could cost the quorum.
        let absent = observed
            .nodes
            .iter()
            .filter(|node| facts::is_lost(observed, node));
        lost.extend(
            absent
                .map(|node| node.name.clone())
                .filter(|name| report.voters.contains(name)),
        );
    }
    actions.extend(lost.into_iter().map(|voter| Action::RemoveVoter {
        voter,
        via: via.name.clone(),
    }));
}
