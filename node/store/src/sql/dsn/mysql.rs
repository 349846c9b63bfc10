//! MySQL and MariaDB DSNs, with the meaning that the `mysql` client gives their options.

use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};

use super::url::{Url, place};
use super::{Host, NO_DATABASE, Options, Server};
use crate::sql::connection::STATEMENT_CACHE;

const SUPPORTED: &str = "ssl-mode, ssl-ca, ssl-cert, ssl-key, socket, user, password, connect-timeout, charset, \
    collation, timezone, statement-cache-capacity";

pub(super) fn read(url: &Url) -> Result<Server, String> {
    let addresses = url.addresses()?;
    if url.database.is_empty() {
        return Err(NO_DATABASE.to_owned());
    }
    let mut server = Server::default();
    let options = shared_options(url, &mut server)?;
    for (host, port) in addresses {
        let mut options = options.clone();
        if host.starts_with('/') {
            options = options.socket(host);
        } else if !host.is_empty() {
            options = options.host(host);
        }
        if let Some(port) = port {
            options = options.port(port);
        }
        server.hosts.push(Host {
            place: match options.get_socket() {
                Some(path) => path.display().to_string(),
                None => place(options.get_host(), options.get_port()),
            },
            options: Options::MySql(Box::new(options)),
        });
    }
    Ok(server)
}

/// The options that apply to every host.
fn shared_options(url: &Url, server: &mut Server) -> Result<MySqlConnectOptions, String> {
    let mut options = MySqlConnectOptions::new()
        .database(&url.database)
        .statement_cache_capacity(STATEMENT_CACHE)
        .disable_statement_logging();
    if !url.user.is_empty() {
        options = options.username(&url.user);
    }
    if let Some(password) = &url.password {
        options = options.password(password);
    }
    let mut has_ca = false;
    for parameter in &url.parameters {
        let key = parameter.key();
        let value = parameter.value.as_str();
        if matches!(key.as_str(), "sslca" | "sslcert" | "sslkey") {
            server.needs_file(value);
        }
        has_ca |= key == "sslca";
        options = match key.as_str() {
            "sslmode" => {
                server.states_ssl_mode = true;
                let values = "DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY";
                options.ssl_mode(value.parse().map_err(|_| parameter.expected(values))?)
            }
            "sslca" => options.ssl_ca(value),
            "sslcert" => options.ssl_client_cert(value),
            "sslkey" => options.ssl_client_key(value),
            "socket" => options.socket(value),
            "user" => options.username(value),
            "password" => options.password(value),
            "charset" => options.charset(value),
            "collation" => options.collation(value),
            "timezone" => options.timezone(value.to_owned()),
            "statementcachecapacity" => options.statement_cache_capacity(parameter.number()? as usize),
            "connecttimeout" => {
                server.set_connect_timeout(parameter)?;
                options
            }
            _ => return Err(parameter.unknown(SUPPORTED)),
        };
    }
    match options.get_ssl_mode() {
        MySqlSslMode::Disabled => server.files.clear(),
        // Naming a CA implies verification.
        MySqlSslMode::Preferred | MySqlSslMode::Required if has_ca => {
            options = options.ssl_mode(MySqlSslMode::VerifyCa);
        }
        _ => {}
    }
    Ok(options)
}
