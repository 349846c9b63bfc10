//! Translates tim's connection settings, which are those of Go's database drivers.

use std::fmt;
use std::path::{Path, PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

const MYSQL_FORM: &str = "dsn must have the form user:password@tcp(host:port)/database";
const POSTGRES_FORM: &str = "dsn must be a postgres:// URL or a list of key=value";

/// An engine's entry in `tim.json`. A `dsn` replaces the other fields.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Fields {
    host: String,
    port: String,
    user: String,
    password: String,
    dbname: String,
    dsn: String,
}

/// The location of a database, and its credentials.
pub(crate) enum Target {
    Sqlite(PathBuf),
    Postgres(Box<PgConnectOptions>),
    MySql(Box<MySqlConnectOptions>),
}

/// Omits the credentials.
impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (socket, host, port, name) = match self {
            Self::Sqlite(path) => return write!(formatter, "{}", path.display()),
            Self::Postgres(it) => (it.get_socket(), it.get_host(), it.get_port(), it.get_database()),
            Self::MySql(it) => (it.get_socket(), it.get_host(), it.get_port(), it.get_database()),
        };
        let name = name.unwrap_or_default();
        match socket {
            Some(socket) => write!(formatter, "{name} at {}", socket.display()),
            None => write!(formatter, "{host}:{port}/{name}"),
        }
    }
}

impl Fields {
    pub(crate) fn sqlite(&self, directory: &Path) -> Target {
        let dsn = if self.dsn.is_empty() {
            &self.dbname
        } else {
            &self.dsn
        };
        let name = dsn.split('?').next().unwrap_or_default();
        let Some(uri) = name.strip_prefix("file:") else {
            return Target::Sqlite(directory.join(name));
        };
        let path = uri
            .strip_prefix("//localhost")
            .or(uri.strip_prefix("//"))
            .unwrap_or(uri);
        Target::Sqlite(directory.join(percent_decode_str(path).decode_utf8_lossy().into_owned()))
    }

    pub(crate) fn postgres(&self) -> Result<Target, String> {
        let url = if self.dsn.is_empty() {
            postgres_url(&[
                ("host", self.host.clone()),
                ("port", self.port.clone()),
                ("user", self.user.clone()),
                ("password", self.password.clone()),
                ("dbname", self.dbname.clone()),
                ("sslmode", "disable".to_owned()),
            ])
        } else if self.dsn.starts_with("postgres://") || self.dsn.starts_with("postgresql://") {
            self.dsn.clone()
        } else {
            postgres_url(&postgres_pairs(&self.dsn).ok_or(POSTGRES_FORM)?)
        };
        let url = url.replace("search_path=", "options[search_path]=");
        let mut options = url
            .parse::<PgConnectOptions>()
            .map_err(|error| error.to_string())?;
        // The default of Go's driver.
        if !url.contains("sslmode=") && options.get_socket().is_none() {
            options = options.ssl_mode(PgSslMode::Require);
        }
        Ok(Target::Postgres(Box::new(options.disable_statement_logging())))
    }

    pub(crate) fn mysql(&self) -> Result<Target, String> {
        let Self {
            host,
            port,
            user,
            password,
            dbname,
            dsn,
        } = self;
        let options = if dsn.is_empty() {
            mysql_options(&format!("{user}:{password}@tcp({host}:{port})/{dbname}"))
        } else {
            mysql_options(dsn)
        };
        let options = options.ok_or(MYSQL_FORM)?;
        Ok(Target::MySql(Box::new(options.disable_statement_logging())))
    }
}

fn postgres_url(pairs: &[(&str, String)]) -> String {
    let parameters: Vec<String> = pairs
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| format!("{key}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
        .collect();
    format!("postgres:///?{}", parameters.join("&"))
}

/// Splits `key=value key='quoted value'`.
fn postgres_pairs(dsn: &str) -> Option<Vec<(&str, String)>> {
    let mut pairs = Vec::new();
    let mut rest = dsn.trim_start();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=')?;
        let quoted = after.trim_start().strip_prefix('\'');
        let mut characters = quoted.unwrap_or(after.trim_start()).chars();
        let mut value = String::new();
        while let Some(character) = characters.next() {
            match character {
                '\\' => value.push(characters.next()?),
                '\'' if quoted.is_some() => break,
                _ if character.is_whitespace() && quoted.is_none() => break,
                _ => value.push(character),
            }
        }
        pairs.push((key.trim(), value));
        rest = characters.as_str().trim_start();
    }
    Some(pairs)
}

/// Parses `user:password@network(address)/database?parameters`, where the password may contain any character.
fn mysql_options(dsn: &str) -> Option<MySqlConnectOptions> {
    let (server, rest) = dsn.rsplit_once('/')?;
    let (database, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    let (credentials, server) = server.rsplit_once('@').unwrap_or(("", server));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (network, address) = match server.split_once('(') {
        Some((network, address)) => (network, address.strip_suffix(')')?),
        None => (server, ""),
    };
    let tls = match parameters.split('&').find_map(|pair| pair.strip_prefix("tls=")) {
        None | Some("false" | "0") => MySqlSslMode::Disabled,
        Some("preferred") => MySqlSslMode::Preferred,
        Some("skip-verify") => MySqlSslMode::Required,
        Some(_) => MySqlSslMode::VerifyIdentity,
    };
    let mut options = MySqlConnectOptions::new()
        .username(user)
        .database(&percent_decode_str(database).decode_utf8_lossy())
        .ssl_mode(tls);
    if !password.is_empty() {
        options = options.password(password);
    }
    match network {
        "unix" => return Some(options.socket(address)),
        "" | "tcp" | "tcp4" | "tcp6" => {}
        _ => return None,
    }
    let split = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
    let (host, port) = split.unwrap_or((address, ""));
    if !port.is_empty() {
        options = options.port(port.parse().ok()?);
    }
    Some(options.host(match host.trim_matches(['[', ']']) {
        "" => "127.0.0.1",
        host => host,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_dsn(dsn: &str) -> Fields {
        Fields {
            dsn: dsn.to_owned(),
            ..Fields::default()
        }
    }

    #[test]
    fn dsns_of_go_drivers_locate_their_database() {
        for (dsn, location) in [
            ("file:a%20b.db?_journal_mode=WAL", "/srv/a b.db"),
            ("file:///data/a.db", "/data/a.db"),
            ("a.db?_busy_timeout=1", "/srv/a.db"),
        ] {
            assert_eq!(with_dsn(dsn).sqlite(Path::new("/srv")).to_string(), location);
        }
        for (dsn, location) in [
            ("u:p@/:(x@tcp(db:3307)/tim?tls=true", "db:3307/tim"),
            ("u@tcp([::1])/tim", "::1:3306/tim"),
            ("u:p@/tim", "127.0.0.1:3306/tim"),
            ("u@unix(/run/my.sock)/tim", "tim at /run/my.sock"),
        ] {
            assert_eq!(with_dsn(dsn).mysql().unwrap().to_string(), location);
        }
        for (dsn, location) in [
            ("postgres://u:p@db:5433/tim?search_path=chat", "db:5433/tim"),
            (
                r"host = db port=5433 dbname='it\'s & more'",
                "db:5433/it's & more",
            ),
        ] {
            assert_eq!(with_dsn(dsn).postgres().unwrap().to_string(), location);
        }
    }
}
