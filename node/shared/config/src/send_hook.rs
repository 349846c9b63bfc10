//! The endpoint that moderates messages before they are stored.

use crate::LoadError;
use crate::secrets::Outbound;
use crate::webhooks::{is_address, shown_address};
use serde::{Deserialize, Serialize};

/// What happens to a message when the send hook fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HookFailure {
    /// The sender gets a temporary error.
    Refuse,
    /// The message is stored unmoderated.
    Allow,
}

/// Section `[send_hook]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct SendHook {
    /// Endpoint (`http://` or `https://`) that allows, refuses or replaces messages before they are stored.
    /// Empty disables the hook.
    pub url: String,
    /// File with the signing secret, read at most once a second. Required if `url` is set.
    pub secret_file: Outbound,
    /// How long a message waits for its result, including the time in the node's queue, in milliseconds.
    pub timeout_millis: u64,
    /// `refuse` or `allow`: what happens to a message if the endpoint fails, responds with anything invalid
    /// or is too slow.
    pub on_failure: HookFailure,
    /// Maximum concurrent requests per node.
    pub requests_max: u32,
    /// Maximum messages per request. Batches fill only under load.
    pub batch_max: u32,
}

impl Default for SendHook {
    fn default() -> Self {
        Self {
            url: String::new(),
            secret_file: Outbound::default(),
            timeout_millis: 1_000,
            on_failure: HookFailure::Refuse,
            requests_max: 32,
            batch_max: 100,
        }
    }
}

impl SendHook {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        if !self.url.is_empty() && !is_address(&self.url) {
            let valid = "http://HOST/… or https://HOST/…, without a user, a password or a fragment";
            // The value may hold a password.
            return Err(LoadError::invalid("send_hook.url", "…", valid));
        }
        if !self.url.is_empty() && self.secret_file.as_os_str().is_empty() {
            return Err(LoadError::missing("send_hook.secret_file"));
        }
        LoadError::in_range("send_hook.timeout_millis", self.timeout_millis, 10..=5_000)?;
        LoadError::in_range("send_hook.requests_max", u64::from(self.requests_max), 1..=1_024)?;
        LoadError::in_range("send_hook.batch_max", u64::from(self.batch_max), 1..=1_000)
    }

    /// Hides the URL's query, which may hold a key.
    pub(crate) fn hide_secrets(&mut self) {
        if self.url.contains('?') {
            self.url = format!("{}?<hidden>", shown_address(&self.url));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::NodeConfig;

    #[test]
    fn url_needs_a_secret_and_shows_none() {
        let mut config = NodeConfig::default();
        config.send_hook.url = "https://example.org/check?key=sesame".to_owned();
        let error = config.send_hook.validate().unwrap_err().to_string();
        assert!(error.contains("send_hook.secret_file is not set"), "{error}");
        config.send_hook.secret_file = "/run/secret".into();
        assert!(config.send_hook.validate().is_ok());
        let dump = config.dump().unwrap();
        assert!(dump.contains("https://example.org/check?<hidden>") && !dump.contains("sesame"));
        config.send_hook.url = "https://user:sesame@example.org/".to_owned();
        let error = config.send_hook.validate().unwrap_err().to_string();
        assert!(
            error.contains("send_hook.url") && !error.contains("sesame"),
            "{error}"
        );
    }
}
