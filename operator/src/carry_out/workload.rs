//! The StatefulSet and the volumes of its nodes.

use super::objects::{gone, namespaced, remember};
use crate::context::Context;
use crate::failure::Failure;
use crate::observe::ObservedCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions, PropagationPolicy};
use kube::runtime::events::EventType;
use serde_json::{Value, json};
use tim_catalogue::{Report, kubernetes};
use tim_crds::{TimCluster, labels};
use tim_plan::names;

/// What happens to the pods when the workload is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Nodes {
    /// They keep running, and a new workload adopts them.
    Keep,
    /// They are deleted with it.
    Delete,
}

/// Applies the StatefulSet with that many replicas, provided that it is unchanged since it was observed.
pub(super) async fn apply(
    context: &Context,
    seen: &ObservedCluster,
    replicas: u32,
    resource_version: Option<&str>,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let name = names::workload(&cluster.name_any());
    if seen
        .observed
        .workload
        .as_ref()
        .is_some_and(|workload| !workload.owned)
    {
        let observed = format!(
            "StatefulSet {name} exists and is not controlled by TimCluster {}",
            cluster.name_any()
        );
        return Err(Failure::NameTaken(Report::new(&kubernetes::NAME_TAKEN, observed)));
    }
    let api = namespaced::<StatefulSet>(context, cluster);
    context.api_writes.add(1, &[]);
    if seen
        .observed
        .workload
        .iter()
        .any(|workload| replicas < workload.replicas)
    {
        // Scale-in continues while the desired template is invalid or refused, so it must not write the
        // template.
        return scale(context, seen, replicas, resource_version).await;
    }
    let desired = seen.desired.workload(replicas);
    let mut wanted = desired.clone();
    if let Some(version) = resource_version {
        wanted["metadata"]["resourceVersion"] = Value::from(version);
    }
    // Applied from the first write on, so that a field that is dropped later is pruned.
    let parameters = PatchParams::apply(labels::MANAGER).force();
    let written = api.patch(&name, &parameters, &Patch::Apply(&wanted)).await;
    let is_refused =
        matches!(&written, Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422));
    if is_refused
        && seen
            .observed
            .workload
            .iter()
            .any(|workload| replicas > workload.replicas)
    {
        // The added pods get the template that the StatefulSet has.
        context.api_writes.add(1, &[]);
        scale(context, seen, replicas, resource_version).await?;
    }
    let written = written.map_err(Failure::api(format!("write StatefulSet {name}")))?;
    remember(context, &written, &desired);
    announce_scaling(context, seen, replicas).await;
    Ok(())
}

/// Changes only the number of replicas.
async fn scale(
    context: &Context,
    seen: &ObservedCluster,
    replicas: u32,
    resource_version: Option<&str>,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let name = names::workload(&cluster.name_any());
    let patch = json!({"metadata": {"resourceVersion": resource_version}, "spec": {"replicas": replicas}});
    namespaced::<StatefulSet>(context, cluster)
        .patch(&name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map_err(Failure::api(format!("scale StatefulSet {name}")))?;
    announce_scaling(context, seen, replicas).await;
    Ok(())
}

async fn announce_scaling(context: &Context, seen: &ObservedCluster, replicas: u32) {
    let before = seen.observed.workload.as_ref().map(|workload| workload.replicas);
    let Some(before) = before.filter(|before| *before != replicas) else {
        return;
    };
    let reason = if before < replicas {
        "ScalingOut"
    } else {
        "ScalingIn"
    };
    let object = crate::events::reference(&seen.observed.cluster);
    let note = format!("scaling from {before} to {replicas} nodes");
    context
        .events
        .say(&object, EventType::Normal, reason, "Scale", &note)
        .await;
}

/// Deletes the StatefulSet of that uid.
pub(super) async fn delete(
    context: &Context,
    cluster: &TimCluster,
    uid: &str,
    nodes: Nodes,
) -> Result<(), Failure> {
    let name = names::workload(&cluster.name_any());
    let parameters = DeleteParams {
        preconditions: Some(Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        }),
        propagation_policy: Some(match nodes {
            Nodes::Keep => PropagationPolicy::Orphan,
            Nodes::Delete => PropagationPolicy::Background,
        }),
        ..DeleteParams::default()
    };
    context.api_writes.add(1, &[]);
    let deleted = namespaced::<StatefulSet>(context, cluster)
        .delete(&name, &parameters)
        .await;
    gone(deleted, &format!("delete StatefulSet {name}"))
}

/// Requests a larger volume. The StorageClass must allow expansion.
pub(super) async fn grow_volume(
    context: &Context,
    cluster: &TimCluster,
    node: &str,
    size: &str,
) -> Result<(), Failure> {
    let claim = names::volume_claim(node);
    let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
    context.api_writes.add(1, &[]);
    namespaced::<PersistentVolumeClaim>(context, cluster)
        .patch(&claim, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map_err(Failure::api(format!("expand {claim}")))?;
    Ok(())
}

/// Deletes the volume claim of that uid, unless it has changed since it was observed: it may have got a
/// volume.
pub(super) async fn delete_volume(
    context: &Context,
    seen: &ObservedCluster,
    node: &str,
    uid: &str,
) -> Result<(), Failure> {
    let version = seen
        .snapshot
        .claims
        .get(node)
        .and_then(|claim| claim.resource_version());
    let claim = names::volume_claim(node);
    delete_claim(
        context,
        &seen.observed.cluster,
        &claim,
        Some(uid.to_owned()),
        version,
    )
    .await
}

/// Deletes a volume claim if it still has this UID and version.
pub(super) async fn delete_claim(
    context: &Context,
    cluster: &TimCluster,
    claim: &str,
    uid: Option<String>,
    resource_version: Option<String>,
) -> Result<(), Failure> {
    context.api_writes.add(1, &[]);
    let unchanged = DeleteParams::background().preconditions(Preconditions {
        uid,
        resource_version,
    });
    let deleted = namespaced::<PersistentVolumeClaim>(context, cluster)
        .delete(claim, &unchanged)
        .await;
    gone(deleted, &format!("delete {claim}"))
}
