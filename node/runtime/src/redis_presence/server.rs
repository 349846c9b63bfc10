//! Connects to the configured server, checks that it is suitable, and explains failures without the password.

use redis::aio::MultiplexedConnection;
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, Client, ErrorKind, IntoConnectionInfo as _, RedisError, RedisResult,
    TlsCertificates,
};
use std::io;
use std::path::Path;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};

/// The first release with `ZMSCORE`. Valkey reports itself as Redis 7.2.
const VERSION_MIN: (u32, u32) = (6, 2);

/// The contents of the configured files. Not `Debug`, because the URL holds the password.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Target {
    url: String,
    authorities: Option<Vec<u8>>,
}

impl Target {
    pub(super) fn read(redis: &tim_config::Redis, url_file: &Path) -> Result<Self, String> {
        let url = read("presence.redis.url_file", url_file)?;
        let authorities = match redis.ca_file.as_os_str().is_empty() {
            true => None,
            false => Some(read("presence.redis.ca_file", &redis.ca_file)?),
        };
        let url = String::from_utf8_lossy(&url).trim().to_owned();
        Ok(Self { url, authorities })
    }

    /// Returns the connection and the server's `HOST:PORT`.
    pub(super) async fn connect(&self, timeout: Duration) -> Result<(MultiplexedConnection, String), Report> {
        let client = self.client()?;
        let address = client.get_connection_info().addr().to_string();
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        let connecting = async {
            let mut connection = client
                .get_multiplexed_async_connection_with_config(&config)
                .await?;
            let info: String = redis::cmd("INFO").query_async(&mut connection).await?;
            Ok((connection, info))
        };
        let connected = within(timeout, Box::pin(connecting)).await;
        let (connection, info) = connected.map_err(|error| explain(&address, error))?;
        match unsuitable(&info) {
            Some(reason) => Err(Report::new(
                &causes::REDIS_UNSUPPORTED,
                format!("Redis at {address} {reason}"),
            )),
            None => Ok((connection, address)),
        }
    }

    /// No error quotes the URL: in a malformed one, any part may be the password.
    fn client(&self) -> Result<Client, Report> {
        let invalid = |reason| Report::new(&causes::REDIS_URL_INVALID, format!("the Redis URL {reason}"));
        let url = self.url.as_str();
        if !["redis://", "rediss://", "valkey://", "valkeys://"]
            .iter()
            .any(|scheme| url.starts_with(scheme))
        {
            return Err(invalid(
                "must start with redis:// or rediss://; Redis Cluster, Sentinel and Unix sockets are not supported",
            ));
        }
        if url.contains(['?', '#']) {
            return Err(invalid("has a query or a fragment; no options are supported"));
        }
        if url.rsplit('@').next().is_some_and(|hosts| hosts.contains(',')) {
            return Err(invalid(
                "has several hosts; Redis Cluster and Sentinel are not supported",
            ));
        }
        let malformed = |_| invalid("has an invalid host, port or database number");
        let info = url.into_connection_info().map_err(malformed)?;
        if info.redis_settings().username().is_some() && info.redis_settings().password().is_none() {
            return Err(invalid("has a user but no password; a password follows a colon"));
        }
        let info = info.set_tcp_settings(TcpSettings::default().set_nodelay(true));
        let Some(authorities) = &self.authorities else {
            return Client::open(info).map_err(malformed);
        };
        let certificates = TlsCertificates {
            client_tls: None,
            root_cert: Some(authorities.clone()),
        };
        Client::build_with_tls(info, certificates).map_err(|_| {
            invalid("does not fit presence.redis.ca_file, which needs rediss:// and PEM certificates")
        })
    }
}

fn read(key: &str, file: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(file).map_err(|error| format!("cannot read {} ({key}): {error}", file.display()))
}

/// Fails with an I/O error after `timeout`.
pub(super) async fn within<T>(
    timeout: Duration,
    operation: impl Future<Output = RedisResult<T>>,
) -> RedisResult<T> {
    let result = tokio::time::timeout(timeout, operation).await;
    result.unwrap_or_else(|_| {
        let reason = format!("no response within {} ms", timeout.as_millis());
        Err(io::Error::new(io::ErrorKind::TimedOut, reason).into())
    })
}

/// Returns why a server with this `INFO` output cannot be used.
fn unsuitable(info: &str) -> Option<String> {
    let field = |name: &str| {
        let mut values = info.lines().filter_map(|line| line.split_once(':'));
        values.find_map(|(key, value)| (key == name).then_some(value.trim()))
    };
    let mode = field("redis_mode").or_else(|| field("server_mode"));
    if let Some(mode) = mode.filter(|mode| *mode != "standalone") {
        return Some(format!("runs in {mode} mode"));
    }
    if field("role").is_some_and(|role| role != "master") {
        return Some("is a replica".to_owned());
    }
    if let Some(version) = field("redis_version") {
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        if (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) < VERSION_MIN {
            return Some(format!("has version {version}"));
        }
    }
    // An evicted account would look offline while its heartbeats still succeed.
    let policy = field("maxmemory_policy").filter(|policy| policy.starts_with("allkeys"))?;
    Some(format!("has maxmemory-policy {policy}"))
}

/// Maps an error to its cause. Responses to `AUTH` and unparsable responses are not quoted, as they may echo the password.
pub(super) fn explain(address: &str, error: RedisError) -> Report {
    let report = |cause, reason: &str| Report::new(cause, format!("Redis at {address}: {reason}"));
    match error.kind() {
        ErrorKind::AuthenticationFailed => {
            return report(&causes::REDIS_ACCESS_DENIED, "the user or password was rejected");
        }
        ErrorKind::Parse | ErrorKind::UnexpectedReturnType => {
            return report(&causes::REDIS_UNAVAILABLE, "unexpected response");
        }
        _ => {}
    }
    let whole = error.to_string();
    let errors = error.into_server_errors();
    let Some((_, first)) = errors.as_deref().and_then(<[_]>::first) else {
        // A refused `SELECT` loses its error code.
        let is_denied = whole.contains("Authentication required");
        let cause = if is_denied {
            &causes::REDIS_ACCESS_DENIED
        } else {
            &causes::REDIS_UNAVAILABLE
        };
        return report(cause, &whole);
    };
    let cause = match first.code() {
        "NOAUTH" | "NOPERM" => &causes::REDIS_ACCESS_DENIED,
        "READONLY" | "MOVED" => &causes::REDIS_UNSUPPORTED,
        _ => &causes::REDIS_UNAVAILABLE,
    };
    let details = first.details().unwrap_or_default();
    report(cause, &format!("{} {details}", first.code()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(url: &str, authorities: Option<&[u8]>) -> Option<String> {
        let target = Target {
            url: url.to_owned(),
            authorities: authorities.map(<[u8]>::to_vec),
        };
        target.client().err().map(|report| report.to_string())
    }

    #[test]
    fn unsupported_urls_are_refused_without_the_password() {
        for (url, reason) in [
            ("hunter2", "must start with"),
            ("redis+sentinel://:hunter2@db/main", "Sentinel"),
            ("redis://:hunter2@a:1,b:2", "several hosts"),
            ("redis://:hunter2@db?timeout=1", "no options"),
            ("rediss://:hunter2@db#insecure", "no options"),
            ("redis://hunter2@db", "no password"),
            ("redis://tim:1/hunter2@db", "database number"),
            ("redis://:hunter2@", "invalid host"),
        ] {
            let shown = refusal(url, None).unwrap();
            assert!(shown.contains(reason) && !shown.contains("hunter2"), "{shown}");
        }
        assert!(refusal("redis://db", Some(b"")).unwrap().contains("ca_file"));
        for url in ["redis://db", "rediss://tim:a,b%23@[::1]:6380/2", "valkey://:x@db"] {
            assert_eq!(refusal(url, None), None);
        }
    }

    #[test]
    fn unsuitable_servers_are_recognised() {
        for (info, reason) in [
            (
                "redis_version:6.2.0\r\nredis_mode:standalone\r\nrole:master\r\n",
                None,
            ),
            ("redis_version:10.0.1\r\nmaxmemory_policy:volatile-lru\r\n", None),
            ("redis_mode:sentinel\r\n", Some("runs in sentinel mode")),
            ("server_mode:cluster\r\n", Some("runs in cluster mode")),
            ("role:slave\r\n", Some("is a replica")),
            ("redis_version:6.0.16\r\n", Some("has version 6.0.16")),
            (
                "maxmemory_policy:allkeys-lru\r\n",
                Some("has maxmemory-policy allkeys-lru"),
            ),
        ] {
            assert_eq!(unsuitable(info).as_deref(), reason);
        }
    }
}
