//! The volume of each node.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The volume of each node.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.storageClassName) || !has(oldSelf.storageClassName)").message(
        "TIM-C104 storage.storageClassName cannot be removed. try: the name of the default class"
    )
)]
pub struct Storage {
    /// Volume size. Can be increased if the StorageClass allows expansion. Cannot be decreased, except back
    /// to `status.storageSize` after a failed expansion.
    #[serde(default = "default_size")]
    #[schemars(
        length(max = 16),
        regex(pattern = r"^[1-9][0-9]{0,9}(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub size: String,
    /// StorageClass of new volumes. If unset, the default class is used. `kubectl tim replace` moves a node
    /// to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Retention policy for unused volumes.
    #[serde(default)]
    pub retain: Retain,
}

fn default_size() -> String {
    "1Gi".into()
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: default_size(),
            storage_class_name: None,
            retain: Retain::default(),
        }
    }
}

/// Retention policy for unused volumes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Retain {
    /// Policy when the TimCluster is deleted. The storage key Secret is deleted with the volumes only if
    /// `databases` is empty, because declared databases outlive the cluster and are unreadable without the
    /// key.
    #[serde(default)]
    pub when_deleted: RetainPolicy,
    /// Policy when `replicas` is reduced.
    #[serde(default)]
    pub when_scaled: RetainPolicy,
}

/// Retention policy for unused volumes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RetainPolicy {
    /// Keep the volumes.
    #[default]
    Retain,
    /// Delete the volumes.
    Delete,
}

impl RetainPolicy {
    /// Returns the value for a StatefulSet's `persistentVolumeClaimRetentionPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Retain => "Retain",
            Self::Delete => "Delete",
        }
    }
}
