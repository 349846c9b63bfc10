//! Protection against server-side request forgery (SSRF) through URLs that users supply.
//!
//! Check the URL with a [`Policy`]. Unless the target is exempt, connect through the `Resolver`. Follow no
//! redirects.

mod address;
mod resolver;

pub use address::is_global;
pub(crate) use resolver::Resolver;

use hyper::Uri;

const URL_BYTES_MAX: usize = 2_048;

/// Why a URL may not be requested. The messages do not quote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Forbidden {
    /// Longer than 2,048 bytes.
    #[error("the URL is longer than {URL_BYTES_MAX} bytes")]
    TooLong,
    /// Not an absolute URL.
    #[error("the URL is malformed")]
    Malformed,
    /// Has a user name or password.
    #[error("the URL must not contain a user name or password")]
    Userinfo,
    /// Not `https`.
    #[error("the URL must start with https://")]
    Scheme,
    /// Not port 443.
    #[error("the URL must use port 443")]
    Port,
    /// The host is an IP address in some notation.
    #[error("the URL must have a domain name, not an IP address")]
    IpLiteral,
    /// The host is not on the allowlist.
    #[error("the URL's host is not on the allowlist")]
    Host,
    /// DNS returned an address that is not globally routable.
    #[error("the URL's host resolves to a non-global IP address")]
    NonGlobalAddress,
}

/// The URLs that may be requested.
#[derive(Debug, Clone)]
pub struct Policy {
    hosts: Vec<String>,
    exempt_origins: Vec<String>,
}

/// A URL that passed the policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The URL to request, rebuilt from the parts that were checked.
    pub uri: Uri,
    /// Scheme, host and any non-default port, in lower case.
    pub origin: String,
    /// The allowed domain or exempt origin that matched. Unlike the host, users cannot choose it.
    pub service: String,
    /// Whether the origin is exempt, and may therefore resolve to any address.
    pub is_exempt: bool,
}

impl Policy {
    /// Allows the domains in `hosts` with their subdomains, and exactly the `exempt_origins`.
    #[must_use]
    pub fn new(hosts: &[String], exempt_origins: &[String]) -> Self {
        let origins = exempt_origins.iter().filter_map(|url| origin(&url.parse().ok()?));
        Self {
            hosts: hosts.iter().map(|host| host.to_ascii_lowercase()).collect(),
            exempt_origins: origins.collect(),
        }
    }

    /// Checks a URL without resolving its host.
    ///
    /// # Errors
    /// The first rule that the URL breaks.
    pub fn check(&self, url: &str) -> Result<Target, Forbidden> {
        if url.len() > URL_BYTES_MAX {
            return Err(Forbidden::TooLong);
        }
        if !url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
            return Err(Forbidden::Malformed);
        }
        let uri: Uri = url.parse().map_err(|_| Forbidden::Malformed)?;
        let origin = origin(&uri).ok_or(Forbidden::Malformed)?;
        if origin.contains('@') {
            return Err(Forbidden::Userinfo);
        }
        let is_exempt = self.exempt_origins.contains(&origin);
        let service = if is_exempt {
            origin.as_str()
        } else {
            self.entry_for(https_domain(&origin)?).ok_or(Forbidden::Host)?
        };
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let uri = format!("{origin}{}{query}", uri.path()).parse();
        Ok(Target {
            uri: uri.map_err(|_| Forbidden::Malformed)?,
            service: service.to_owned(),
            origin,
            is_exempt,
        })
    }

    fn entry_for(&self, domain: &str) -> Option<&str> {
        self.hosts.iter().map(String::as_str).find(|host| {
            let prefix = domain.strip_suffix(*host);
            prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
        })
    }
}

/// Works on the authority's text, because `Uri::port` ignores a port that it cannot parse.
fn origin(uri: &Uri) -> Option<String> {
    let scheme = uri.scheme_str()?;
    let default_port = if scheme == "http" { ":80" } else { ":443" };
    let authority = uri.authority()?.as_str();
    let authority = authority.strip_suffix(default_port).unwrap_or(authority);
    Some(format!("{scheme}://{authority}").to_ascii_lowercase())
}

/// Returns the host of an origin that consists of `https://` and a domain name.
fn https_domain(origin: &str) -> Result<&str, Forbidden> {
    let host = origin.strip_prefix("https://").ok_or(Forbidden::Scheme)?;
    if host.starts_with('[') {
        return Err(Forbidden::IpLiteral);
    }
    if host.contains(':') {
        return Err(Forbidden::Port);
    }
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    if !host.split('.').all(is_label) {
        return Err(Forbidden::Malformed);
    }
    // Resolvers also accept decimal, octal and hexadecimal IPv4 addresses. No top-level domain starts with a
    // digit.
    let last = host.rsplit('.').next().unwrap_or(host);
    if last.starts_with(|first: char| first.is_ascii_digit()) {
        Err(Forbidden::IpLiteral)
    } else {
        Ok(host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(url: &str) -> Result<Target, Forbidden> {
        let exempt = ["http://Relay.test:8080/", "https://192.0.2.1:443"].map(str::to_owned);
        Policy::new(&["Push.test".to_owned()], &exempt).check(url)
    }

    #[test]
    fn allowed_urls_are_normalised() {
        for (url, normalised, is_exempt) in [
            (
                "https://push.test/a/B?c=%2F@",
                "https://push.test/a/B?c=%2F@",
                false,
            ),
            ("HTTPS://EU-1.Push.test:443?a", "https://eu-1.push.test/?a", false),
            ("http://relay.test:8080/a", "http://relay.test:8080/a", true),
            ("https://192.0.2.1/a", "https://192.0.2.1/a", true),
        ] {
            let target = check(url).unwrap();
            assert_eq!(target.uri.to_string(), normalised);
            assert!(normalised.starts_with(&format!("{}/", target.origin)));
            assert_eq!(target.is_exempt, is_exempt, "{url}");
            assert_eq!(
                target.service,
                if is_exempt {
                    target.origin.as_str()
                } else {
                    "push.test"
                }
            );
        }
    }

    #[test]
    fn forbidden_urls_are_refused_with_the_rule() {
        use Forbidden::*;
        let long = format!("https://push.test/{}", "a".repeat(URL_BYTES_MAX));
        for (url, rule) in [
            (long.as_str(), TooLong),
            ("", Malformed),
            ("push.test", Malformed),
            ("/push.test", Malformed),
            ("https://push.test/a b", Malformed),
            ("https://push.test/\r\nHost:other.test", Malformed),
            ("https://other.test#.push.test", Malformed),
            ("https://other.test\\.push.test/", Malformed),
            ("https://other.test%2F.push.test/", Malformed),
            ("https://.push.test/", Malformed),
            ("https://push.test./", Malformed),
            ("https://pü.push.test/", Malformed),
            ("https://push.test@other.test/", Userinfo),
            ("https://a:b@push.test/", Userinfo),
            ("http://a@relay.test:8080/", Userinfo),
            ("http://push.test/", Scheme),
            ("ftp://push.test/", Scheme),
            ("http://relay.test:8081/", Scheme),
            ("http://a.relay.test:8080/", Scheme),
            ("https://relay.test:8080/", Port),
            ("https://push.test:8443/", Port),
            ("https://push.test:65979/", Port),
            ("https://192.0.2.2/", IpLiteral),
            ("https://3221225986/", IpLiteral),
            ("https://0xc0.0.2.0x2/", IpLiteral),
            ("https://[2001:db8::1]/", IpLiteral),
            ("https://otherpush.test/", Host),
            ("https://push.test.other.test/", Host),
            ("https://other.test/.push.test", Host),
            ("https://other.test?.push.test", Host),
            ("https://localhost/", Host),
        ] {
            assert_eq!(check(url), Err(rule), "{url}");
        }
    }
}
