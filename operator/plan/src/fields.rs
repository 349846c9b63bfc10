//! Traces volumes, node settings, objects and revisions back to fields of the spec, so that a problem can
//! name its field.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{action::ObjectId, names, observed::Observed, secret_files};

/// The field behind the volumes that the operator does not define.
pub(crate) const OVERLAY: &str = "spec.pod.overlay";

/// The operator's volumes with Secrets that users provide or may edit, other than those of [`secret_files`]:
/// the volume, the node's setting and the field.
const VOLUMES: [(&str, &str, &str); 8] = [
    ("databases", "storage.databases", "spec.databases"),
    ("storage", "trust.storage_key_file", "the storage key"),
    ("cluster", "trust.keyring_file", "the cluster secret"),
    ("client-certificate", "listeners.client", "spec.listeners"),
    ("admin-certificate", "listeners.admin", "spec.listeners"),
    ("tim-backup", "backup", "spec.backup.s3"),
    ("tim-link", "data_center", "spec.dataCenter"),
    ("tim-federation", "federation", "spec.federation"),
];

/// Fields that never restart a node. Listing too few only lengthens a message.
const NOT_IN_PODS: [&str; 12] = [
    "acknowledgedRewind",
    "replicas",
    "commonMetadata",
    "ingress",
    "httpRoute",
    "storage",
    "rollout",
    "disruption",
    "databases",
    "managedDatabases",
    "partitioning",
    "networkPolicy",
];

fn volumes() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    let of_services = secret_files::VOLUMES.map(|volume| (volume.name, volume.section, volume.field));
    VOLUMES.into_iter().chain(of_services)
}

pub(crate) fn of_volume(volume: &str) -> &'static str {
    volumes().find(|row| row.0 == volume).map_or(OVERLAY, |row| row.2)
}

/// Returns `None` for a setting that only `spec.config` provides.
pub(crate) fn of_setting(setting: &str) -> Option<&'static str> {
    volumes().find(|row| setting.starts_with(row.1)).map(|row| row.2)
}

pub(crate) fn of_object(id: &ObjectId) -> Option<&'static str> {
    Some(match id.kind.as_str() {
        "Service" if !id.name.ends_with(&names::nodes_service("")) => "spec.listeners",
        "Certificate" => "spec.host, which needs cert-manager",
        "Ingress" => "spec.ingress",
        "HTTPRoute" => "spec.httpRoute",
        "NetworkPolicy" => "spec.networkPolicy",
        "PodDisruptionBudget" => "spec.disruption",
        _ => return None,
    })
}

/// Returns the part of the spec that shapes the pods, with the hashes of `config.secretRefs`.
pub(crate) fn of_pods(observed: &Observed) -> Value {
    let mut spec = json!(observed.cluster.spec);
    if let Some(fields) = spec.as_object_mut() {
        fields.retain(|field, _| !NOT_IN_PODS.contains(&field.as_str()));
    }
    spec["config"]["secretRefs"] = json!([observed.config_secrets]);
    spec
}

/// Returns the paths below `path` at which two values differ. A list counts as one value.
pub(crate) fn changed(path: &str, old: &Value, new: &Value) -> Vec<String> {
    if old == new {
        return Vec::new();
    }
    let objects = [old, new].into_iter().filter_map(Value::as_object);
    let keys: BTreeSet<&String> = objects.flat_map(|object| object.keys()).collect();
    if keys.is_empty() {
        return vec![path.to_owned()];
    }
    keys.into_iter()
        .flat_map(|key| changed(&format!("{path}.{key}"), &old[key], &new[key]))
        .collect()
}
