//! Reverse proxies and load balancers that report client addresses.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The address or CIDR range of a trusted proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(with = "String"))]
#[serde(try_from = "String", into = "String")]
pub struct TrustedProxy(IpNet);

impl TrustedProxy {
    /// Whether the range contains `address`. An IPv4-mapped IPv6 address counts as its IPv4 address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address) || self.0.contains(&address.to_canonical())
    }
}

impl TryFrom<String> for TrustedProxy {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        match range {
            Ok(range) if range.prefix_len() > 0 => Ok(Self(range)),
            Ok(_) => Err(format!(
                "\"{text}\" would let every client choose its own address; list only your proxies"
            )),
            Err(_) => Err(format!(
                "\"{text}\" is not an IP address or a CIDR range such as 10.0.0.0/8"
            )),
        }
    }
}

impl From<TrustedProxy> for String {
    fn from(proxy: TrustedProxy) -> Self {
        proxy.0.to_string()
    }
}

/// The HTTP header in which trusted proxies report the client address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ForwardedHeader {
    /// `X-Forwarded-For`.
    #[default]
    #[serde(alias = "X-Forwarded-For")]
    XForwardedFor,
    /// `Forwarded` (RFC 7239).
    #[serde(alias = "Forwarded")]
    Forwarded,
    /// `X-Real-IP`.
    #[serde(alias = "X-Real-IP")]
    XRealIp,
    /// No header is read.
    None,
}

/// A listener that can accept the PROXY protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ListenerName {
    /// `listeners.client`.
    Client,
    /// `listeners.admin`.
    Admin,
    /// `listeners.server_api`.
    ServerApi,
}

#[cfg(test)]
mod tests {
    use crate::{Listeners, merge};
    use std::collections::BTreeMap;

    fn listeners(lines: &str) -> Result<Listeners, String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.toml");
        std::fs::write(&file, format!("[listeners]\n{lines}")).unwrap();
        let config = merge(&[file], &BTreeMap::new()).map_err(|error| error.to_string())?;
        config
            .listeners
            .validate(false, false)
            .map_err(|error| error.to_string())?;
        Ok(config.listeners)
    }

    #[test]
    fn trusted_proxies_are_addresses_or_ranges() {
        let listeners = listeners(r#"trusted_proxies = ["10.1.0.0/16", "192.0.2.7", "fd00::/8"]"#).unwrap();
        let is_trusted = |address: &str| {
            let mut proxies = listeners.trusted_proxies.iter();
            proxies.any(|proxy| proxy.contains(address.parse().unwrap()))
        };
        for address in ["10.1.255.1", "::ffff:10.1.0.1", "192.0.2.7", "fd12::1"] {
            assert!(is_trusted(address), "{address}");
        }
        for address in ["10.2.0.1", "192.0.2.8", "fe80::1"] {
            assert!(!is_trusted(address), "{address}");
        }
    }

    #[test]
    fn invalid_proxy_settings_name_the_key_and_the_cause() {
        for (line, cause) in [
            (r#"trusted_proxies = ["ingress.local"]"#, "not an IP address"),
            (r#"trusted_proxies = ["10.0.0.0/33"]"#, "not an IP address"),
            (r#"trusted_proxies = ["0.0.0.0/0"]"#, "every client"),
            (r#"proxy_protocol = ["client"]"#, "listeners.trusted_proxies"),
            (r#"proxy_protocol = ["peer"]"#, "server_api"),
            (r#"forwarded_header = "forwarded""#, "listeners.trusted_proxies"),
        ] {
            let error = listeners(line).unwrap_err();
            let key = line.split(' ').next().unwrap();
            assert!(error.contains(key) && error.contains(cause), "{error}");
        }
    }
}
