//! Patches to the metadata of objects that the operator does not apply as a whole.

use super::objects::namespaced;
use crate::context::Context;
use crate::failure::Failure;
use crate::kinds;
use crate::observe::ObservedCluster;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use kube::api::{Api, Patch, PatchParams};
use serde_json::{Value, json};
use tim_config::pod::NO_ZONE;
use tim_crds::{TimCluster, labels};
use tim_plan::action::ObjectId;
use tim_plan::{names, ownership};

/// Label of a Kubernetes node. Since 1.35, Kubernetes copies it to the node's pods.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Adds the cluster's controller reference to a Secret. The API server refuses a second controller.
pub(super) async fn adopt_secret(context: &Context, cluster: &TimCluster, name: &str) -> Result<(), Failure> {
    let adoption = json!({"metadata": {"ownerReferences": [ownership::controller_reference(cluster)]}});
    patch(context, cluster, &ObjectId::new("Secret", name), adoption).await
}

/// Protects a retained key or a volume claim from pruning, and a key also from the garbage collector.
pub(super) async fn protect(context: &Context, seen: &ObservedCluster, id: &ObjectId) -> Result<(), Failure> {
    let snapshot = &seen.snapshot;
    let cluster = &seen.observed.cluster;
    let changes = if id.kind == "Secret" {
        let mut keys = snapshot.secrets.retained();
        let key = keys.find(|metadata| metadata.name.as_ref() == Some(&id.name));
        key.and_then(|key| ownership::retention_patch(key, cluster))
    } else {
        let claim = names::node_of_claim(&id.name).and_then(|node| snapshot.claims.get(node));
        claim.map(|claim| ownership::prune_protection_patch(&claim.metadata))
    };
    match changes {
        Some(changes) => patch(context, cluster, id, changes).await,
        None => Ok(()),
    }
}

/// Brings `spec.commonMetadata` up to date on a pod, a volume claim or a generated key.
pub(super) async fn set_common(
    context: &Context,
    seen: &ObservedCluster,
    id: &ObjectId,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    match seen.snapshot.metadata_patches(cluster).remove(id) {
        Some(changes) => patch(context, cluster, id, changes).await,
        None => Ok(()),
    }
}

/// Annotates a pod with its zone, which the kubelet passes to the node through a volume.
pub(super) async fn set_zone(context: &Context, seen: &ObservedCluster, node: &str) -> Result<(), Failure> {
    let Some(pod) = seen.snapshot.pods.get(node) else {
        return Ok(());
    };
    let zone = zone(context, pod).await?.filter(|zone| !zone.is_empty());
    let annotations = json!({labels::ANNOTATION_ZONE: zone.as_deref().unwrap_or(NO_ZONE)});
    // The resource version would conflict with the kubelet's status updates. The UID is immutable, so it
    // guards as well.
    let patch = Patch::Merge(json!({"metadata": {"uid": pod.uid(), "annotations": annotations}}));
    context.api_writes.add(1, &[]);
    let pods = namespaced::<Pod>(context, &seen.observed.cluster);
    let patched = pods.patch_metadata(node, &PatchParams::default(), &patch).await;
    unless_deleted(patched, format!("set the zone of pod {node}"))
}

async fn zone(context: &Context, pod: &Pod) -> Result<Option<String>, Failure> {
    if let Some(zone) = pod.labels().get(ZONE_LABEL) {
        return Ok(Some(zone.clone()));
    }
    let Some(name) = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) else {
        return Ok(None);
    };
    let nodes = Api::<Node>::all(context.client.clone());
    match nodes.get_metadata_opt(name).await {
        Ok(node) => Ok(node.and_then(|node| node.labels().get(ZONE_LABEL).cloned())),
        // An operator that is confined to namespaces cannot read Kubernetes nodes.
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(None),
        Err(error) => Err(Failure::api(format!("read the zone of Node {name}"))(error)),
    }
}

async fn patch(context: &Context, cluster: &TimCluster, id: &ObjectId, patch: Value) -> Result<(), Failure> {
    let Some(api) = kinds::api(
        &context.client,
        &cluster.namespace().unwrap_or_default(),
        &id.kind,
    ) else {
        return Ok(());
    };
    context.api_writes.add(1, &[]);
    let patch = Patch::Strategic(patch);
    let patched = api.patch(&id.name, &PatchParams::default(), &patch).await;
    unless_deleted(patched, format!("write the metadata of {id}"))
}

pub(super) fn unless_deleted<T>(result: kube::Result<T>, operation: String) -> Result<(), Failure> {
    match result {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        Err(error) => Err(Failure::api(operation)(error)),
    }
}
