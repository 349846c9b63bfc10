//! Applies and deletes a cluster's objects.

use crate::context::Context;
use crate::drift::covers;
use crate::failure::Failure;
use crate::kinds;
use crate::observe::{ObservedCluster, live_object, version};
use kube::api::{Api, DeleteParams, ObjectMeta, Patch, PatchParams, Preconditions};
use kube::{Resource, ResourceExt as _};
use serde::Serialize;
use serde_json::Value;
use tim_catalogue::{Report, kubernetes};
use tim_crds::{TimCluster, labels};
use tim_plan::SecretKind;
use tim_plan::action::ObjectId;
use tim_plan::names;
use tim_plan::ownership::Ownership;

/// Applies one desired object. An object that belongs to another owner is not modified.
pub(super) async fn apply(context: &Context, seen: &ObservedCluster, id: &ObjectId) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let namespace = cluster.namespace().unwrap_or_default();
    if seen
        .observed
        .present
        .get(id)
        .is_some_and(|present| !present.owned)
    {
        let observed = format!(
            "{} {namespace}/{} exists and is not controlled by TimCluster {}",
            id.kind,
            id.name,
            cluster.name_any()
        );
        return Err(Failure::NameTaken(Report::new(&kubernetes::NAME_TAKEN, observed)));
    }
    let (Some(wanted), Some(api)) = (
        seen.desired.get(id),
        kinds::api(&context.client, &namespace, &id.kind),
    ) else {
        return Ok(());
    };
    context.api_writes.add(1, &[]);
    let applied = api
        .patch(
            &id.name,
            &PatchParams::apply(labels::MANAGER).force(),
            &Patch::Apply(wanted),
        )
        .await
        .map_err(Failure::api(format!("write {id}")))?;
    remember(context, &applied, wanted);
    Ok(())
}

/// Records the version of an applied object, so that the API server's own mutations do not count as drift.
pub(super) fn remember(context: &Context, applied: &(impl Resource + Serialize), wanted: &Value) {
    if serde_json::to_value(applied).is_ok_and(|live| covers(&live, wanted)) {
        return;
    }
    let meta = applied.meta();
    let version = version(meta.generation, meta.resource_version.as_deref());
    context
        .applied_versions
        .lock()
        .insert(meta.uid.clone().unwrap_or_default(), version);
}

/// Deletes an owned object that is not desired.
pub(super) async fn remove(context: &Context, cluster: &TimCluster, id: &ObjectId) -> Result<(), Failure> {
    remove_if(context, cluster, id, |live| {
        Ownership::of(live, cluster).is_ours()
    })
    .await
}

/// Reads an object, and deletes it if it is ours.
pub(super) async fn remove_if(
    context: &Context,
    cluster: &TimCluster,
    id: &ObjectId,
    is_ours: impl Fn(&ObjectMeta) -> bool,
) -> Result<(), Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let Some(api) = kinds::api(&context.client, &namespace, &id.kind) else {
        return Ok(());
    };
    let live = live_object(context, &namespace, id).await?;
    // A user's object may have taken its place since it was observed.
    let Some(live) = live.filter(|live| is_ours(&live.metadata)) else {
        return Ok(());
    };
    context.api_writes.add(1, &[]);
    gone(
        api.delete(&id.name, &only(live.uid())).await,
        &format!("delete {id}"),
    )
}

/// Deletes one of the cluster's Secrets, if the operator created it.
pub(super) async fn delete_secret(
    context: &Context,
    seen: &ObservedCluster,
    kind: SecretKind,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let metadata = seen.snapshot.secrets.metadata(kind);
    if !metadata.is_some_and(|metadata| Ownership::of(metadata, cluster).is_ours()) {
        return Ok(());
    }
    let name = names::secret(&cluster.name_any(), kind);
    remove(context, cluster, &ObjectId::new("Secret", name)).await
}

/// Returns parameters that delete only the object with this UID.
pub(super) fn only(uid: Option<String>) -> DeleteParams {
    DeleteParams {
        preconditions: Some(Preconditions {
            uid,
            resource_version: None,
        }),
        ..DeleteParams::background()
    }
}

/// Treats a deletion as successful if the object is already gone or has been replaced.
pub(super) fn gone<T>(result: kube::Result<T>, operation: &str) -> Result<(), Failure> {
    match result {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
        Err(error) => Err(Failure::api(operation)(error)),
    }
}

/// Returns the API of a kind in the cluster's namespace.
pub(super) fn namespaced<K>(context: &Context, cluster: &TimCluster) -> Api<K>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
{
    Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default())
}
