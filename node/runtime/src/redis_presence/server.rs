//! Connects to the configured server, checks that it is suitable, and explains failures without the password.

use super::url::{Topology, Url, tcp_settings};
use futures::FutureExt as _;
use futures::future::select_ok;
use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::sentinel::{SentinelClientBuilder, SentinelServerType};
use redis::{
    AsyncConnectionConfig, Client, ConnectionInfo, ErrorKind, Pipeline, RedisError, RedisResult,
    TlsCertificates, TlsMode, Value,
};
use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};

/// The first release with `ZMSCORE`. Valkey reports itself as Redis 7.2.
const VERSION_MIN: (u32, u32) = (6, 2);
/// The least wait before the library repeats a transaction whose slot is moving or has no primary.
const RETRY_WAIT_MS: u64 = 50;

/// A connection to the servers that hold the data.
#[derive(Clone)]
pub(super) enum Link {
    Primary(MultiplexedConnection),
    /// Follows moved slots and new primaries by itself.
    Cluster(ClusterConnection),
}

impl Link {
    pub(super) async fn run(&mut self, pipe: &Pipeline) -> RedisResult<Vec<Value>> {
        match self {
            Self::Primary(connection) => pipe.query_async(connection).await,
            Self::Cluster(connection) => pipe.query_async(connection).await,
        }
    }
}

/// The contents of the configured files. Not `Debug`, because the URL holds the password.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Target {
    url: String,
    authorities: Option<Vec<u8>>,
}

impl Target {
    pub(super) fn read(redis: &tim_config::Redis, url_file: &Path) -> Result<Self, String> {
        let url = read("presence.redis.url_file", url_file)?;
        let authorities = if redis.ca_file.as_os_str().is_empty() {
            None
        } else {
            Some(read("presence.redis.ca_file", &redis.ca_file)?.into_bytes())
        };
        let url = url.trim().to_owned();
        Ok(Self { url, authorities })
    }

    /// Returns the connection and its `HOST:PORT`. For a Redis Cluster, those are the hosts of the URL.
    #[crate::boxed]
    pub(super) async fn connect(&self, timeout: Duration) -> Result<(Link, String), Report> {
        let url = Url::parse(&self.url).map_err(invalid)?;
        let clients = self.clients(&url)?;
        let address = url.address();
        let primary = match &url.topology {
            Topology::Standalone => clients[0].clone(),
            Topology::Sentinel { name, login } => {
                let found = within(timeout, self.find_primary(&url, name, login)).await;
                found.map_err(|error| explain(&address, error))?
            }
            Topology::Cluster => {
                // The cluster client would hide why a host refuses, such as a wrong password.
                let mut probes = Vec::new();
                for client in clients {
                    probes.push(connect_to(client, "cluster", timeout).boxed());
                }
                drop(select_ok(probes).await?);
                let joined = within(timeout, self.join_cluster(&url, timeout)).await;
                let (connection, primaries) = joined.map_err(|error| explain(&address, error))?;
                for (primary, info) in &primaries {
                    require_suitable(primary, info, "cluster")?;
                }
                return Ok((Link::Cluster(connection), address));
            }
        };
        connect_to(primary, "standalone", timeout).await
    }

    fn certificates(&self) -> Option<TlsCertificates> {
        Some(TlsCertificates {
            client_tls: None,
            root_cert: Some(self.authorities.clone()?),
        })
    }

    /// Returns one client for each host.
    fn clients(&self, url: &Url) -> Result<Vec<Client>, Report> {
        let clients = url.hosts.iter().map(|host| match self.certificates() {
            Some(certificates) => Client::build_with_tls(host.clone(), certificates),
            None => Client::open(host.clone()),
        });
        clients.collect::<RedisResult<_>>().map_err(|_| {
            invalid("does not fit presence.redis.ca_file, which needs rediss:// and PEM certificates")
        })
    }

    /// Asks the sentinels. When they demote a primary, they close its connections, and so the node asks
    /// again.
    #[crate::boxed]
    async fn find_primary(&self, url: &Url, name: &str, login: &ConnectionInfo) -> RedisResult<Client> {
        let sentinels = Vec::from_iter(url.hosts.iter().map(|host| host.addr().clone()));
        let primary = url.hosts[0].redis_settings();
        let mut builder = SentinelClientBuilder::new(sentinels, name, SentinelServerType::Master)?
            .set_client_to_redis_db(primary.db())
            .set_client_to_redis_tcp_settings(tcp_settings());
        if let Some(username) = primary.username() {
            builder = builder.set_client_to_redis_username(username);
        }
        if let Some(password) = primary.password() {
            builder = builder.set_client_to_redis_password(password);
        }
        if let Some(username) = login.redis_settings().username() {
            builder = builder.set_client_to_sentinel_username(username);
        }
        if let Some(password) = login.redis_settings().password() {
            builder = builder.set_client_to_sentinel_password(password);
        }
        if url.is_tls {
            builder = builder.set_client_to_redis_tls_mode(TlsMode::Secure);
        }
        if let Some(certificates) = self.certificates() {
            builder = builder
                .set_client_to_redis_certificates(certificates.clone())
                .set_client_to_sentinel_certificates(certificates);
        }
        let mut sentinels = builder.build()?;
        sentinels.async_get_client().await
    }

    /// Also returns the `INFO` output of each primary, by its address.
    #[crate::boxed]
    async fn join_cluster(
        &self,
        url: &Url,
        timeout: Duration,
    ) -> RedisResult<(ClusterConnection, HashMap<String, String>)> {
        let retries = timeout.as_millis() / u128::from(RETRY_WAIT_MS);
        let mut builder = ClusterClient::builder(url.hosts.clone())
            .tcp_settings(tcp_settings())
            // The library waits twice for a server that is down, and must still finish in time.
            .connection_timeout(timeout / 4)
            .retries(u32::try_from(retries).unwrap_or(u32::MAX))
            .retry_wait_formula(2 * RETRY_WAIT_MS, 1)
            .min_retry_wait(RETRY_WAIT_MS);
        if let Some(certificates) = self.certificates() {
            builder = builder.certs(certificates);
        }
        let client = builder.build()?;
        let mut connection = client.get_async_connection().await?;
        let primaries: HashMap<String, String> = redis::cmd("INFO").query_async(&mut connection).await?;
        Ok((connection, primaries))
    }
}

fn invalid(reason: &str) -> Report {
    Report::new(&causes::REDIS_URL_INVALID, format!("the Redis URL {reason}"))
}

/// Connects to one server, which must run in `mode`.
async fn connect_to(client: Client, mode: &'static str, timeout: Duration) -> Result<(Link, String), Report> {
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
    require_suitable(&address, &info, mode)?;
    Ok((Link::Primary(connection), address))
}

fn require_suitable(address: &str, info: &str, mode: &str) -> Result<(), Report> {
    match unsuitable(info, mode) {
        Some(reason) => Err(Report::new(
            &causes::REDIS_UNSUPPORTED,
            format!("Redis at {address} {reason}"),
        )),
        None => Ok(()),
    }
}

fn read(key: &str, file: &Path) -> Result<String, String> {
    tim_config::text::read(file).map_err(|error| format!("cannot read {} ({key}): {error}", file.display()))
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
fn unsuitable(info: &str, wanted_mode: &str) -> Option<String> {
    let field = |name: &str| {
        let mut values = info.lines().filter_map(|line| line.split_once(':'));
        values.find_map(|(key, value)| (key == name).then_some(value.trim()))
    };
    let mode = field("redis_mode").or_else(|| field("server_mode"));
    if let Some(mode) = mode.filter(|mode| *mode != wanted_mode) {
        return Some(format!("runs in {mode} mode"));
    }
    if wanted_mode == "standalone" && field("role").is_some_and(|role| role != "master") {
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

/// Maps an error to its cause. Responses to `AUTH` and unparsable responses are not quoted, as they may echo
/// the password.
pub(super) fn explain(address: &str, error: RedisError) -> Report {
    let report = |cause, reason: &str| Report::new(cause, format!("Redis at {address}: {reason}"));
    match error.kind() {
        ErrorKind::AuthenticationFailed => {
            return report(&causes::REDIS_ACCESS_DENIED, "the user or password was rejected");
        }
        ErrorKind::MasterNameNotFoundBySentinel => {
            return report(
                &causes::REDIS_UNAVAILABLE,
                "no sentinel knows a working primary with the name in the URL",
            );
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
        "READONLY" => &causes::REDIS_UNSUPPORTED,
        _ => &causes::REDIS_UNAVAILABLE,
    };
    let details = first.details().unwrap_or_default();
    report(cause, &format!("{} {details}", first.code()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ca_file_needs_tls() {
        let target = Target {
            url: "redis://:hunter2@db".to_owned(),
            authorities: Some(Vec::new()),
        };
        let refused = target.clients(&Url::parse(&target.url).unwrap());
        let shown = refused.err().unwrap().to_string();
        assert!(shown.contains("ca_file") && !shown.contains("hunter2"), "{shown}");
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
            assert_eq!(unsuitable(info, "standalone").as_deref(), reason);
        }
    }
}
