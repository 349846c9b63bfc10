//! The `sign_on` table of a JWT section, which is a short form of a [`crate::Provider`].

use crate::LoadError;
use serde::{Deserialize, Serialize};

const LABEL_CHARACTERS_MAX: usize = 60;
pub(crate) const SECURE: &str = "http:// only for localhost and 127.0.0.1";
/// The parameters of an authorization request that the node sets.
const OWN_PARAMETERS: [&str; 9] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

/// Section `[accounts.jwt.sign_on]`: the chat page logs users in at the issuer, with OpenID Connect. All
/// values are public.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct SignOn {
    /// ID of the chat page's public OpenID Connect client at the issuer. Empty disables single sign-on.
    pub client_id: String,
    /// URL of the chat page, as registered at the provider for redirects after login and logout. It ends in
    /// `/chat`, or for a tenant in `/chat?tenant=DOMAIN`.
    pub redirect_url: String,
    /// Name of the provider on the login button, of up to 60 characters.
    pub label: String,
    /// Requested scopes, separated by spaces. Must include `openid`.
    pub scope: String,
    /// Claim with the display name, in the ID token or the user info.
    pub name_claim: String,
    /// Further parameters of the authorization request, as a query string such as
    /// `prompt=consent&audience=chat`.
    pub parameters: String,
}

impl Default for SignOn {
    fn default() -> Self {
        Self {
            client_id: String::new(),
            redirect_url: String::new(),
            label: String::new(),
            scope: "openid profile offline_access".to_owned(),
            name_claim: "name".to_owned(),
            parameters: String::new(),
        }
    }
}

impl SignOn {
    /// Whether the chat page offers it.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.client_id.is_empty()
    }

    /// `domain` is empty for the cluster's issuer.
    pub(crate) fn validate(&self, issuer: &str, domain: &str) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        for (key, value) in [
            ("accounts.jwt.issuer", issuer),
            ("accounts.jwt.sign_on.client_id", self.client_id.as_str()),
            ("accounts.jwt.sign_on.redirect_url", self.redirect_url.as_str()),
            ("accounts.jwt.sign_on.name_claim", self.name_claim.as_str()),
        ] {
            if value.is_empty() {
                return Err(LoadError::missing(key));
            }
            if value.trim() != value {
                return Err(LoadError::invalid(
                    key,
                    value,
                    "a value without spaces at its ends",
                ));
            }
        }
        validate_issuer("accounts.jwt.issuer", issuer)?;
        // With one URL for two providers, one of them could obtain the other's authorization codes (RFC 9700,
        // section 4.4).
        let page = page_path(domain);
        if !is_page(&self.redirect_url, &page) {
            let valid = format!("the chat page's URL, https://HOST{page}; {SECURE}");
            return Err(invalid("redirect_url", &self.redirect_url, &valid));
        }
        validate_texts("accounts.jwt.sign_on", &self.label, &self.scope, &self.parameters)
    }
}

pub(crate) fn validate_issuer(key: &str, issuer: &str) -> Result<(), LoadError> {
    if secure_origin(issuer).is_none() || issuer.contains('?') || issuer.contains("/.well-known/") {
        let valid =
            format!("for single sign-on, the provider's https:// URL without /.well-known/…; {SECURE}");
        return Err(LoadError::invalid(key, issuer, &valid));
    }
    Ok(())
}

pub(crate) fn validate_texts(
    section: &str,
    label: &str,
    scope: &str,
    parameters: &str,
) -> Result<(), LoadError> {
    let invalid =
        |key: &str, value: &str, valid: &str| LoadError::invalid(&format!("{section}.{key}"), value, valid);
    if label.chars().count() > LABEL_CHARACTERS_MAX || label.contains(char::is_control) {
        let valid = format!("one line of up to {LABEL_CHARACTERS_MAX} characters");
        return Err(invalid("label", &label.escape_debug().to_string(), &valid));
    }
    if !scope.split(' ').any(|scope| scope == "openid") {
        return Err(invalid(
            "scope",
            scope,
            "scopes separated by spaces, including openid",
        ));
    }
    if !is_query(parameters, &OWN_PARAMETERS) {
        let valid = format!("NAME=VALUE&…, without {}", OWN_PARAMETERS.join(", "));
        return Err(invalid("parameters", parameters, &valid));
    }
    Ok(())
}

pub(crate) fn is_query(text: &str, reserved: &[&str]) -> bool {
    text.split_terminator('&').all(|pair| {
        let name = pair.split_once('=').map_or("", |(name, _)| name);
        !name.is_empty() && name.bytes().all(is_unreserved) && !reserved.contains(&name)
    })
}

/// Returns whether a URL is secure and ends in the path and query `page`.
pub(crate) fn is_page(url: &str, page: &str) -> bool {
    url.strip_suffix(page)
        .is_some_and(|prefix| secure_origin(prefix).is_some() && !prefix.contains('?'))
}

fn invalid(key: &str, value: &str, valid: &str) -> LoadError {
    LoadError::invalid(&format!("accounts.jwt.sign_on.{key}"), value, valid)
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

/// Returns the path and query of a tenant's chat page.
pub(crate) fn page_path(domain: &str) -> String {
    if domain.is_empty() {
        return "/chat".to_owned();
    }
    let encoded = domain.bytes().map(|byte| {
        if is_unreserved(byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    });
    format!("/chat?tenant={}", encoded.collect::<String>())
}

/// Returns a URL's origin if it has TLS or is on loopback.
pub(crate) fn secure_origin(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split('/').next()?;
    let (host, port) = authority.split_once(':').unwrap_or((authority, "443"));
    let is_plain = host.bytes().all(is_unreserved) && port.parse::<u16>().is_ok();
    let is_secure = scheme == "https" || ["localhost", "127.0.0.1"].contains(&host);
    let origin = url.get(..url.len() - rest.len() + authority.len())?;
    (crate::webhooks::is_address(url) && is_plain && is_secure).then_some(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ISSUER: &str = "https://id.example.org/realms/staff";

    fn with(line: &str) -> SignOn {
        let valid = "client_id = 'chat'\nredirect_url = 'https://example.org/im/chat'";
        let mut table: toml::Table = toml::from_str(valid).unwrap();
        table.extend(toml::from_str::<toml::Table>(line).unwrap());
        toml::Value::Table(table).try_into().unwrap()
    }

    #[test]
    fn invalid_values_are_refused_with_their_key() {
        with("parameters = 'prompt=consent&a=b'")
            .validate(ISSUER, "")
            .unwrap();
        for line in [
            "client_id = ''",
            "client_id = 'chat '",
            "redirect_url = ''",
            "redirect_url = 'https://example.org/callback'",
            "redirect_url = 'http://example.org/chat'",
            "redirect_url = 'https://chat'",
            "scope = 'openid,profile'",
            "label = \"a\\nb\"",
            "parameters = 'state=1'",
            "parameters = '?prompt=consent'",
        ] {
            let error = with(line).validate(ISSUER, "").unwrap_err().to_string();
            let key = format!("accounts.jwt.sign_on.{}", line.split(' ').next().unwrap());
            assert!(error.contains(&key), "{line}: {error}");
        }
        for issuer in [
            "",
            "staff",
            "http://id.example.org",
            "https://a.example/.well-known/openid-configuration",
        ] {
            let error = with("").validate(issuer, "").unwrap_err().to_string();
            assert!(error.contains("accounts.jwt.issuer"), "{issuer}: {error}");
        }
    }

    #[test]
    fn each_tenant_has_its_own_redirect_url() {
        let own = with("redirect_url = 'http://localhost:5080/chat?tenant=r%26d'");
        own.validate(ISSUER, "r&d").unwrap();
        assert!(own.validate(ISSUER, "").is_err());
        let error = with("").validate(ISSUER, "r&d").unwrap_err().to_string();
        assert!(error.contains("/chat?tenant=r%26d"), "{error}");
    }
}
