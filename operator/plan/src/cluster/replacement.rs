//! Replaces a node and its volume, on request or after the loss of its machine: the node is drained and
//! leaves the control group, its claim and pod are deleted, and the workload creates both again.

pub(super) mod lost;

use tim_catalogue::{Report, kubernetes};

use super::{Work, facts, volumes, waits::Wait};
use crate::{
    action::{Action, DeleteReason},
    intent::Intent,
    names,
    observed::{Node, NodePhase, Observed},
    replace_request::ReplaceRequest,
};

/// A request whose volume still exists.
#[derive(Debug, Clone)]
pub(super) struct Replacement {
    pub(super) request: ReplaceRequest,
    pub(super) stage: Stage,
}

/// The next step of a replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Blocked: the reason, and the remedy.
    Waiting(&'static str, &'static str),
    /// The node is running and must be drained.
    Drain,
    /// The node is out of service, and must leave the control group before its volume is deleted.
    Release,
    /// The node's machine is declared lost, so its volume is deleted without further checks.
    Abandon,
    /// The claim is being deleted, and only the pod holds it.
    DeletePod,
}

const SPEC_NOT_APPLIED: Stage = Stage::Waiting("the spec to be applied", "see the Reconciled condition");

/// Returns the replacement in progress. No volume is deleted while `blocked`, because its node might not
/// start again.
pub(super) fn assess(
    observed: &Observed,
    intent: &Intent,
    blocked: bool,
) -> Result<Option<Replacement>, Report> {
    let requested = requested(observed, intent, blocked);
    let Some(lost) = lost::due(observed, intent, blocked) else {
        return requested;
    };
    // A request goes first, unless the lost pod keeps it from ending.
    let can_end = |requested: &Replacement| {
        !matches!(requested.stage, Stage::Waiting(..))
            && (requested.request.force || requested.request.node != lost.request.node)
    };
    Ok(Some(requested.ok().flatten().filter(can_end).unwrap_or(lost)))
}

fn requested(observed: &Observed, intent: &Intent, blocked: bool) -> Result<Option<Replacement>, Report> {
    let refuse = |reason: String| Report::new(&kubernetes::REPLACEMENT_REFUSED, reason);
    let request = ReplaceRequest::of(&observed.cluster).transpose();
    let Some(request) = request.map_err(|malformed| refuse(malformed.to_string()))? else {
        return Ok(None);
    };
    let name = &request.node;
    let Some(volume) = observed
        .volumes
        .get(name)
        .filter(|volume| volume.uid == request.claim_uid)
    else {
        return Ok(None);
    };
    let node = observed.nodes.iter().find(|node| node.name == *name);
    let stage = if volume.deleting {
        Stage::DeletePod
    } else if names::ordinal(&intent.name, name).is_none_or(|ordinal| ordinal >= intent.replicas) {
        return Err(refuse(format!(
            "{name} is beyond spec.replicas; delete its volume claim with kubectl"
        )));
    } else if volumes::hold_data(observed) {
        return Err(refuse(format!(
            "the volume of {name} holds a SQLite database; move the data to PostgreSQL or MySQL first"
        )));
    } else if intent.replicas < 2 && !is_abandoned(observed, &request, node) {
        return Err(refuse(format!(
            "{name} has the only copy of the control group; scale to 2 first, or use --force if its machine is lost"
        )));
    } else {
        next_stage(observed, intent, blocked, &request, node)
    };
    Ok(Some(Replacement { request, stage }))
}

fn is_out_of_service(observed: &Observed, node: Option<&Node>) -> bool {
    node.is_none_or(|node| node.phase == NodePhase::Terminating || facts::is_broken(observed, node))
}

/// `force` has no effect on a node that responds.
fn is_abandoned(observed: &Observed, request: &ReplaceRequest, node: Option<&Node>) -> bool {
    request.force && is_out_of_service(observed, node) && node.is_none_or(|node| node.report.is_none())
}

/// Returns whether the workload would create a volume and a pod as the spec describes them.
fn can_recreate(observed: &Observed, blocked: bool) -> bool {
    let workload = observed.workload.as_ref();
    !blocked
        && workload
            .is_some_and(|workload| !workload.deleting && !volumes::template_is_outdated(observed, workload))
}

fn next_stage(
    observed: &Observed,
    intent: &Intent,
    blocked: bool,
    request: &ReplaceRequest,
    node: Option<&Node>,
) -> Stage {
    let mut others = observed.nodes.iter().filter(|other| other.name != request.node);
    let others_serve = others.all(facts::is_healthy)
        && observed.nodes.len() + usize::from(node.is_none())
            == usize::try_from(intent.replicas).unwrap_or(0);
    if !can_recreate(observed, blocked) {
        SPEC_NOT_APPLIED
    } else if is_abandoned(observed, request, node) {
        Stage::Abandon
    } else if node.is_some_and(|node| facts::is_being_drained(observed, node)) {
        Stage::Drain
    } else if !others_serve {
        Stage::Waiting(
            "the other nodes to be ready",
            "repair them, or use --force if its machine is lost",
        )
    } else if is_out_of_service(observed, node) {
        Stage::Release
    } else {
        Stage::Drain
    }
}

/// Plans the steps other than the drain.
pub(super) fn plan(observed: &Observed, work: &mut Work, actions: &mut Vec<Action>) {
    let Some(Replacement { request, stage }) = work.replacement.clone() else {
        return;
    };
    let name = &request.node;
    let node = observed.nodes.iter().find(|node| node.name == *name);
    let is_drained = work
        .focus
        .as_ref()
        .is_some_and(|focus| focus.node == *name && focus.empty);
    let delete_volume = Action::DeleteVolume {
        node: name.clone(),
        uid: request.claim_uid.clone(),
    };
    match stage {
        Stage::Waiting(what, remedy) => {
            work.waits.push(Wait::long(
                format!("the replacement of {name} waits for {what}"),
                remedy,
            ));
        }
        Stage::Drain if !is_drained => {}
        Stage::Drain | Stage::Release if facts::may_be_voter(observed, name) => {
            let via = observed
                .nodes
                .iter()
                .find(|other| other.name != *name && facts::is_healthy(other));
            actions.extend(via.map(|via| Action::RemoveVoter {
                voter: name.clone(),
                via: via.name.clone(),
            }));
            work.waits.push(Wait::for_voter(name));
        }
        Stage::Drain | Stage::Release | Stage::Abandon => actions.push(delete_volume),
        Stage::DeletePod => {
            let is_lost = is_abandoned(observed, &request, node);
            let pod = node.filter(|node| is_lost || node.phase != NodePhase::Terminating);
            actions.extend(pod.map(|node| Action::DeleteNode {
                node: name.clone(),
                uid: node.uid.clone(),
                reason: if is_lost {
                    DeleteReason::Lost
                } else {
                    DeleteReason::NewVolume
                },
            }));
            let claim = names::volume_claim(name);
            let remedy = "check its finalizers and the pods that use it";
            work.waits.push(Wait::long(
                format!("the claim {claim} is still being deleted"),
                remedy,
            ));
        }
    }
}
