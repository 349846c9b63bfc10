//! Writes to the TimRepartitions that the operator creates for a layout.

use super::metadata::unless_deleted;
use super::objects::namespaced;
use crate::context::Context;
use crate::failure::Failure;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use tim_crds::{TimCluster, TimRepartition, labels};

/// Creates a step. An existing object of that name is never overwritten, so an administrator's edits stay.
pub(super) async fn create(
    context: &Context,
    cluster: &TimCluster,
    step: &TimRepartition,
) -> Result<(), Failure> {
    let parameters = PostParams {
        field_manager: Some(labels::MANAGER.to_owned()),
        ..PostParams::default()
    };
    let mut step = step.clone();
    tim_plan::common_metadata::add_typed(&cluster.spec.common_metadata, &mut step.metadata);
    context.api_writes.add(1, &[]);
    let created = namespaced::<TimRepartition>(context, cluster)
        .create(&parameters, &step)
        .await;
    let operation = format!("create TimRepartition {}", step.name_any());
    created.map(drop).map_err(Failure::api(operation))
}

pub(super) async fn cancel(context: &Context, cluster: &TimCluster, name: &str) -> Result<(), Failure> {
    patch(context, cluster, name, "cancel", json!({"cancel": true})).await
}

pub(super) async fn finish(context: &Context, cluster: &TimCluster, name: &str) -> Result<(), Failure> {
    patch(
        context,
        cluster,
        name,
        "finish",
        json!({"rollback": {"windowSeconds": 0}}),
    )
    .await
}

async fn patch(
    context: &Context,
    cluster: &TimCluster,
    name: &str,
    verb: &str,
    spec: Value,
) -> Result<(), Failure> {
    let patch = Patch::Merge(json!({"spec": spec}));
    context.api_writes.add(1, &[]);
    let api = namespaced::<TimRepartition>(context, cluster);
    let patched = api.patch(name, &PatchParams::default(), &patch).await;
    unless_deleted(patched, format!("{verb} TimRepartition {name}"))
}

pub(super) async fn delete(context: &Context, cluster: &TimCluster, name: &str) -> Result<(), Failure> {
    context.api_writes.add(1, &[]);
    let api = namespaced::<TimRepartition>(context, cluster);
    let deleted = api.delete(name, &DeleteParams::default()).await;
    unless_deleted(deleted, format!("delete TimRepartition {name}"))
}
