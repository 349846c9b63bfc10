//! The progress of a storage key rotation.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// State of the storage key. Generations count the keys in the Secret from 1.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct StorageKeyStatus {
    /// Phase of the latest rotation.
    pub phase: StorageKeyPhase,
    /// Number of keys in the Secret. To rotate, set the annotation timcluster.io/storage-key-generation to
    /// the next number.
    pub generation: u32,
    /// Oldest key that any database uses for writes, or 0 if unknown.
    pub active_generation: u32,
    /// Oldest key that a row may have, or 0 if unknown.
    pub completed_generation: u32,
    /// Current step of the rotation, or the reason for a refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub message: Option<String>,
}

/// Phase of a storage key rotation.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageKeyPhase {
    /// The new key is on its way to the nodes.
    Activating,
    /// Writes use the new key, and existing rows are being re-encrypted.
    Reencrypting,
    /// Every row has the newest key.
    Complete,
    /// The requested key was not added.
    Refused,
}
