//! Selects the proxy for a request.

use crate::Error;
use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Url;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// Looks up an environment variable.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A proxy's URL, or the name of its variable if that is invalid.
type Proxy = Result<Url, &'static str>;

/// The proxies in `HTTPS_PROXY`, `HTTP_PROXY` and `ALL_PROXY`, except for loopback and the hosts in
/// `NO_PROXY`.
///
/// The default uses no proxy. Cloning is cheap.
#[derive(Clone, Default)]
pub struct Proxies(Option<Arc<Rules>>);

struct Rules {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// Intercepts every host that is not in `NO_PROXY`.
    unlisted: Matcher,
}

impl Proxies {
    /// Reads the process's environment.
    #[must_use]
    pub fn from_env() -> Self {
        Self::from_variables(&|name| std::env::var(name).ok())
    }

    /// Reads each variable in upper case, and then in lower case. An empty one counts as unset.
    #[must_use]
    pub fn from_variables(variables: Variables<'_>) -> Self {
        let get = |name: &str| {
            let values = [variables(name), variables(&name.to_ascii_lowercase())];
            values
                .into_iter()
                .flatten()
                .find(|value| !value.trim().is_empty())
        };
        let proxy = |name: &'static str| get(name).map(|value| parse(value.trim()).ok_or(name));
        let exceptions = get("NO_PROXY").unwrap_or_default();
        // The matcher applies `*` to names only.
        if exceptions.split(',').any(|entry| entry.trim() == "*") {
            return Self::default();
        }
        Self(Some(Arc::new(Rules {
            http: proxy("HTTP_PROXY").or_else(|| proxy("ALL_PROXY")),
            https: proxy("HTTPS_PROXY").or_else(|| proxy("ALL_PROXY")),
            unlisted: Matcher::builder().all("http://unused").no(exceptions).build(),
        })))
    }

    /// Returns the host and port that a request connects to: its proxy's, or else its own. `None` if either
    /// URL is invalid.
    #[must_use]
    pub fn first_hop(&self, url: &str) -> Option<String> {
        let direct = Url::parse(url).ok()?;
        let hop = self.route(&url.parse().ok()?).ok()?.unwrap_or(&direct);
        Some(format!("{}:{}", hop.host_str()?, hop.port_or_known_default()?))
    }

    /// Returns the proxy for a request, or `None` for a direct connection.
    ///
    /// # Errors
    /// If the variable that applies is invalid.
    pub fn route(&self, uri: &Uri) -> Result<Option<&Url>, Error> {
        let Some(rules) = &self.0 else { return Ok(None) };
        if uri.host().is_some_and(is_loopback) || rules.unlisted.intercept(uri).is_none() {
            return Ok(None);
        }
        let proxy = match uri.scheme_str() {
            Some("https") => &rules.https,
            _ => &rules.http,
        };
        match proxy {
            Some(Ok(url)) => Ok(Some(url)),
            Some(Err(variable)) => Err(Error::Proxy(variable)),
            None => Ok(None),
        }
    }
}

/// Omits the URLs, which can hold passwords.
impl fmt::Debug for Proxies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Proxies").finish_non_exhaustive()
    }
}

fn parse(value: &str) -> Option<Url> {
    let url = if value.contains("://") {
        Url::parse(value)
    } else {
        Url::parse(&format!("http://{value}"))
    };
    // reqwest would ignore a proxy whose URL is not also a `Uri`.
    url.ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.as_str().parse::<Uri>().is_ok())
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `environment` has `NAME=VALUE` words.
    fn route(environment: &str, url: &str) -> String {
        let proxies = Proxies::from_variables(&|name| {
            let mut pairs = environment.split(' ').filter_map(|pair| pair.split_once('='));
            pairs
                .find(|(key, _)| *key == name)
                .map(|(_, value)| value.to_owned())
        });
        assert!(!format!("{proxies:?}").contains("hunter2"));
        match proxies.route(&url.parse().unwrap()) {
            Ok(Some(proxy)) => proxy.to_string(),
            Ok(None) => "direct".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn variables_select_the_proxy() {
        let both = "HTTPS_PROXY=http://s:1 http_proxy=p:2 ALL_PROXY=socks5://a";
        let listed = "ALL_PROXY=https://a NO_PROXY=.svc,chat.test,10.0.0.0/8";
        for (environment, url, expected) in [
            ("", "https://a.test", "direct"),
            (both, "https://a.test", "http://s:1/"),
            (both, "http://a.test", "http://p:2/"),
            (both, "http://LOCALHOST:1", "direct"),
            (both, "https://127.0.0.2", "direct"),
            (both, "https://[::1]:1", "direct"),
            ("HTTPS_PROXY=http://s", "http://a.test", "direct"),
            (
                "HTTPS_PROXY= https_proxy=u:hunter2@s",
                "https://a.test",
                "http://u:hunter2@s/",
            ),
            (listed, "http://hooks.prod.svc:8080", "direct"),
            (listed, "https://a.chat.test", "direct"),
            (listed, "https://10.1.2.3", "direct"),
            (listed, "https://otherchat.test", "https://a/"),
            ("ALL_PROXY=a no_proxy=b,*", "https://192.0.2.1", "direct"),
            ("ALL_PROXY=socks5://a NO_PROXY=a.test", "https://a.test", "direct"),
        ] {
            assert_eq!(route(environment, url), expected, "{environment}: {url}");
        }
    }

    #[test]
    fn invalid_proxy_is_an_error_that_names_only_its_variable() {
        for value in ["socks5://u:hunter2@a", "http://u:hunter2@a:port", "http://"] {
            let error = route(&format!("HTTPS_PROXY={value} ALL_PROXY=a"), "https://a.test");
            assert!(
                error.starts_with("HTTPS_PROXY must be") && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
