//! Actions on individual nodes: requests to their control API, and the deletion of their pods.

use super::objects::{gone, namespaced, only};
use crate::context::Context;
use crate::failure::Failure;
use crate::node_links::{NodeAddress, OperatorTrust};
use crate::observe::ObservedCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::events::EventType;
use tim_control::Call;
use tim_plan::action::DeleteReason;

/// Sends a request whose refusal fails the action. With `uid`, only that pod of the node receives it.
pub(super) async fn request(
    context: &Context,
    seen: &ObservedCluster,
    node: &str,
    uid: Option<&str>,
    call: Call,
) -> Result<(), Failure> {
    let (trust, address) = reach(seen, node, uid)?;
    let operation = format!("{} {node}", call.operation());
    match context.links.send(&trust, address, call).await?.refusal_text() {
        Some(reason) => Err(Failure::Node { operation, reason }),
        None => Ok(()),
    }
}

/// Deletes the pod with this UID. The StatefulSet recreates it if its ordinal is still wanted.
pub(super) async fn delete(
    context: &Context,
    seen: &ObservedCluster,
    node: &str,
    uid: &str,
    reason: DeleteReason,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let (word, note) = match reason {
        DeleteReason::Replaced => ("NodeReplaced", format!("recreating {node} after its drain")),
        DeleteReason::Broken => ("NodeBroken", format!("recreating {node} because it is unhealthy")),
        DeleteReason::DrainTimeout => ("DrainTimeout", format!("{node} exceeded its drain timeout")),
        DeleteReason::NewVolume => ("VolumeReplaced", format!("recreating {node} with a new volume")),
        DeleteReason::Lost => (
            "NodeLost",
            format!("force-deleting {node}, whose machine is lost, to recreate it with a new volume"),
        ),
    };
    context
        .events
        .say(
            &crate::events::reference(cluster),
            EventType::Normal,
            word,
            "Delete",
            &note,
        )
        .await;
    context.links.forget(uid);
    context.api_writes.add(1, &[]);
    let mut parameters = only(Some(uid.to_owned()));
    parameters.grace_period_seconds = (reason == DeleteReason::Lost).then_some(0);
    let deleted = namespaced::<Pod>(context, cluster)
        .delete(node, &parameters)
        .await;
    gone(deleted, &format!("delete pod {node}"))
}

fn reach<'seen>(
    seen: &'seen ObservedCluster,
    node: &str,
    uid: Option<&str>,
) -> Result<(OperatorTrust, &'seen NodeAddress), Failure> {
    let failure = |reason: &str| Failure::Node {
        operation: format!("reach {node}"),
        reason: reason.to_owned(),
    };
    let trust = seen
        .snapshot
        .secrets
        .operator_trust()
        .ok_or_else(|| failure("the operator has no certificate yet"))?;
    let address = seen
        .addresses
        .get(node)
        .ok_or_else(|| failure("the pod has no address"))?;
    if uid.is_some_and(|uid| uid != address.uid) {
        return Err(failure("the pod has been replaced"));
    }
    Ok((trust, address))
}
