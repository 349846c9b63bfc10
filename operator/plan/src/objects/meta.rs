//! Metadata shared by all objects of a cluster.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tim_crds::{TimCluster, labels};

use super::Source;
use crate::{intent::selector, ownership::controller_reference};

/// Returns the metadata of an object that the cluster owns.
pub(super) fn metadata(source: &Source<'_>, name: &str) -> Value {
    cluster_metadata(source.cluster, name)
}

/// As [`metadata`], for an object that does not depend on the revision.
pub(super) fn cluster_metadata(cluster: &TimCluster, name: &str) -> Value {
    let mut metadata = json!({"name": name, "labels": all_labels(cluster)});
    if let Some(namespace) = &cluster.metadata.namespace {
        metadata["namespace"] = namespace.clone().into();
    }
    if let Some(owner) = controller_reference(cluster) {
        metadata["ownerReferences"] = json!([owner]);
    }
    metadata
}

/// Returns the labels of every object.
pub(super) fn all_labels(cluster: &TimCluster) -> BTreeMap<&'static str, String> {
    let mut all: BTreeMap<_, _> = selector(cluster).into_iter().collect();
    all.insert(labels::LABEL_MANAGED_BY, labels::MANAGER.to_owned());
    all
}

/// Returns the labels that select the nodes.
pub(super) fn selector_labels(source: &Source<'_>) -> BTreeMap<&'static str, String> {
    selector(source.cluster).into_iter().collect()
}

/// Sets a field of `object`, unless the value is null or an empty list or map.
pub(super) fn set_unless_empty(object: &mut Value, field: &str, value: Value) {
    if !value.is_null() && value != json!([]) && value != json!({}) {
        object[field] = value;
    }
}
