//! Server addresses.

use std::fmt;
use std::str::FromStr;

use hyper::Uri;

/// The WebSocket path for an address without one.
const DEFAULT_PATH: &str = "/tim";
/// The port for an address with neither a scheme nor a port.
const DEFAULT_PORT: u16 = 5080;

const fn scheme_port(tls: bool) -> u16 {
    if tls { 443 } else { 80 }
}

/// The address of one client listener: `ws://host:port`, `wss://host:port`, or just `host:port`.
///
/// As in a browser, a URL without a port uses that of its scheme: 80 or 443. A bare host uses 5080.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Address {
    tls: bool,
    host: String,
    port: u16,
    path: String,
}

impl Address {
    /// Whether the connection is encrypted.
    #[must_use]
    pub const fn tls(&self) -> bool {
        self.tls
    }

    /// Returns the host name or IP address. An IPv6 address has no brackets.
    #[must_use]
    pub fn host(&self) -> &str {
        self.host.trim_start_matches('[').trim_end_matches(']')
    }

    /// Returns the port.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// The path prefix that a reverse proxy adds to the server's routes: `/im` for `ws://host/im/tim` and for
    /// `ws://host/im/`. Empty for any other path.
    #[must_use]
    pub fn prefix(&self) -> &str {
        let path = self.path.as_str();
        let prefix = path.strip_suffix(DEFAULT_PATH).or_else(|| path.strip_suffix('/'));
        prefix.unwrap_or_default()
    }

    /// Host and port as a browser sends them in a `Host` header, which omits the scheme's port.
    pub(crate) fn authority(&self) -> String {
        if self.port == scheme_port(self.tls) {
            self.host.clone()
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// The path of the WebSocket.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the `Origin` that a page of this server would send. Upstream tim requires one.
    pub(crate) fn origin(&self) -> String {
        format!(
            "{}://{}",
            if self.tls { "https" } else { "http" },
            self.authority()
        )
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            tls,
            host,
            port,
            path,
        } = self;
        write!(
            formatter,
            "{}://{host}:{port}{path}",
            if *tls { "wss" } else { "ws" }
        )
    }
}

/// The text is not a valid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid server address \"{text}\"; expected ws://host:port, wss://host:port or host:port")]
pub struct AddressError {
    text: String,
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let refused = || AddressError {
            text: text.to_owned(),
        };
        let has_scheme = text.contains("://");
        let full = if has_scheme {
            text.to_owned()
        } else {
            format!("ws://{text}")
        };
        let uri: Uri = full.parse().map_err(|_| refused())?;
        let tls = match uri.scheme_str() {
            Some("ws" | "http") => false,
            Some("wss" | "https") => true,
            _ => return Err(refused()),
        };
        let host = uri
            .host()
            .filter(|host| !host.is_empty())
            .ok_or_else(refused)?
            .to_owned();
        // Only a port may follow the host.
        let after_host = uri
            .authority()
            .and_then(|authority| authority.as_str().strip_prefix(&host));
        if !after_host.is_some_and(str::is_empty) && uri.port_u16().is_none() {
            return Err(refused());
        }
        let path = if matches!(uri.path(), "" | "/") {
            DEFAULT_PATH
        } else {
            uri.path()
        };
        let default_port = if has_scheme {
            scheme_port(tls)
        } else {
            DEFAULT_PORT
        };
        Ok(Self {
            tls,
            host,
            port: uri.port_u16().unwrap_or(default_port),
            path: path.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_are_read() {
        for (text, shown) in [
            ("ws://127.0.0.1:5081", "ws://127.0.0.1:5081/tim"),
            ("ws://chat.example/", "ws://chat.example:80/tim"),
            ("chat.example", "ws://chat.example:5080/tim"),
            ("wss://chat.example:443/other", "wss://chat.example:443/other"),
            ("localhost:7000", "ws://localhost:7000/tim"),
            ("https://chat.example", "wss://chat.example:443/tim"),
            ("ws://[::1]:9/tim", "ws://[::1]:9/tim"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), shown);
        }
        assert_eq!("ws://[::1]:9".parse::<Address>().unwrap().host(), "::1");
        assert_eq!("wss://a/tim".parse::<Address>().unwrap().origin(), "https://a");
    }

    #[test]
    fn the_prefix_is_the_path_before_the_servers_routes() {
        for (path, prefix) in [
            ("", ""),
            ("/tim", ""),
            ("/a/im/tim", "/a/im"),
            ("/im/", "/im"),
            ("/ws/chat", ""),
        ] {
            let address: Address = format!("ws://chat.example{path}").parse().unwrap();
            assert_eq!(address.prefix(), prefix, "{path}");
        }
    }

    #[test]
    fn invalid_address_is_named_in_the_error() {
        for text in [
            "",
            "ftp://a",
            "ws://",
            "a b",
            "ws://a:99999",
            "ws://me@a",
            "ws://a:",
        ] {
            let error = text.parse::<Address>().unwrap_err().to_string();
            assert!(error.contains("expected ws://host:port"), "{error}");
        }
    }
}
