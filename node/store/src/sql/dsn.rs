//! Parses DSNs, and redacts them for display.
//!
//! The schemes are `sqlite:PATH` and `sqlite://PATH`, `postgres://` and `postgresql://`, `mysql://` and
//! `mariadb://`. Errors and [`Dsn::shown`] hide the password, even if the DSN is malformed. Every parameter
//! is either honoured or rejected.

mod mysql;
mod postgres;
mod url;

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

/// The supported schemes, as error messages list them.
pub const KNOWN_SCHEMES: &str = "sqlite, postgres, postgresql, mysql, mariadb";

/// Longest connect timeout that a DSN may set, in seconds.
const CONNECT_TIMEOUT_MAX: u32 = 600;

/// A family of database engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Engine {
    /// A SQLite file on this machine.
    Sqlite,
    /// PostgreSQL. Known products that only speak its protocol are refused when connected.
    Postgres,
    /// MySQL or MariaDB. The handshake distinguishes them.
    MySql,
}

impl Engine {
    /// `db.system.name` of telemetry.
    #[must_use]
    pub fn system_name(self) -> &'static str {
        match self {
            Self::Sqlite => "sqlite",
            Self::Postgres => "postgresql",
            Self::MySql => "mysql",
        }
    }
}

/// Why a DSN is invalid. Retrying does not help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadDsn {
    /// The part before the first colon is not a known scheme.
    #[error("\"{shown}\" has an unknown scheme. Known: {KNOWN_SCHEMES}")]
    UnknownScheme {
        /// The DSN without its password.
        shown: String,
    },
    /// The scheme is known, but the rest is invalid.
    #[error("\"{shown}\": {reason}")]
    Malformed {
        /// The DSN without its password.
        shown: String,
        /// The problem, without values that could be secret.
        reason: String,
    },
}

/// A parsed DSN.
#[derive(Clone)]
pub struct Dsn {
    shown: String,
    place: String,
    engine: Engine,
    pub(crate) target: Target,
}

/// The connection target of a DSN.
#[derive(Clone)]
pub(crate) enum Target {
    Sqlite(PathBuf),
    Server(Server),
}

/// A database on PostgreSQL or MySQL.
#[derive(Clone, Default)]
pub(crate) struct Server {
    /// In the order of the DSN.
    pub(crate) hosts: Vec<Host>,
    pub(crate) role: Role,
    /// Overrides the configured timeout.
    pub(crate) connect_timeout: Option<Duration>,
    /// Keep no session state, even if no pooler is detected.
    pub(crate) stateless: bool,
    /// PostgreSQL's TCP keepalive settings and their values.
    pub(crate) keepalive: Vec<(&'static str, u32)>,
    /// Certificates and keys that the driver reads.
    pub(crate) files: Vec<String>,
    /// Whether the DSN has `sslmode` or `ssl-mode`.
    pub(crate) states_ssl_mode: bool,
}

/// One address of a database.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) place: String,
    pub(crate) options: Options,
}

/// The driver's options. Their `Debug` output would contain the password.
#[derive(Clone)]
pub(crate) enum Options {
    Postgres(Box<PgConnectOptions>),
    MySql(Box<MySqlConnectOptions>),
}

/// Which servers are acceptable: libpq's `target_session_attrs`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    Any,
    ReadWrite,
    Primary,
    ReadOnly,
    Standby,
}

impl Server {
    fn place(&self) -> String {
        let places: Vec<&str> = self.hosts.iter().map(|host| host.place.as_str()).collect();
        places.join(",")
    }

    fn needs_file(&mut self, path: &str) {
        if !path.is_empty() {
            self.files.push(path.to_owned());
        }
    }

    /// For 0, which means "no limit" in libpq, the configured timeout applies.
    fn set_connect_timeout(&mut self, parameter: &url::Parameter) -> Result<(), String> {
        self.connect_timeout = match parameter.number()? {
            0 => None,
            seconds @ 1..=CONNECT_TIMEOUT_MAX => Some(Duration::from_secs(seconds.into())),
            _ => return Err(parameter.expected(&format!("at most {CONNECT_TIMEOUT_MAX} seconds"))),
        };
        Ok(())
    }
}

/// Returns whether a host is a Unix socket or on loopback.
fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.starts_with('/')
        || host.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.is_loopback())
}

impl fmt::Debug for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.place())
    }
}

impl Dsn {
    /// Requires TLS and a certificate for the host's name from each remote host, unless the DSN states a
    /// mode. The driver trusts the public authorities even beside a named one, so the name must be checked.
    pub(crate) fn verified_by_default(mut self) -> Self {
        if let Target::Server(server) = &mut self.target
            && !server.states_ssl_mode
        {
            for host in &mut server.hosts {
                match &mut host.options {
                    Options::Postgres(options)
                        if options.get_socket().is_none() && !is_local(options.get_host()) =>
                    {
                        **options = PgConnectOptions::clone(options).ssl_mode(PgSslMode::VerifyFull);
                    }
                    Options::MySql(options)
                        if options.get_socket().is_none() && !is_local(options.get_host()) =>
                    {
                        **options =
                            MySqlConnectOptions::clone(options).ssl_mode(MySqlSslMode::VerifyIdentity);
                    }
                    Options::Postgres(_) | Options::MySql(_) => {}
                }
            }
        }
        self
    }

    /// Returns whether a remote host is accepted without a certificate for its name. Checking the chain is
    /// not enough, because any certificate of a public authority passes that.
    pub(crate) fn is_unverified(&self) -> bool {
        let Target::Server(server) = &self.target else {
            return false;
        };
        server.hosts.iter().any(|host| match &host.options {
            Options::Postgres(options) => {
                options.get_socket().is_none()
                    && !is_local(options.get_host())
                    && !matches!(options.get_ssl_mode(), PgSslMode::VerifyFull)
            }
            Options::MySql(options) => {
                options.get_socket().is_none()
                    && !is_local(options.get_host())
                    && !matches!(options.get_ssl_mode(), MySqlSslMode::VerifyIdentity)
            }
        })
    }

    #[must_use]
    pub fn engine(&self) -> Engine {
        self.engine
    }

    /// Returns the DSN with its password hidden.
    #[must_use]
    pub fn shown(&self) -> &str {
        &self.shown
    }

    /// Returns the location: `host:port` for each host, or the path of the socket or file.
    #[must_use]
    pub fn place(&self) -> &str {
        &self.place
    }
}

impl fmt::Debug for Dsn {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.shown)
    }
}

impl FromStr for Dsn {
    type Err = BadDsn;

    fn from_str(text: &str) -> Result<Self, BadDsn> {
        let text = text.trim();
        let shown = hide_password(text);
        let malformed = |reason: String| BadDsn::Malformed {
            shown: shown.clone(),
            reason,
        };
        let scheme = text.split_once(':').map_or("", |(scheme, _)| scheme);
        let (engine, target) = match scheme {
            "sqlite" => {
                let path = sqlite_path(text).map_err(str::to_owned);
                (Engine::Sqlite, path.map(Target::Sqlite))
            }
            "postgres" | "postgresql" => {
                let server = url::parse(text).and_then(postgres::read);
                (Engine::Postgres, server.map(Target::Server))
            }
            "mysql" | "mariadb" => {
                let server = url::parse(text).and_then(|url| mysql::read(&url));
                (Engine::MySql, server.map(Target::Server))
            }
            _ => return Err(BadDsn::UnknownScheme { shown }),
        };
        let target = target.map_err(malformed)?;
        let place = match &target {
            Target::Sqlite(path) => path.display().to_string(),
            Target::Server(server) => server.place(),
        };
        Ok(Self {
            shown,
            place,
            engine,
            target,
        })
    }
}

const NO_DATABASE: &str = "missing database name, expected scheme://user@host:port/DATABASE";

/// Parses `sqlite:PATH` or `sqlite://PATH`, with an absolute or relative path and no parameters.
fn sqlite_path(text: &str) -> Result<PathBuf, &'static str> {
    let rest = text.trim_start_matches("sqlite:");
    let path = rest.strip_prefix("//").unwrap_or(rest);
    if path.is_empty() {
        return Err("missing file path, expected sqlite:PATH");
    }
    if path.starts_with(':') {
        return Err("an in-memory database would lose messages, expected sqlite:PATH");
    }
    if path.contains('?') {
        return Err("takes no parameters, expected sqlite:PATH");
    }
    Ok(PathBuf::from(path))
}

/// Hides the password and all parameters, any of which may be a secret under another name.
///
/// It accepts any text, because a mistyped DSN also holds a password.
#[must_use]
pub fn hide_password(text: &str) -> String {
    // These start the parameters of a URL, a JDBC string or a list of keywords.
    const SEPARATORS: [char; 4] = ['?', ';', '&', '='];
    let start = match text.split_once(':') {
        Some((scheme, rest)) if rest.starts_with("//") && !scheme.contains(SEPARATORS) => scheme.len() + 3,
        _ => 0,
    };
    let (scheme, rest) = text.split_at(start);
    let (address, parameters) = rest.split_at(rest.find(SEPARATORS).unwrap_or(rest.len()));
    if parameters.contains('@') {
        // The separator may be part of a password that was not percent-encoded.
        return format!("{scheme}***");
    }
    let address = match address.rsplit_once('@') {
        Some((credentials, host)) => match credentials.split_once(':') {
            Some((user, _)) => format!("{user}:***@{host}"),
            None => address.to_owned(),
        },
        None => address.to_owned(),
    };
    match parameters.chars().next() {
        Some(separator) => format!("{scheme}{address}{separator}***"),
        None => format!("{scheme}{address}"),
    }
}

#[cfg(test)]
mod tests;
