//! The workload itself: made, changed, scaled out at once and in by one ordinal at a time.

use super::{Work, facts, volumes, waits::Wait};
use crate::{
    action::Action,
    intent::Intent,
    names,
    observed::{Observed, Workload},
    steps,
};

/// Plans the workload's shape: that it is there, its template, more ordinals. New templates come before the nodes that
/// are made anew, or they would be made of the old one. Says whether it is written.
pub(super) fn shape(
    observed: &Observed,
    intent: &Intent,
    blocked: bool,
    work: &Work,
    actions: &mut Vec<Action>,
) -> bool {
    let Some(workload) = &observed.workload else {
        if !blocked {
            // Nodes may be there without it: it was orphaned, or deleted by hand.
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
    if blocked {
        return false;
    }
    let changed = workload.hash.as_deref() != Some(observed.desired_workload.as_str()) || workload.drifted;
    // Added nodes would run the new revision. The template is still written, so that a broken node can be replaced.
    let mut replicas = if work.deferred.is_some() || work.rollout.failure.is_some() {
        workload.replicas
    } else {
        workload.replicas.max(intent.replicas)
    };
    if volumes::template_is_outdated(observed, workload) {
        let orphan = Action::OrphanWorkload {
            uid: workload.uid.clone(),
        };
        let refused = steps::has_failed(observed, &orphan);
        // Delete it only once the API server has accepted the new template and the status has recorded the image.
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

/// Plans the step down to one ordinal less, when its node is empty.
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

/// The highest ordinal may go when its node is empty or gone, and the control group does not count on it any more.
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
    // With the last node the group is laid to rest as a whole; its volume keeps the state.
    if intent.replicas == 0 {
        return true;
    }
    let Some(report) = facts::best_group_report(observed) else {
        // Nobody can tell. Only a cluster that never got as far as a map has no group to be counted on.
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

/// Voters that are gone, or about to go with their ordinal, are taken out of the control group by a node that stays.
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
    // The next to go: its node is gone or cannot leave by itself.
    if let Some(last) = kept.checked_sub(1).filter(|last| !stays(*last)) {
        let name = names::node(&intent.name, last);
        let node = observed.nodes.iter().find(|node| node.ordinal == last);
        // Empty, or out of time, or gone: it has had its chance to leave by itself.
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
