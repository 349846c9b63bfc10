//! The STUN and TURN servers that clients use for calls.

use crate::LoadError;
use crate::secrets::Outbound;
use serde::{Deserialize, Serialize};
use std::net::Ipv6Addr;

/// Browsers gather candidates from every URL, which slows a call's start.
const URLS_MAX: usize = 8;

/// Section `[calls]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Calls {
    /// STUN servers, such as `stun:stun.example.org:3478`. A TURN server that is reached over UDP also serves
    /// as one.
    pub stun_urls: Vec<String>,
    /// TURN servers, such as `turn:turn.example.org:3478` or `turns:turn.example.org:443?transport=tcp`.
    /// Without one, calls need a direct path between the devices.
    pub turn_urls: Vec<String>,
    /// File with the TURN servers' shared secret (coturn's `static-auth-secret`), read for each call.
    /// Required if `turn_urls` is set.
    pub turn_secret_file: Outbound,
    /// How long a TURN credential can open new relays, in seconds.
    pub turn_credential_seconds: u32,
    /// Tells clients to send all media through a TURN server, which hides their IP addresses from each other.
    pub relay_only: bool,
}

impl Default for Calls {
    fn default() -> Self {
        Self {
            stun_urls: Vec::new(),
            turn_urls: Vec::new(),
            turn_secret_file: Outbound::default(),
            turn_credential_seconds: 3_600,
            relay_only: false,
        }
    }
}

impl Calls {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        check_urls("calls.stun_urls", &self.stun_urls, "stun")?;
        check_urls("calls.turn_urls", &self.turn_urls, "turn")?;
        let has_secret = !self.turn_secret_file.as_os_str().is_empty();
        if self.turn_urls.is_empty() && (has_secret || self.relay_only) {
            return Err(LoadError::missing("calls.turn_urls"));
        }
        if !self.turn_urls.is_empty() && !has_secret {
            return Err(LoadError::missing("calls.turn_secret_file"));
        }
        let seconds = u64::from(self.turn_credential_seconds);
        LoadError::in_range("calls.turn_credential_seconds", seconds, 60..=86_400)
    }
}

/// One malformed URL would make browsers refuse all of them.
fn check_urls(key: &str, urls: &[String], scheme: &str) -> Result<(), LoadError> {
    if urls.len() > URLS_MAX {
        let count = format!("{} URLs", urls.len());
        let valid = format!("at most {URLS_MAX}");
        return Err(LoadError::invalid(key, &count, &valid));
    }
    let Some(url) = urls.iter().find(|url| !is_url(url, scheme)) else {
        return Ok(());
    };
    let query = if scheme == "turn" {
        "[?transport=udp|tcp]"
    } else {
        ""
    };
    let valid = format!("{scheme}:HOST[:PORT]{query} or {scheme}s:HOST[:PORT]{query}");
    Err(LoadError::invalid(key, url, &valid))
}

/// The syntax of RFC 7064 and RFC 7065.
fn is_url(url: &str, scheme: &str) -> bool {
    let Some((given, rest)) = url.split_once(':') else {
        return false;
    };
    let authority = match rest.split_once('?') {
        None => rest,
        Some((authority, "transport=udp" | "transport=tcp")) if scheme == "turn" => authority,
        Some(_) => return false,
    };
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok_and(|port| port > 0) => host,
        _ => authority,
    };
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(is_name),
    };
    is_host && given.strip_suffix('s').unwrap_or(given) == scheme
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turn_servers_need_valid_urls_and_a_secret() {
        let code = |text: &str| {
            let calls: Calls = toml::from_str(text).unwrap();
            calls.validate().err().map(|error| error.report().cause().code)
        };
        let turn = |url: &str| code(&format!("turn_secret_file = '/s'\nturn_urls = ['{url}']"));
        assert_eq!(code(""), None);
        assert_eq!(code("stun_urls = ['stun:a.example:3478']"), None);
        for url in [
            "turn:a.example",
            "turns:a:443?transport=tcp",
            "turn:[::1]",
            "turn:[::1]:1",
        ] {
            assert_eq!(turn(url), None, "{url}");
        }
        for url in [
            "a:1",
            "stun:a",
            "turn:",
            "turn://a",
            "turn:a:0",
            "turn:a:65536",
            "turn:u@a",
            "turn:a?x",
        ] {
            assert_eq!(turn(url), Some("TIM-C102"), "{url}");
        }
        assert_eq!(code("stun_urls = ['stun:a?transport=udp']"), Some("TIM-C102"));
        for text in [
            "turn_urls = ['turn:a']",
            "turn_secret_file = '/s'",
            "relay_only = true",
        ] {
            assert_eq!(code(text), Some("TIM-C105"), "{text}");
        }
    }
}
