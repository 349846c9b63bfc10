//! Executes a plan. Each action is one idempotent request.

mod backups;
mod companions;
mod databases;
mod metadata;
mod nodes;
mod objects;
mod repartitions;
mod workload;

use crate::context::Context;
use crate::failure::Failure;
use crate::observe::ObservedCluster;
use k8s_openapi::NamespaceResourceScope;
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::fmt::Debug;
use tim_control::Call;
use tim_crds::labels;
use tim_plan::Action;

/// Executes one action on the cluster observed as `seen`.
#[tim_macros::boxed]
pub(crate) async fn action(
    context: &Context,
    seen: &ObservedCluster,
    action: &Action,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    match action {
        Action::AddFinalizer => write_finalizer(context, cluster, true).await,
        Action::RemoveFinalizer => write_finalizer(context, cluster, false).await,
        Action::CreateSecret(kind) => seen.snapshot.secrets.create(context, cluster, *kind).await,
        Action::AppendStorageKeys { generation } => {
            let secrets = &seen.snapshot.secrets;
            secrets.append_storage_keys(context, cluster, *generation).await
        }
        Action::RecordHeldData => seen.snapshot.secrets.record_held_data(context, cluster).await,
        Action::RenewAuthority => seen.snapshot.secrets.renew_authority(context, cluster).await,
        Action::IssueCertificates { nodes, operator } => {
            seen.snapshot
                .secrets
                .issue(context, cluster, nodes, *operator)
                .await
        }
        Action::DeleteSecret(kind) => objects::delete_secret(context, seen, *kind).await,
        Action::ApplyObject(id) => objects::apply(context, seen, id).await,
        Action::RemoveObject(id) => objects::remove(context, cluster, id).await,
        Action::AdoptSecret(name) => metadata::adopt_secret(context, cluster, name).await,
        Action::ProtectFromPruning(id) => metadata::protect(context, seen, id).await,
        Action::SetCommonMetadata(id) => metadata::set_common(context, seen, id).await,
        Action::SetZone { node } => metadata::set_zone(context, seen, node).await,
        Action::ApplyWorkload {
            replicas,
            resource_version,
        } => workload::apply(context, seen, *replicas, resource_version.as_deref()).await,
        Action::OrphanWorkload { uid } => {
            workload::delete(context, cluster, uid, workload::Nodes::Keep).await
        }
        Action::DeleteWorkload { uid } => {
            workload::delete(context, cluster, uid, workload::Nodes::Delete).await
        }
        Action::GrowVolume { node, size } => workload::grow_volume(context, cluster, node, size).await,
        Action::DeleteVolume { node, uid } => workload::delete_volume(context, seen, node, uid).await,
        Action::Drain {
            node,
            uid,
            deadline,
            leave_control_group,
        } => {
            let call = Call::Drain {
                uid: uid.clone(),
                deadline: *deadline,
                leave_control_group: *leave_control_group,
            };
            nodes::request(context, seen, node, Some(uid), call).await
        }
        Action::Undrain { node, uid } => nodes::request(context, seen, node, Some(uid), Call::Undrain).await,
        Action::DeleteNode { node, uid, reason } => nodes::delete(context, seen, node, uid, *reason).await,
        Action::Database(action) => databases::action(context, seen, action).await,
        Action::Backup(action) => backups::action(context, cluster, action).await,
        Action::CreateRepartition(step) => repartitions::create(context, cluster, step).await,
        Action::CancelRepartition { name } => repartitions::cancel(context, cluster, name).await,
        Action::FinishRepartition { name } => repartitions::finish(context, cluster, name).await,
        Action::DeleteRepartition { name } => repartitions::delete(context, cluster, name).await,
        Action::AcknowledgeRewind { epoch, via } => {
            nodes::request(
                context,
                seen,
                via,
                None,
                Call::AcknowledgeRewind { epoch: *epoch },
            )
            .await
        }
        Action::RemoveVoter { voter, via } => {
            let call = Call::RemoveVoter { voter: voter.clone() };
            nodes::request(context, seen, via, None, call).await
        }
    }
}

/// Sets an annotation, unless the object has been deleted or replaced.
pub(crate) async fn annotate<K>(context: &Context, object: &K, key: &str, value: &str) -> Result<(), Failure>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let api = Api::<K>::namespaced(context.client.clone(), &object.namespace().unwrap_or_default());
    let patch = Patch::Merge(json!({"metadata": {"uid": object.uid(), "annotations": {key: value}}}));
    let name = object.name_any();
    context.api_writes.add(1, &[]);
    let patched = api.patch(&name, &PatchParams::default(), &patch).await;
    metadata::unless_deleted(patched, format!("annotate {} {name}", K::kind(&())))
}

/// Adds or removes the finalizer. The resource version ensures that other controllers' finalizers are not
/// lost.
pub(crate) async fn write_finalizer<K>(context: &Context, object: &K, wanted: bool) -> Result<(), Failure>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let mut finalizers = object.finalizers().to_vec();
    finalizers.retain(|name| name != labels::FINALIZER);
    if wanted {
        finalizers.push(labels::FINALIZER.to_owned());
    }
    let patch = json!({"metadata": {"finalizers": finalizers, "resourceVersion": object.resource_version()}});
    context.api_writes.add(1, &[]);
    let namespace = object.namespace().unwrap_or_default();
    let result = Api::<K>::namespaced(context.client.clone(), &namespace)
        .patch(&object.name_any(), &PatchParams::default(), &Patch::Merge(patch))
        .await;
    match result {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() && !wanted => Ok(()),
        Err(error) => {
            let operation = format!("write the finalizer of a {}", K::kind(&()));
            Err(Failure::api(operation)(error))
        }
    }
}
