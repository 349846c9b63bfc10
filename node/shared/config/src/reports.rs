//! The limits of abuse reports.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[reports]`: users' reports of messages, accounts and rooms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Reports {
    /// Maximum reports of one account within 24 hours, across all nodes of a data centre.
    pub per_account_per_day: u32,
    /// Days after which a report is deleted with its copy of the message, whether resolved or not. A change
    /// applies to new reports.
    pub retention_days: u32,
}

impl Default for Reports {
    fn default() -> Self {
        Self {
            per_account_per_day: 20,
            retention_days: 90,
        }
    }
}

impl Reports {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "reports.per_account_per_day",
            self.per_account_per_day.into(),
            1..=1_000,
        )?;
        LoadError::in_range("reports.retention_days", self.retention_days.into(), 1..=3_650)
    }
}
