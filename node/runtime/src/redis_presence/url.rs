//! Parses the URL of a Redis server, of its sentinels, or of a Redis Cluster.
//!
//! No error quotes the URL: in a malformed one, any part may be the password.

use redis::io::tcp::TcpSettings;
use redis::{ConnectionInfo, IntoConnectionInfo as _};

const HOSTS_MAX: usize = 32;
const PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;

/// Completes the sentence "the Redis URL …".
type Refusal = &'static str;

const UNKNOWN_SCHEME: Refusal = "must start with redis://, redis+sentinel:// or redis+cluster://, or with rediss in place of \
    redis for TLS; Unix sockets are not supported";
const MALFORMED: Refusal = "has an invalid host, port or database number";

/// How the hosts of a URL lead to the data.
pub(super) enum Topology {
    Standalone,
    Sentinel {
        /// The name under which the sentinels monitor the primary.
        name: String,
        /// Holds the credentials for the sentinels themselves.
        login: Box<ConnectionInfo>,
    },
    Cluster,
}

/// Not `Debug`, because it holds passwords.
pub(super) struct Url {
    pub(super) topology: Topology,
    pub(super) is_tls: bool,
    /// At least one. Each has the credentials and the database number for the data servers.
    pub(super) hosts: Vec<ConnectionInfo>,
}

pub(super) fn tcp_settings() -> TcpSettings {
    TcpSettings::default().set_nodelay(true)
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self, Refusal> {
        let (scheme, rest) = text.split_once("://").ok_or(UNKNOWN_SCHEME)?;
        let (scheme, mode) = scheme.split_at(scheme.find('+').unwrap_or(scheme.len()));
        if !["redis", "rediss", "valkey", "valkeys"].contains(&scheme) {
            return Err(UNKNOWN_SCHEME);
        }
        if rest.contains('#') || (rest.contains('?') && mode != "+sentinel") {
            return Err("has a query or a fragment; no options are supported");
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        // The hosts would be a part of a password that was not percent-encoded.
        if path.contains('@') {
            return Err(MALFORMED);
        }
        let (topology, port, database) = match mode {
            "" if hosts.contains(',') => {
                return Err("has several hosts, which needs redis+sentinel:// or redis+cluster://");
            }
            "" => (Topology::Standalone, PORT, path),
            "+cluster" if ["", "0"].contains(&path) => (Topology::Cluster, PORT, path),
            "+cluster" => return Err("has a database number, but Redis Cluster has only database 0"),
            "+sentinel" => {
                let (name, database) = path.split_once('/').unwrap_or((path, ""));
                (sentinel(name, query)?, SENTINEL_PORT, database)
            }
            _ => return Err(UNKNOWN_SCHEME),
        };
        if hosts.split(',').count() > HOSTS_MAX {
            return Err("has more than 32 hosts; a few are enough to find the others");
        }
        let hosts = hosts.split(',').map(|host| {
            if host.contains(':') && !host.ends_with(']') {
                single(&format!("{scheme}://{login}{host}/{database}"))
            } else {
                single(&format!("{scheme}://{login}{host}:{port}/{database}"))
            }
        });
        Ok(Self {
            topology,
            is_tls: ["rediss", "valkeys"].contains(&scheme),
            hosts: hosts.collect::<Result<_, _>>()?,
        })
    }

    /// Returns `HOST:PORT` of all hosts, for messages.
    pub(super) fn address(&self) -> String {
        Vec::from_iter(self.hosts.iter().map(|host| host.addr().to_string())).join(",")
    }
}

fn single(url: &str) -> Result<ConnectionInfo, Refusal> {
    let info = url.into_connection_info().map_err(|_| MALFORMED)?;
    if info.redis_settings().username().is_some() && info.redis_settings().password().is_none() {
        return Err("has a user but no password; a password follows a colon");
    }
    Ok(info.set_tcp_settings(tcp_settings()))
}

fn sentinel(name: &str, query: &str) -> Result<Topology, Refusal> {
    if name.is_empty() {
        return Err("lacks the name of the primary, as in redis+sentinel://HOST,HOST/mymaster");
    }
    let mut username = "";
    let mut password = "";
    for option in query.split_terminator('&') {
        match option.split_once('=') {
            Some(("sentinel_username", value)) => username = value,
            Some(("sentinel_password", value)) => password = value,
            _ => return Err("has an option other than sentinel_username and sentinel_password"),
        }
    }
    if !username.is_empty() && password.is_empty() {
        return Err("has sentinel_username without sentinel_password");
    }
    // The library decodes them like the other credentials. The host is never contacted.
    let login = format!("{username}:{password}")
        .replace('/', "%2F")
        .replace('?', "%3F");
    Ok(Topology::Sentinel {
        name: name.to_owned(),
        login: Box::new(single(&format!("redis://{login}@sentinel"))?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_urls_are_refused_with_their_reason() {
        for (url, reason) in [
            ("hunter2", "must start with"),
            ("redis+unix:///run/redis", "must start with"),
            ("redis://:hunter2@a:1,b:2", "several hosts"),
            ("redis://:hunter2@db?timeout=1", "no options"),
            ("rediss://:hunter2@db#insecure", "no options"),
            ("redis://hunter2@db", "no password"),
            ("redis://tim:1/hunter2@db", "database number"),
            ("redis://:hunter2@", "invalid host"),
            ("redis+cluster://a,,b", "invalid host"),
            ("redis+cluster://a/1", "only database 0"),
            ("redis+sentinel://a,b", "name of the primary"),
            ("redis+sentinel://tim:1/hunter2@db", "invalid host"),
            ("redis+sentinel://a/main?password=hunter2", "an option other"),
            ("redis+sentinel://a/main?sentinel_username=tim", "without"),
        ] {
            let shown = Url::parse(url).err().unwrap_or("accepted");
            assert!(shown.contains(reason), "{url}: {shown}");
        }
    }

    #[test]
    fn hosts_share_the_credentials_and_get_default_ports() {
        for (text, address, password, database) in [
            ("redis://db", "db:6379", None, 0),
            ("rediss://tim:a,b%23@[::1]:6380/2", "::1:6380", Some("a,b#"), 2),
            ("valkey+cluster://:x@a,b:7000/", "a:6379,b:7000", Some("x"), 0),
            (
                "redis+sentinel://:x@[::1],b:1/main/3",
                "::1:26379,b:1",
                Some("x"),
                3,
            ),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!(url.address().replace(['[', ']'], ""), address);
            for host in &url.hosts {
                let settings = host.redis_settings();
                assert_eq!((settings.password(), settings.db()), (password, database));
            }
        }
        let url = Url::parse("redis+sentinel://:x@a/main?sentinel_password=a%26/+=").unwrap();
        assert!(matches!(url.topology, Topology::Sentinel { name, login }
            if name == "main" && login.redis_settings().password() == Some("a&/+=")));
    }
}
