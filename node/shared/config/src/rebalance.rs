//! Session rebalancing.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[rebalance]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Rebalance {
    /// Makes clients of the fullest nodes reconnect whenever a node's sessions are more than 20% from the
    /// mean. Set it on all nodes. `tim rebalance` works without it.
    pub enabled: bool,
    /// Largest share of the cluster's sessions that is closed per minute, from 5 to 100. Two more per node
    /// are allowed every 5 s. `drain.connections_per_second` also applies.
    pub percent_per_minute: u32,
}

impl Default for Rebalance {
    fn default() -> Self {
        Self {
            enabled: true,
            percent_per_minute: 30,
        }
    }
}

impl Rebalance {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "rebalance.percent_per_minute",
            u64::from(self.percent_per_minute),
            5..=100,
        )
    }
}
