//! Rolling upgrades.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[upgrade]`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Upgrade {
    /// Keeps the cluster's feature level from rising above this value, so that the nodes can be rolled back.
    /// 0 lets it rise once every node supports a higher level.
    pub hold_feature_level: u32,
}

impl Upgrade {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "upgrade.hold_feature_level",
            u64::from(self.hold_feature_level),
            0..=255,
        )
    }
}
