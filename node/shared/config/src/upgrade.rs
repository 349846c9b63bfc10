//! Rolling upgrades.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[upgrade]`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Upgrade {
    /// Keeps the cluster's feature level from rising above this value, so that the nodes can be rolled back.
    /// 0 lets it rise once every node supports a higher level. The lowest hold is 7.
    pub hold_feature_level: u32,
}

impl Upgrade {
    /// The lowest level at which a node runs.
    pub const HOLD_MIN: u32 = 7;

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        let hold = self.hold_feature_level;
        if hold == 0 || (Self::HOLD_MIN..=255).contains(&hold) {
            return Ok(());
        }
        // The operator shows its own remedy, so the step belongs to the description.
        let valid = format!(
            "0, or {} to 255; remove the key, in a running cluster first under version 0.8.0",
            Self::HOLD_MIN
        );
        Err(LoadError::invalid(
            "upgrade.hold_feature_level",
            &hold.to_string(),
            &valid,
        ))
    }
}
