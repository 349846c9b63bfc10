//! A provider's discovery document.

use oauth2::url::Url;
use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(super) struct Metadata {
    issuer: String,
    pub(super) authorization_endpoint: Url,
    pub(super) token_endpoint: Url,
    pub(super) jwks_uri: Url,
    pub(super) userinfo_endpoint: Option<Url>,
    pub(super) revocation_endpoint: Option<Url>,
    pub(super) end_session_endpoint: Option<Url>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
    #[serde(default)]
    claims_supported: Vec<String>,
    #[serde(default)]
    subject_types_supported: Vec<String>,
}

impl Metadata {
    /// Returns whether a user's `sub` always depends on the client.
    pub(super) fn has_only_pairwise_subjects(&self) -> bool {
        self.subject_types_supported == ["pairwise"]
    }

    /// Decodes and validates the document of `issuer`.
    pub(super) fn parse(issuer: &str, json: &[u8]) -> Result<Self, String> {
        let found: Self = serde_json::from_slice(json)
            .map_err(|error| format!("the provider's discovery document is invalid: {error}"))?;
        if found.issuer != issuer {
            return Err(format!(
                "the provider's issuer is \"{:.200}\", not \"{issuer}\"",
                found.issuer
            ));
        }
        let required = [
            &found.authorization_endpoint,
            &found.token_endpoint,
            &found.jwks_uri,
        ];
        let optional = [
            &found.userinfo_endpoint,
            &found.revocation_endpoint,
            &found.end_session_endpoint,
        ];
        for url in required.into_iter().chain(optional.into_iter().flatten()) {
            let is_local =
                url.scheme() == "http" && matches!(url.host_str(), Some("localhost" | "127.0.0.1"));
            if url.scheme() != "https" && !(is_local && issuer.starts_with("http:")) {
                return Err(format!(
                    "the provider's endpoint {:.200} does not use HTTPS",
                    url.as_str()
                ));
            }
        }
        Ok(found)
    }

    pub(super) fn needs_secret_in_body(&self) -> bool {
        let has = |method: &str| {
            self.token_endpoint_auth_methods_supported
                .iter()
                .any(|one| one == method)
        };
        has("client_secret_post") && !has("client_secret_basic")
    }

    pub(super) fn reports_auth_time(&self) -> bool {
        self.claims_supported.iter().any(|claim| claim == "auth_time")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn another_issuer_and_insecure_endpoints_are_refused() {
        let url = "https://id.example.org";
        let parsed = |key: &str, value: &str| {
            let mut document =
                json!({"issuer": url, "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": url});
            document[key] = json!(value);
            Metadata::parse(url, document.to_string().as_bytes()).is_ok()
        };
        assert!(parsed("end_session_endpoint", "https://other.example.org/out"));
        assert!(!parsed("issuer", "https://id.example.org/"));
        assert!(!parsed("token_endpoint", "http://localhost/token"));
        assert!(!parsed("end_session_endpoint", "javascript:void(0)"));
    }
}
