//! The node's identity.

use crate::LoadError;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Section `[node]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Identity {
    /// Node name, such as `chat-0`. Must be unique in the cluster and stable across restarts.
    pub name: String,
    /// Cluster ID. Databases, certificates and peers are bound to it.
    pub cluster_id: String,
    /// Failure zone. The two owners of a presence shard are placed in different zones when possible.
    pub zone: String,
    /// Directory for the control group (Raft) log and state, the node's only local state.
    pub data_directory: PathBuf,
    /// Number of parallel tasks that number, batch and deliver messages, up to 16. Each commits its own
    /// transactions, so more shards use more cores but make smaller group commits. 0 selects one per four
    /// cores (1 to 8), or 1 if all databases are SQLite files.
    pub engine_shards: u32,
}

impl Default for Identity {
    fn default() -> Self {
        Self {
            name: String::new(),
            cluster_id: String::new(),
            zone: String::new(),
            data_directory: PathBuf::from("/var/lib/tim"),
            engine_shards: 0,
        }
    }
}

impl Identity {
    /// Maximum length of the node name and the cluster ID, which become part of certificates and DNS names.
    const NAME_CHARACTERS_MAX: usize = 128;

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for (key, value) in [("node.name", &self.name), ("node.cluster_id", &self.cluster_id)] {
            if value.is_empty() {
                return Err(LoadError::missing(key));
            }
            let valid = value.len() <= Self::NAME_CHARACTERS_MAX
                && value
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            if !valid {
                return Err(LoadError::invalid(
                    key,
                    value,
                    "1 to 128 letters, digits, '-', '.' or '_'",
                ));
            }
        }
        LoadError::in_range("node.engine_shards", u64::from(self.engine_shards), 0..=16)
    }

    /// Resolves `engine_shards` for a machine with this many cores.
    #[must_use]
    pub fn engine_shards_for(&self, cores: usize, only_sqlite: bool) -> usize {
        match self.engine_shards {
            // A SQLite file has one writer, which saturates first and needs large commits.
            0 if only_sqlite => 1,
            0 => (cores / 4).clamp(1, 8),
            configured => configured as usize,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_shards_follow_the_cores_unless_configured() {
        let mut node = Identity {
            name: "chat-0".to_owned(),
            cluster_id: "chat".to_owned(),
            ..Identity::default()
        };
        let by_cores = [1, 7, 8, 16, 192].map(|cores| node.engine_shards_for(cores, false));
        assert_eq!(by_cores, [1, 1, 2, 4, 8]);
        assert_eq!(node.engine_shards_for(16, true), 1);
        node.engine_shards = 16;
        assert_eq!(
            (node.engine_shards_for(2, true), node.validate().is_ok()),
            (16, true)
        );
        node.engine_shards = 17;
        assert!(
            node.validate()
                .unwrap_err()
                .to_string()
                .contains("node.engine_shards")
        );
    }
}
