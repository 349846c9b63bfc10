//! Checks of the URLs and texts of a [`crate::Provider`].

use crate::LoadError;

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
