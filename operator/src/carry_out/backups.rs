//! Writes to the TimBackups of a cluster's schedule.

use super::metadata::unless_deleted;
use super::objects::namespaced;
use crate::context::Context;
use crate::failure::Failure;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::json;
use tim_crds::{TimBackup, TimCluster, labels};
use tim_plan::backup::schedule::Action;

#[tim_macros::boxed]
pub(super) async fn action(context: &Context, cluster: &TimCluster, action: &Action) -> Result<(), Failure> {
    let api = namespaced::<TimBackup>(context, cluster);
    context.api_writes.add(1, &[]);
    match action {
        Action::Create(backup) => {
            let mut backup = TimBackup::clone(backup);
            tim_plan::common_metadata::add_typed(&cluster.spec.common_metadata, &mut backup.metadata);
            let parameters = PostParams {
                field_manager: Some(labels::MANAGER.to_owned()),
                ..PostParams::default()
            };
            let created = api.create(&parameters, &backup).await.map(drop);
            created.map_err(Failure::api(format!("create TimBackup {}", backup.name_any())))
        }
        Action::Verify { name, uid, request } => {
            let annotations = json!({labels::ANNOTATION_VERIFY: request});
            let patch = Patch::Merge(json!({"metadata": {"uid": uid, "annotations": annotations}}));
            let patched = api.patch(name, &PatchParams::default(), &patch).await;
            unless_deleted(patched, format!("request a verification of TimBackup {name}"))
        }
        Action::Expire { name, uid } => {
            let patch = Patch::Merge(json!({"metadata": {"uid": uid}, "spec": {"deleteData": true}}));
            let patched = api.patch(name, &PatchParams::default(), &patch).await;
            unless_deleted(patched, format!("expire TimBackup {name}"))
        }
    }
}
