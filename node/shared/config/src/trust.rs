//! Files with keys and certificates.

use crate::LoadError;
use crate::secrets::{Inbound, Outbound};
use serde::{Deserialize, Serialize};

/// Section `[trust]`. All files are read again when they change; none is ever written by the node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Trust {
    /// Cluster key ring: a TOML file with `primary` and `[[key]]` tables, each with an `id` and a `secret`
    /// (32 bytes, base64).
    pub keyring_file: Inbound,
    /// File with the encryption keys for stored data, one per line (32 bytes, base64). Appending a line
    /// starts a rotation. Never remove one.
    pub storage_key_file: Outbound,
    /// Number of the oldest storage keys that no longer decrypt or encrypt rows. Raise it only after a
    /// rotation has completed.
    pub retired_storage_keys: u32,
    /// Directory that contains `ca.crt`, `NAME.crt` and `NAME.key`, where NAME is the node name.
    pub tls_directory: Inbound,
    /// Interval between checks for changed key and certificate files, in milliseconds.
    pub reload_interval_millis: u64,
}

impl Default for Trust {
    fn default() -> Self {
        Self {
            keyring_file: Inbound::from("/etc/tim/cluster/keyring.toml"),
            storage_key_file: Outbound::from("/etc/tim/storage/storage.key"),
            retired_storage_keys: 0,
            tls_directory: Inbound::from("/etc/tim/tls"),
            reload_interval_millis: 2_000,
        }
    }
}

impl Trust {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "trust.reload_interval_millis",
            self.reload_interval_millis,
            100..=600_000,
        )
    }
}
