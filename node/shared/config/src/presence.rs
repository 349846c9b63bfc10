//! The presence store.

use crate::LoadError;
use crate::secrets::Outbound;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Section `[presence]`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Presence {
    /// Redis or Valkey in place of the embedded store.
    pub redis: Redis,
}

/// Section `[presence.redis]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Redis {
    /// File with the URL of Redis or Valkey: `redis://`, `redis+sentinel://` or `redis+cluster://`, with
    /// `rediss` for TLS. Reloaded when it changes. Empty selects the embedded store.
    pub url_file: Outbound,
    /// PEM file with the certificate authorities to trust for `rediss://`. Empty uses the system's.
    pub ca_file: PathBuf,
    /// Connection and response timeout, in milliseconds. After a timeout, the node falls back to the embedded
    /// store until it has reconnected.
    pub timeout_millis: u64,
}

impl Default for Redis {
    fn default() -> Self {
        Self {
            url_file: Outbound::default(),
            ca_file: PathBuf::new(),
            timeout_millis: 2_000,
        }
    }
}

impl Redis {
    /// Whether Redis is selected.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.url_file.as_os_str().is_empty()
    }
}

impl Presence {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        let redis = &self.redis;
        if !redis.is_enabled() && *redis != Redis::default() {
            return Err(LoadError::missing("presence.redis.url_file"));
        }
        LoadError::in_range(
            "presence.redis.timeout_millis",
            redis.timeout_millis,
            100..=60_000,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_settings_need_a_url_file() {
        let code = |text: &str| {
            let presence: Presence = toml::from_str(text).unwrap();
            presence.validate().err().map(|error| error.report().cause().code)
        };
        assert_eq!(code(""), None);
        assert_eq!(code("redis = {url_file = '/url', ca_file = '/ca'}"), None);
        assert_eq!(code("redis.ca_file = '/ca'"), Some("TIM-C105"));
        assert_eq!(code("redis.timeout_millis = 500"), Some("TIM-C105"));
        assert_eq!(
            code("redis = {url_file = '/url', timeout_millis = 0}"),
            Some("TIM-C102")
        );
    }
}
