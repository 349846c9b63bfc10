//! Selects the proxy for an API server, by kubectl's rules.

use crate::Error;
use hyper::Uri;
use hyper::http::uri::Authority;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use std::net::IpAddr;

pub(crate) const FIELD: &str = "the kubeconfig's proxy-url";
pub(crate) const VARIABLE: &str = "HTTPS_PROXY";
const HTTPS_PORT: u16 = 443;

/// Not `Debug`, because of the password.
pub(crate) struct Proxy {
    /// Has the scheme `http`, `https` or `socks5`, a port and no credentials.
    pub(crate) address: Uri,
    /// The user and the password.
    pub(crate) credentials: Option<(String, String)>,
}

/// Returns the proxy for `server`, or `None` for a direct connection. `declared` is the kubeconfig's
/// `proxy-url`.
pub(crate) fn select(
    server: &Uri,
    declared: Option<String>,
    variables: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Proxy>, Error> {
    if let Some(url) = declared {
        return parse(&url).map(Some).ok_or(Error::Proxy(FIELD));
    }
    let get = |name: &str| {
        let values = [variables(name), variables(&name.to_ascii_lowercase())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    match get(VARIABLE) {
        Some(url) if !is_direct(server, &get("NO_PROXY").unwrap_or_default()) => {
            parse(&url).map(Some).ok_or(Error::Proxy(VARIABLE))
        }
        _ => Ok(None),
    }
}

fn is_direct(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    let host = host.to_ascii_lowercase();
    let port = server.port_u16().unwrap_or(HTTPS_PORT);
    let no_proxy = no_proxy.to_ascii_lowercase();
    server.scheme_str() != Some("https")
        || host == "localhost"
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        || no_proxy.split(',').any(|entry| covers(entry.trim(), &host, port))
}

/// Returns whether an entry of `NO_PROXY` applies to a server.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let network = entry.parse::<IpNet>().ok();
    if let Some(network) = network.or_else(|| entry.parse::<IpAddr>().ok().map(IpNet::from)) {
        return host
            .parse::<IpAddr>()
            .is_ok_and(|address| network.contains(&address));
    }
    let name = match entry.rsplit_once(':') {
        Some((name, listed)) if listed.parse::<u16>() == Ok(port) => name.trim_matches(['[', ']']),
        Some(_) => return false,
        None => entry,
    };
    match name.trim_start_matches('*') {
        "" => entry == "*",
        suffix if suffix.starts_with('.') => host.ends_with(suffix),
        _ => host == name || host.ends_with(&format!(".{name}")),
    }
}

fn parse(url: &str) -> Option<Proxy> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (scheme, default_port) = match scheme.to_ascii_lowercase().as_str() {
        "http" => ("http", 80),
        "https" => ("https", HTTPS_PORT),
        // The proxy resolves names with both.
        "socks5" | "socks5h" => ("socks5", 1080),
        _ => return None,
    };
    // At the last `@`, so that no part of a password can end up in the address.
    let (user_info, authority) = rest.rsplit_once('@').unwrap_or(("", rest));
    let authority: Authority = authority.trim_end_matches('/').parse().ok()?;
    let host = Some(authority.host()).filter(|host| !host.is_empty())?;
    let port = if authority.as_str() == host {
        default_port
    } else {
        authority.port_u16()?
    };
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
    Some(Proxy {
        address: format!("{scheme}://{host}:{port}").parse().ok()?,
        credentials: (!user_info.is_empty()).then(|| (decode(user), decode(password))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `environment` has `NAME=VALUE` words.
    fn route(server: &str, declared: Option<&str>, environment: &str) -> String {
        let variables = |name: &str| {
            let mut pairs = environment.split(' ').filter_map(|pair| pair.split_once('='));
            let found = pairs.find(|(key, _)| *key == name);
            found.map(|(_, value)| value.to_owned())
        };
        match select(&server.parse().unwrap(), declared.map(str::to_owned), &variables) {
            Ok(Some(proxy)) => proxy.address.to_string(),
            Ok(None) => "direct".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn no_proxy_is_matched_against_the_server() {
        for (server, direct, proxied) in [
            (
                "https://API.eu.test:6443",
                "* a,* api.eu.test EU.test .eu.test *.eu.test eu.test:6443 ,bad/,eu.test,",
                ", proxy.test u.test .api.eu.test eu.test:443 :6443 0.0.0.0/0",
            ),
            (
                "https://192.0.2.1",
                "* 192.0.2.1 192.0.2.0/24 192.0.2.1:443",
                "192.0.2.2 192.0.3.0/24 192.0.2.1:6443",
            ),
            (
                "https://[2001:db8::1]",
                "2001:db8:0::1 2001:db8::/32 [2001:db8::1]:443",
                "2001:db8::2",
            ),
        ] {
            for (lists, expected) in [(direct, "direct"), (proxied, "http://proxy.test:80/")] {
                for list in lists.split(' ') {
                    let environment = format!("HTTPS_PROXY= https_proxy=proxy.test no_proxy={list}");
                    assert_eq!(route(server, None, &environment), expected, "{server} {list}");
                }
            }
        }
    }

    #[test]
    fn only_proxy_url_applies_to_loopback_plain_http_and_listed_servers() {
        let environment = "HTTPS_PROXY=ftp://unused NO_PROXY=listed.test";
        for server in [
            "https://localhost",
            "https://[::1]:1",
            "http://a.test",
            "https://listed.test",
        ] {
            assert_eq!(route(server, None, environment), "direct");
            let declared = Some("socks5h://u:hunter2@x@p/");
            assert_eq!(route(server, declared, environment), "socks5://p:1080/");
        }
    }

    #[test]
    fn invalid_proxy_is_an_error_that_names_only_its_setting() {
        for url in [
            "socks4://u:hunter2@p",
            "http://u:hunter2",
            "u:hunter2@p:1/path",
            "http://",
        ] {
            let from_variable = route("https://a.test", None, &format!("HTTPS_PROXY={url}"));
            let from_field = route("https://a.test", Some(url), "");
            for (error, setting) in [(from_variable, VARIABLE), (from_field, FIELD)] {
                assert!(
                    error.starts_with(setting) && !error.contains("hunter2"),
                    "{error}"
                );
            }
        }
    }
}
