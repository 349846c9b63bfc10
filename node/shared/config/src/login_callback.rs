//! The external endpoint that authorises each login.

use crate::LoadError;
use crate::sign_on::{SECURE, secure_origin};
use serde::{Deserialize, Serialize};

/// Section `[accounts.callback]`: an external endpoint authorises each login before its credentials are
/// checked (`connectauth_url` in upstream tim).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct LoginCallback {
    /// URL that receives each login as a JSON POST (`TimAuth`, including the password). The login proceeds if
    /// the first byte of the response is 1. It must use `https://`, except on `localhost` and `127.0.0.1`.
    /// Empty disables the callback.
    pub url: String,
    /// Request timeout, in milliseconds.
    pub timeout_millis: u64,
    /// Maximum concurrent callback requests. Further logins are asked to retry.
    pub requests_max: u32,
}

impl Default for LoginCallback {
    fn default() -> Self {
        Self {
            url: String::new(),
            timeout_millis: 3_000,
            requests_max: 256,
        }
    }
}

impl LoginCallback {
    /// Validates the section, which depends on no other.
    ///
    /// # Errors
    /// A value is invalid. The error does not contain the URL.
    pub fn validate(&self) -> Result<(), LoadError> {
        if !self.url.is_empty() && secure_origin(&self.url).is_none() {
            let valid = format!(
                "https://HOST/…, without a user, a password or a fragment; {SECURE}, because the request holds a password"
            );
            return Err(LoadError::invalid("accounts.callback.url", "…", &valid));
        }
        LoadError::in_range(
            "accounts.callback.timeout_millis",
            self.timeout_millis,
            100..=30_000,
        )?;
        let requests = u64::from(self.requests_max);
        LoadError::in_range("accounts.callback.requests_max", requests, 1..=10_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_and_limits_are_validated() {
        let with = |url: &str, requests_max| LoginCallback {
            url: url.to_owned(),
            requests_max,
            ..LoginCallback::default()
        };
        assert!(LoginCallback::default().validate().is_ok());
        assert!(with("https://example.org/auth", 1).validate().is_ok());
        assert!(with("example.org/auth", 1).validate().is_err());
        assert!(with("http://127.0.0.1:8080/auth?key=1", 1).validate().is_ok());
        for plain in ["http://example.org/auth", "http://localhost.example.org/"] {
            let error = with(plain, 1).validate().unwrap_err().to_string();
            assert!(error.contains("accounts.callback.url") && error.contains("https://"));
        }
        assert!(with("", 0).validate().is_err());
    }
}
