//! Actions on individual nodes: drain, undrain, delete, and removal from the control group.

use super::objects::{gone, namespaced, only};
use crate::context::Context;
use crate::failure::Failure;
use crate::node_links::{NodeAddress, OperatorTrust};
use crate::observe::ObservedCluster;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::events::EventType;
use tim_plan::action::DeleteReason;
use tim_proto::control::v1::{AcknowledgeRewindRequest, DrainRequest, RemoveVoterRequest, UndrainRequest};

pub(super) async fn acknowledge_rewind(
    context: &Context,
    seen: &ObservedCluster,
    epoch: u64,
    via: &str,
) -> Result<(), Failure> {
    let (trust, address) = reach(seen, via, None)?;
    let request = AcknowledgeRewindRequest { epoch };
    let call = context.links.call(
        &trust,
        address,
        "acknowledge a rewind through",
        |mut control| async move { control.acknowledge_rewind(request).await },
    );
    call.await?.cause.map_or(Ok(()), |cause| {
        Err(Failure::Node {
            operation: "acknowledge the rewind".to_owned(),
            reason: cause.detail,
        })
    })
}

/// Starts or continues a drain. Its ID is the pod's UID.
pub(super) async fn drain(
    context: &Context,
    seen: &ObservedCluster,
    node: &str,
    uid: &str,
    deadline: Option<Timestamp>,
    leave_control_group: bool,
) -> Result<(), Failure> {
    let (trust, address) = reach(seen, node, Some(uid))?;
    let request = DrainRequest {
        drain_id: uid.to_owned(),
        deadline_ms: deadline.map_or(0, Timestamp::as_millisecond),
        leave_control_group,
    };
    context
        .links
        .call(&trust, address, "drain", |mut control| async move {
            control.drain(request).await
        })
        .await?;
    Ok(())
}

/// Cancels a drain, so that the node serves again.
pub(super) async fn undrain(
    context: &Context,
    seen: &ObservedCluster,
    node: &str,
    uid: &str,
) -> Result<(), Failure> {
    let (trust, address) = reach(seen, node, Some(uid))?;
    let request = UndrainRequest {
        drain_id: String::new(),
    };
    context
        .links
        .call(&trust, address, "undrain", |mut control| async move {
            control.undrain(request).await
        })
        .await?;
    Ok(())
}

/// Asks a serving node to remove a lost voter from the control group.
pub(super) async fn remove_voter(
    context: &Context,
    seen: &ObservedCluster,
    voter: &str,
    via: &str,
) -> Result<(), Failure> {
    let (trust, address) = reach(seen, via, None)?;
    let request = RemoveVoterRequest {
        node: voter.to_owned(),
    };
    let call = |mut control: tim_proto::control::v1::node_control_client::NodeControlClient<_>| async move {
        control.remove_voter(request).await
    };
    let reply = context
        .links
        .call(&trust, address, "remove a voter through", call)
        .await?;
    match reply.cause {
        Some(cause) if !reply.removed => Err(Failure::Node {
            operation: format!("remove {voter} from the control group"),
            reason: cause.detail,
        }),
        _ => Ok(()),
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
            format!("force-deleting {node}, whose machine was declared lost"),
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
