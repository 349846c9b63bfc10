//! Isolation of login domains from each other.

use serde::{Deserialize, Serialize};

/// Section `[tenants]`: several apps on one cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Tenants {
    /// Makes each login domain a tenant, whose accounts and rooms do not exist for other tenants. Existing relations
    /// between tenants are suspended and reported, not deleted.
    pub enabled: bool,
}
