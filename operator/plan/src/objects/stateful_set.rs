//! The StatefulSet. It starts pods in parallel and never replaces them itself; the planner paces updates.

use serde_json::{Value, json};
use tim_crds::labels;

use super::{
    Source,
    meta::{metadata, selector_labels},
};
use crate::{common_metadata, names};

/// Old templates that the controller keeps. The planner never rolls back to them.
const HISTORY: u32 = 2;

/// Returns the StatefulSet without `replicas`, which is set when it is applied.
pub(super) fn stateful_set(source: &Source<'_>, template: &Value) -> Value {
    let name = &source.intent.name;
    let mut metadata = metadata(source, &names::workload(name));
    metadata["annotations"] = json!({labels::ANNOTATION_DEFAULT_IMAGE: source.default_image});
    let status = source.cluster.status.as_ref();
    if let Some(backup) = status.and_then(|status| status.restored_from.as_deref()) {
        metadata["annotations"][labels::ANNOTATION_RESTORED_FROM] = backup.into();
    }
    let retain = &source.cluster.spec.storage.retain;
    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": metadata,
        "spec": {
            "serviceName": names::nodes_service(name),
            "podManagementPolicy": "Parallel",
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": HISTORY,
            "persistentVolumeClaimRetentionPolicy": {
                "whenDeleted": retain.when_deleted.as_str(),
                "whenScaled": retain.when_scaled.as_str(),
            },
            "selector": {"matchLabels": selector_labels(source)},
            "template": template,
            "volumeClaimTemplates": [claim(source)],
        },
    })
}

/// Immutable. For a change, the plan recreates the StatefulSet and keeps its pods.
fn claim(source: &Source<'_>) -> Value {
    let storage = &source.cluster.spec.storage;
    let mut spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": storage.size}},
    });
    if let Some(class) = &storage.storage_class_name {
        spec["storageClassName"] = class.clone().into();
    }
    let mut metadata = json!({"name": "data", "labels": selector_labels(source)});
    common_metadata::add(&common_metadata::of_retained(source.cluster), &mut metadata);
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": spec,
    })
}
