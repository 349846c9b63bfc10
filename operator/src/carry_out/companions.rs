//! Writes and deletes the companions of a managed database.

use super::objects::{gone, only};
use crate::context::Context;
use crate::failure::Failure;
use crate::observe::ManagedDatabases;
use kube::ResourceExt as _;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams};
use serde_json::json;
use tim_crds::{TimCluster, labels};
use tim_plan::managed;

#[tim_macros::boxed]
pub(super) async fn update(
    context: &Context,
    cluster: &TimCluster,
    read: &ManagedDatabases,
    database: &str,
) -> Result<(), Failure> {
    let known = &read.companions;
    let (Some(changes), Some(owner)) = (known.changes.get(database), known.owners.get(database)) else {
        return Ok(());
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let api = |resource: &ApiResource| {
        Api::<DynamicObject>::namespaced_with(context.client.clone(), &namespace, resource)
    };
    // First, so that no companion exists without a record.
    if let Some(record) = &changes.record
        && let Some(resource) = managed::template_kind(cluster).and_then(|kind| read.resources.get(kind))
    {
        let name = managed::object_name(cluster, database);
        let metadata = json!({"uid": owner.uid, "annotations": {labels::ANNOTATION_COMPANIONS: record}});
        let patch = Patch::Merge(json!({"metadata": metadata}));
        context.api_writes.add(1, &[]);
        let patched = api(resource).patch(&name, &PatchParams::default(), &patch).await;
        patched.map_err(Failure::api(format!("change {name}")))?;
    }
    let parameters = PatchParams::apply(labels::MANAGER).validation_strict().force();
    for companion in &changes.apply {
        if let Some(resource) = known.resources.get(&companion.kind) {
            let patch = Patch::Apply(&companion.object);
            context.api_writes.add(1, &[]);
            let applied = api(resource).patch(&companion.name, &parameters, &patch).await;
            applied.map_err(Failure::api(format!(
                "write {} {}",
                companion.kind.kind, companion.name
            )))?;
        }
    }
    for (kind, name, uid) in &changes.delete {
        if let Some(resource) = known.resources.get(kind) {
            context.api_writes.add(1, &[]);
            let deleted = api(resource).delete(name, &only(Some(uid.clone()))).await;
            gone(deleted, &format!("delete {} {name}", kind.kind))?;
        }
    }
    Ok(())
}
