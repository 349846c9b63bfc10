//! Splits `scheme://user:password@host:port,host:port/database?name=value` into its decoded parts.
//!
//! A general URL parser accepts neither several hosts nor libpq's literal `+` and `#`. Errors never quote a
//! value.

use percent_encoding::percent_decode_str;

/// Most hosts in one DSN: each can add one connect timeout to a request.
pub(super) const HOSTS_MAX: usize = 8;

/// The parts of a DSN. Absent ones are empty.
#[derive(Debug, Default)]
pub(super) struct Url {
    pub(super) user: String,
    pub(super) password: Option<String>,
    /// At least one.
    pub(super) hosts: Vec<String>,
    /// One per host.
    pub(super) ports: Vec<String>,
    pub(super) database: String,
    pub(super) parameters: Vec<Parameter>,
}

#[derive(Debug)]
pub(super) struct Parameter {
    /// As written.
    pub(super) name: String,
    pub(super) value: String,
    /// False if the name might be part of a password that was not percent-encoded.
    quotable: bool,
}

impl Parameter {
    /// The name in lower case without `-` and `_`: drivers disagree on the spelling.
    pub(super) fn key(&self) -> String {
        self.name.replace(['-', '_'], "").to_ascii_lowercase()
    }

    /// The error for an unknown name.
    pub(super) fn unknown(&self, supported: &str) -> String {
        let name = if self.quotable { &self.name } else { "***" };
        format!("unsupported parameter {name}; remove it or use one of: {supported}")
    }

    /// The error for an unsupported value.
    pub(super) fn expected(&self, values: &str) -> String {
        format!(
            "parameter {} has an unsupported value; expected {values}",
            self.name
        )
    }

    pub(super) fn number(&self) -> Result<u32, String> {
        self.value.parse().map_err(|_| self.expected("a whole number"))
    }

    /// Accepts only `values`, which describe what the driver does anyway.
    pub(super) fn one_of(&self, values: &[&str]) -> Result<(), String> {
        if values.iter().any(|value| value.eq_ignore_ascii_case(&self.value)) {
            Ok(())
        } else {
            Err(self.expected(&values.join(" or ")))
        }
    }
}

pub(super) fn parse(text: &str) -> Result<Url, String> {
    let (_, rest) = text
        .split_once("://")
        .ok_or("expected scheme://user@host:port/database")?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    if path.contains('@') {
        return Err("percent-encode special characters, for example / as %2F and @ as %40".to_owned());
    }
    let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = match credentials.split_once(':') {
        Some((user, password)) => (user, Some(password).filter(|password| !password.is_empty())),
        None => (credentials, None),
    };
    let mut url = Url {
        user: decode(user)?,
        password: password.map(decode).transpose()?,
        database: decode(path)?,
        ..Url::default()
    };
    for address in hosts.split(',') {
        let (host, port) = split_address(address)?;
        url.hosts.push(decode(host)?);
        url.ports.push(port.to_owned());
    }
    let mut quotable = !query.contains('@');
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair
            .split_once('=')
            .ok_or("a parameter has no value, expected name=value")?;
        let name = decode(name)?;
        let is_secret = name.to_ascii_lowercase().ends_with("password");
        // Tools that form-encode a DSN write the spaces between server options as `+`.
        let value = if name == "options" {
            decode(&value.replace('+', " "))?
        } else {
            decode(value)?
        };
        url.parameters.push(Parameter {
            name,
            value,
            quotable,
        });
        quotable &= !is_secret;
    }
    Ok(url)
}

fn split_address(address: &str) -> Result<(&str, &str), &'static str> {
    const INVALID: &str = "invalid host; write an IPv6 address as [::1]:5432";
    let Some(bracketed) = address.strip_prefix('[') else {
        let (host, port) = address.split_once(':').unwrap_or((address, ""));
        return if port.contains(':') {
            Err(INVALID)
        } else {
            Ok((host, port))
        };
    };
    match bracketed.split_once(']').ok_or(INVALID)? {
        (host, "") => Ok((host, "")),
        (host, rest) => Ok((host, rest.strip_prefix(':').ok_or(INVALID)?)),
    }
}

fn decode(text: &str) -> Result<String, String> {
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if !decoded.contains('\0') => Ok(decoded.into_owned()),
        _ => Err("invalid percent-encoding".to_owned()),
    }
}

impl Url {
    /// Each host with its port, if one is given. A single port applies to all hosts.
    pub(super) fn addresses(&self) -> Result<Vec<(&str, Option<u16>)>, String> {
        if self.hosts.len() > HOSTS_MAX {
            return Err(format!("more than {HOSTS_MAX} hosts"));
        }
        if self.ports.len() != 1 && self.ports.len() != self.hosts.len() {
            return Err("expected one port, or one port per host".to_owned());
        }
        let pairs = self.hosts.iter().zip(self.ports.iter().cycle());
        pairs
            .map(|(host, port)| match port.parse::<u16>() {
                _ if port.is_empty() => Ok((host.as_str(), None)),
                Ok(port) if port > 0 => Ok((host.as_str(), Some(port))),
                _ => Err("the port is not a number from 1 to 65535".to_owned()),
            })
            .collect()
    }
}

/// `host:port`, with an IPv6 address in brackets.
pub(super) fn place(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
