//! PostgreSQL DSNs, with the meaning that libpq gives them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};

use super::url::{Parameter, Url, place};
use super::{Host, NO_DATABASE, Options, Role, Server};
use crate::sql::connection::STATEMENT_CACHE;

const SUPPORTED: &str = "sslmode, sslrootcert, sslcert, sslkey, host, hostaddr, port, dbname, user, password, \
    target_session_attrs, connect_timeout, application_name, options, keepalives_idle, keepalives_interval, \
    keepalives_count, tcp_user_timeout, pgbouncer, statement-cache-capacity";

/// The parsed parameters.
#[derive(Default)]
struct Settings {
    server: Server,
    /// Passed on to the driver's own parser, which also reads the `PG*` variables and `.pgpass`.
    passed: Vec<(String, String)>,
    hosts: Option<Vec<String>>,
    addresses: Option<Vec<String>>,
    ports: Option<Vec<String>>,
    ssl_mode: Option<PgSslMode>,
    root_certificate: Option<String>,
    fallback_name: Option<String>,
    cache: Option<usize>,
    keepalive: BTreeMap<&'static str, u32>,
    keepalive_off: bool,
}

pub(super) fn read(mut url: Url) -> Result<Server, String> {
    let mut settings = Settings::default();
    settings.pass("user", &url.user);
    settings.pass("password", url.password.as_deref().unwrap_or_default());
    settings.pass("dbname", &url.database);
    for parameter in &url.parameters {
        settings.read(parameter)?;
    }
    let ssl_mode = settings.effective_ssl_mode()?;
    url.hosts = settings.hosts.take().unwrap_or(url.hosts);
    url.ports = settings.ports.take().unwrap_or(url.ports);
    if let Some(addresses) = settings.addresses.take() {
        if matches!(ssl_mode, Some(PgSslMode::VerifyFull)) && url.hosts.iter().any(|host| !host.is_empty()) {
            return Err(
                "hostaddr cannot be combined with host and sslmode=verify-full; remove hostaddr".to_owned(),
            );
        }
        url.hosts = addresses;
    }
    for (host, port) in url.addresses()? {
        let host = settings.host(host, port, ssl_mode)?;
        settings.server.hosts.push(host);
    }
    if !settings.keepalive_off {
        settings.server.keepalive = settings.keepalive.into_iter().collect();
    }
    settings.server.stateless |= settings.cache == Some(0);
    Ok(settings.server)
}

impl Settings {
    fn pass(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.passed.push((name.to_owned(), value.to_owned()));
        }
    }

    fn read(&mut self, parameter: &Parameter) -> Result<(), String> {
        let value = parameter.value.as_str();
        let list = || Some(value.split(',').map(str::to_owned).collect());
        match parameter.key().as_str() {
            "host" => self.hosts = list(),
            "hostaddr" => self.addresses = list(),
            "port" => self.ports = list(),
            key @ ("user" | "password" | "dbname" | "options") => self.pass(key, value),
            _ if parameter.name.starts_with("options[") && parameter.name.ends_with(']') => {
                self.pass(&parameter.name, value);
            }
            "applicationname" => self.pass("application_name", value),
            "fallbackapplicationname" => self.fallback_name = Some(value.to_owned()),
            "sslmode" => {
                self.server.states_ssl_mode = true;
                let values = "disable, allow, prefer, require, verify-ca or verify-full";
                self.ssl_mode = Some(value.parse().map_err(|_| parameter.expected(values))?);
            }
            "ssl" => {
                parameter.one_of(&["true"])?;
                self.ssl_mode.get_or_insert(PgSslMode::Require);
            }
            "sslrootcert" | "sslca" => {
                self.root_certificate = Some(value.to_owned()).filter(|_| !value.is_empty())
            }
            key @ ("sslcert" | "sslkey") => self.pass_file(key, value),
            "sslpassword" => return Err("sslpassword is not supported; use an unencrypted sslkey".to_owned()),
            "targetsessionattrs" => self.server.role = role(parameter)?,
            "connecttimeout" => self.server.set_connect_timeout(parameter)?,
            "pgbouncer" => {
                parameter.one_of(&["true", "false"])?;
                self.server.stateless = value.eq_ignore_ascii_case("true");
            }
            "statementcachecapacity" => self.cache = Some(parameter.number()? as usize),
            "keepalives" => self.keepalive_off = parameter.number()? == 0,
            "keepalivesidle" => self.set_keepalive("tcp_keepalives_idle", parameter)?,
            "keepalivesinterval" => self.set_keepalive("tcp_keepalives_interval", parameter)?,
            "keepalivescount" => self.set_keepalive("tcp_keepalives_count", parameter)?,
            "tcpusertimeout" => self.set_keepalive("tcp_user_timeout", parameter)?,
            "clientencoding" => parameter.one_of(&["UTF8", "UTF-8", "auto"])?,
            // Merely turning these off would leave the server unauthenticated.
            "channelbinding" | "gssencmode" if value.eq_ignore_ascii_case("require") => {
                return Err(format!(
                    "parameter {}=require is not supported; remove it and set sslmode=verify-full, which authenticates the \
                     server by its certificate",
                    parameter.name
                ));
            }
            "channelbinding" | "gssencmode" => parameter.one_of(&["disable", "prefer"])?,
            "loadbalancehosts" => parameter.one_of(&["disable"])?,
            "sslnegotiation" => parameter.one_of(&["postgres"])?,
            "sslcompression" => parameter.one_of(&["0"])?,
            "sslsni" => parameter.one_of(&["1"])?,
            _ => return Err(parameter.unknown(SUPPORTED)),
        }
        Ok(())
    }

    /// The driver does not expose its socket, so the server's end sends the keepalive probes.
    fn set_keepalive(&mut self, setting: &'static str, parameter: &Parameter) -> Result<(), String> {
        self.keepalive.insert(setting, parameter.number()?);
        Ok(())
    }

    fn pass_file(&mut self, name: &str, path: &str) {
        self.pass(name, path);
        self.server.needs_file(path);
    }

    /// Naming a CA implies verification, unless TLS is disabled.
    fn effective_ssl_mode(&mut self) -> Result<Option<PgSslMode>, String> {
        let root = self.root_certificate.take();
        Ok(match (root.as_deref(), self.ssl_mode) {
            (_, Some(PgSslMode::Disable)) => {
                self.server.files.clear();
                self.ssl_mode
            }
            (Some("system"), None | Some(PgSslMode::VerifyFull)) => Some(PgSslMode::VerifyFull),
            (Some("system"), _) => return Err("sslrootcert=system requires sslmode=verify-full".to_owned()),
            (Some(path), mode) => {
                self.pass_file("sslrootcert", path);
                let is_full = matches!(mode, Some(PgSslMode::VerifyFull));
                Some(if is_full {
                    PgSslMode::VerifyFull
                } else {
                    PgSslMode::VerifyCa
                })
            }
            // The driver would never use TLS.
            (None, Some(PgSslMode::Allow)) => Some(PgSslMode::Prefer),
            (None, mode) => mode,
        })
    }

    fn host(&self, host: &str, port: Option<u16>, ssl_mode: Option<PgSslMode>) -> Result<Host, String> {
        let port = port.map(|port| port.to_string()).unwrap_or_default();
        let passed = self
            .passed
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let mut text = "postgres:///?".to_owned();
        for (name, value) in passed.chain([("host", host), ("port", port.as_str())]) {
            if !value.is_empty() {
                let [name, value] = [name, value].map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC));
                let _ = write!(text, "{name}={value}&");
            }
        }
        let mut options: PgConnectOptions = text
            .parse()
            .map_err(|_| "invalid format, expected scheme://user@host:port/database")?;
        if options.get_database().is_none_or(str::is_empty) {
            return Err(NO_DATABASE.to_owned());
        }
        if options.get_application_name().is_none() {
            options = options.application_name(self.fallback_name.as_deref().unwrap_or("tim-node"));
        }
        let host = options.get_socket().map_or_else(
            || options.get_host().to_owned(),
            |path| path.display().to_string(),
        );
        let place = place(&host, options.get_port());
        // PostgreSQL has no TLS on Unix sockets, and libpq does not request it.
        let ssl_mode = if host.starts_with('/') {
            Some(PgSslMode::Disable)
        } else {
            ssl_mode
        };
        if let Some(mode) = ssl_mode {
            options = options.ssl_mode(mode);
        }
        let options = options
            // PgBouncer rejects this startup parameter, and no statement returns a float.
            .extra_float_digits(None)
            // With capacity 0 the driver would never deallocate a named statement.
            .statement_cache_capacity(self.cache.filter(|cache| *cache > 0).unwrap_or(STATEMENT_CACHE))
            .disable_statement_logging();
        Ok(Host {
            place,
            options: Options::Postgres(Box::new(options)),
        })
    }
}

fn role(parameter: &Parameter) -> Result<Role, String> {
    match parameter.value.as_str() {
        "any" => Ok(Role::Any),
        "read-write" => Ok(Role::ReadWrite),
        "primary" => Ok(Role::Primary),
        "read-only" => Ok(Role::ReadOnly),
        "standby" => Ok(Role::Standby),
        _ => Err(parameter.expected("any, read-write, primary, read-only or standby")),
    }
}
