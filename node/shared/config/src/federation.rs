//! Membership in an open network of clusters.

mod partner;

pub use partner::FederationPartner;

use crate::LoadError;
use crate::data_center::{is_client_url, is_host_and_port};
use crate::secrets::Outbound;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

const STANDBY_OUTAGE_SECONDS: RangeInclusive<u32> = 60..=365 * 86_400;
const BOOTSTRAP_PEERS_MAX: u64 = 64;
/// Keeps the cluster record within its 1 KiB.
const ADVERTISED_BYTES_MAX: usize = 260;

/// Section `[federation]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Federation {
    /// Name of the network: 1 to 63 lower-case letters, digits, `-` or `.`. Only clusters with the same name
    /// connect. Empty disables federation. It is part of every signature, so it must not change once users
    /// have joined.
    pub network: String,
    /// File with the seed of the cluster's Ed25519 key (32 bytes, base64), the same on every node. The
    /// cluster ID is derived from its first line, which must not change. `tim rotate federation-key` adds
    /// lines, which are reloaded.
    pub key_file: Outbound,
    /// Directory peers to join through, as `/ip4/IP/tcp/PORT/p2p/CLUSTER_ID`, `/ip6/…` or `/dns/NAME/…`.
    /// Empty starts a network. Reloaded when it changes.
    pub bootstrap: Vec<String>,
    /// Cluster IDs that may connect and be dialled. Empty allows all. Reloaded when it changes.
    pub allow: Vec<String>,
    /// Cluster IDs that are refused, even if allowed. Reloaded when it changes, which closes their
    /// connections.
    pub deny: Vec<String>,
    /// Root keys of clusters that have rotated their key, as `CLUSTER_ID=ROOT_KEY`. Such a cluster must prove
    /// a key that this root key has signed. For other clusters, the first root key that they present counts.
    /// Reloaded when it changes.
    pub root_keys: Vec<String>,
    /// Non-public CIDR ranges that may be dialled, such as `10.0.0.0/8`. Any cluster can make this one open a
    /// TLS connection to an address in them. Reloaded when it changes.
    pub private_networks: Vec<String>,
    /// Name of the node that runs the directory while it serves. If empty, it is the node whose name ends in
    /// `-0`. Otherwise the serving node with the highest ordinal takes over.
    pub directory_node: String,
    /// The clusters that are the standby hosts of this one's users, and whose users this one hosts in return.
    /// Both sides must list each other. At most 8. Reloaded when it changes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partners: Vec<FederationPartner>,
    /// How long a standby keeps serving this cluster's users after this cluster has last confirmed their
    /// access: 0 for no limit, or 60 to 31536000. During an outage, no ban or logout reaches the standby.
    pub standby_outage_seconds: u32,
    /// The addresses in the cluster's record.
    pub advertise: FederationAdvertise,
    /// The quota of each peer.
    pub limits: FederationLimits,
}

/// Section `[federation.advertise]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct FederationAdvertise {
    /// `HOST:PORT` at which other clusters reach `listeners.border` of any node. If empty, the directory
    /// node's own address is used. Reloaded when it changes.
    pub border: String,
    /// `HOST:PORT` at which other clusters reach `listeners.directory` of the directory node. If empty, that
    /// node's own address is used. Reloaded when it changes.
    pub directory: String,
    /// The `ws://` or `wss://` URL for clients that fail over to this cluster. Reloaded when it changes.
    pub client_url: String,
}

/// Section `[federation.limits]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct FederationLimits {
    /// Events and requests per second that a node accepts from one cluster. A faster peer is slowed down.
    /// Clusters that host no contact of a local user share one quota.
    pub events_per_second: u32,
    /// Bytes per second that a node reads from one cluster.
    pub bytes_per_second: u32,
    /// Connections that a node accepts from one cluster. A further one evicts the least recently used.
    pub connections: u32,
    /// Database bytes that one cluster may store here for one of its users, and for each conversation that it
    /// only relays. Further events wait at the sender. 0 means no limit.
    pub stored_bytes_per_account: u64,
    /// Database bytes that one cluster may store here. 0 means no limit.
    pub stored_bytes_per_peer: u64,
    /// Database bytes that all other clusters together may store here. Set it well below the free disk space.
    /// 0 means no limit.
    pub stored_bytes_total: u64,
}

/// An entry of `federation.bootstrap`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapPeer {
    /// `HOST:PORT` of its directory listener.
    pub address: String,
    /// Its cluster ID.
    pub cluster: String,
}

impl Default for Federation {
    fn default() -> Self {
        Self {
            network: String::new(),
            key_file: Outbound::from("/etc/tim/federation/cluster.key"),
            bootstrap: Vec::new(),
            allow: Vec::new(),
            deny: Vec::new(),
            root_keys: Vec::new(),
            private_networks: Vec::new(),
            directory_node: String::new(),
            partners: Vec::new(),
            standby_outage_seconds: 0,
            advertise: FederationAdvertise::default(),
            limits: FederationLimits::default(),
        }
    }
}

impl Default for FederationLimits {
    fn default() -> Self {
        Self {
            events_per_second: 500,
            bytes_per_second: 4 << 20,
            connections: 32,
            stored_bytes_per_account: 1 << 30,
            stored_bytes_per_peer: 4 << 30,
            stored_bytes_total: 16 << 30,
        }
    }
}

impl BootstrapPeer {
    /// Parses `/ip4|ip6|dns/HOST/tcp/PORT/p2p/ID`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split('/').collect();
        let ["", kind, host, "tcp", port, "p2p", cluster] = parts[..] else {
            return None;
        };
        let address = match kind {
            "ip4" => format!("{}:{port}", host.parse::<Ipv4Addr>().ok()?),
            "ip6" => format!("[{}]:{port}", host.parse::<Ipv6Addr>().ok()?),
            "dns" => format!("{host}:{port}"),
            _ => return None,
        };
        (is_host_and_port(&address) && is_cluster_id(cluster)).then(|| Self {
            address,
            cluster: cluster.to_owned(),
        })
    }
}

/// Writes the form that [`BootstrapPeer::parse`] reads.
impl fmt::Display for BootstrapPeer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, port) = self.address.rsplit_once(':').unwrap_or_default();
        match self.address.parse::<SocketAddr>().map(|address| address.ip()) {
            Ok(IpAddr::V4(ip)) => write!(formatter, "/ip4/{ip}")?,
            Ok(IpAddr::V6(ip)) => write!(formatter, "/ip6/{ip}")?,
            Err(_) => write!(formatter, "/dns/{name}")?,
        }
        write!(formatter, "/tcp/{port}/p2p/{}", self.cluster)
    }
}

/// Checks the shape of an Ed25519 key's libp2p peer ID.
fn is_cluster_id(text: &str) -> bool {
    let is_base58 = |byte: u8| byte.is_ascii_alphanumeric() && !b"0OIl".contains(&byte);
    text.len() == 52 && text.starts_with("12D3KooW") && text.bytes().all(is_base58)
}

impl Federation {
    /// Whether the cluster is part of a network.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.network.is_empty()
    }

    /// Whether the node with this name is the first choice to run the directory.
    #[must_use]
    pub fn is_directory_node(&self, name: &str) -> bool {
        match self.directory_node.as_str() {
            _ if !self.is_enabled() => false,
            "" => name.ends_with("-0"),
            configured => name == configured,
        }
    }

    /// Checks the section on its own.
    ///
    /// # Errors
    /// The first invalid or missing value, by its full key.
    pub fn validate(&self) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        if !self.is_enabled() {
            return Err(LoadError::missing("federation.network"));
        }
        let in_name = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        if self.network.len() > 63 || !self.network.bytes().all(in_name) {
            let valid = "1 to 63 lower-case letters, digits, '-' or '.'";
            return Err(LoadError::invalid("federation.network", &self.network, valid));
        }
        let count = self.bootstrap.len() as u64;
        LoadError::in_range(
            "the length of federation.bootstrap",
            count,
            0..=BOOTSTRAP_PEERS_MAX,
        )?;
        let peer = "/ip4/IP/tcp/PORT/p2p/CLUSTER_ID, or the same with /ip6/IP or /dns/NAME";
        check_each("bootstrap", &self.bootstrap, peer, |text| {
            BootstrapPeer::parse(text).is_some()
        })?;
        let id = "a cluster ID as `tim status` shows it: 52 characters that start with 12D3KooW";
        check_each("allow", &self.allow, id, is_cluster_id)?;
        check_each("deny", &self.deny, id, is_cluster_id)?;
        let pair = "CLUSTER_ID=ROOT_KEY, as `tim rotate federation-key` prints it";
        check_each("root_keys", &self.root_keys, pair, |text| {
            text.split_once('=')
                .is_some_and(|(cluster, root)| is_cluster_id(cluster) && is_cluster_id(root))
        })?;
        let ranges = &self.private_networks;
        let range = "a CIDR range such as 10.0.0.0/8";
        check_each("private_networks", ranges, range, |text| {
            text.parse::<IpNet>().is_ok()
        })?;
        partner::validate(&self.partners)?;
        let seconds = self.standby_outage_seconds;
        if seconds != 0 && !STANDBY_OUTAGE_SECONDS.contains(&seconds) {
            let key = "federation.standby_outage_seconds";
            let valid = "0 for no limit, or 60 to 31536000";
            return Err(LoadError::invalid(key, &seconds.to_string(), valid));
        }
        self.advertise.validate()?;
        self.limits.validate()
    }

    /// Checks the constraints that involve other sections.
    pub(crate) fn validate_on(&self, node: &str, is_data_center: bool) -> Result<(), LoadError> {
        if !self.is_enabled() {
            return Ok(());
        }
        if is_data_center {
            let valid = "empty when data_center.name is set; a data centre cannot federate";
            return Err(LoadError::invalid("federation.network", &self.network, valid));
        }
        let has_ordinal = node
            .rsplit_once('-')
            .is_some_and(|(_, last)| last.parse::<u32>().is_ok());
        if self.directory_node.is_empty() && !has_ordinal {
            let valid = "the name of one node, because node.name does not end in an ordinal such as -0";
            return Err(LoadError::invalid("federation.directory_node", "", valid));
        }
        Ok(())
    }
}

fn check_each(
    key: &str,
    values: &[String],
    valid: &str,
    is_valid: fn(&str) -> bool,
) -> Result<(), LoadError> {
    match values.iter().enumerate().find(|(_, value)| !is_valid(value)) {
        Some((index, value)) => Err(LoadError::invalid(
            &format!("federation.{key}[{index}]"),
            value,
            valid,
        )),
        None => Ok(()),
    }
}

impl FederationAdvertise {
    fn validate(&self) -> Result<(), LoadError> {
        let check = |key: &str, value: &str, is_valid: fn(&str) -> bool, form: &str| {
            if value.is_empty() || (is_valid(value) && value.len() <= ADVERTISED_BYTES_MAX) {
                return Ok(());
            }
            let valid = format!("{form}, at most {ADVERTISED_BYTES_MAX} bytes");
            Err(LoadError::invalid(
                &format!("federation.advertise.{key}"),
                value,
                &valid,
            ))
        };
        check("border", &self.border, is_host_and_port, "HOST:PORT")?;
        check("directory", &self.directory, is_host_and_port, "HOST:PORT")?;
        check(
            "client_url",
            &self.client_url,
            is_client_url,
            "a ws:// or wss:// URL",
        )
    }
}

impl FederationLimits {
    fn validate(self) -> Result<(), LoadError> {
        for (key, value, valid) in [
            ("events_per_second", self.events_per_second, 1..=1_000_000),
            ("bytes_per_second", self.bytes_per_second, 1 << 16..=1 << 30),
            ("connections", self.connections, 1..=1_024),
        ] {
            LoadError::in_range(&format!("federation.limits.{key}"), value.into(), valid)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";

    fn section(lines: &str) -> Federation {
        toml::from_str(&format!("network = 'example'\n{}", lines.replace("ID", ID))).unwrap()
    }

    #[test]
    fn invalid_values_are_refused_by_key() {
        let valid = "bootstrap = ['/ip4/192.0.2.7/tcp/1/p2p/ID', '/ip6/::1/tcp/1/p2p/ID', '/dns/a.test/tcp/1/p2p/ID']\n\
                     partners = [{id = 'ID', border = 'a.test:1', relay_port = 5086}]\n\
                     allow = ['ID']\nprivate_networks = ['fd00::/8']\nadvertise.border = '[::1]:5084'";
        section(valid).validate().unwrap();
        for (line, key) in [
            ("bootstrap = ['/ip4/192.0.2.7/tcp/5085']", "bootstrap[0]"),
            ("bootstrap = ['/ip4/a.test/tcp/5085/p2p/ID']", "bootstrap[0]"),
            ("bootstrap = ['/dns/a.test/tcp/0/p2p/ID']", "bootstrap[0]"),
            ("allow = ['ID', 'alpha']", "allow[1]"),
            ("deny = ['IDx']", "deny[0]"),
            ("root_keys = ['ID=ID', 'ID']", "root_keys[1]"),
            ("private_networks = ['10.0.0.0']", "private_networks[0]"),
            ("advertise.directory = 'a.test'", "advertise.directory"),
            ("advertise.client_url = 'https://a.test'", "advertise.client_url"),
            ("limits.connections = 0", "limits.connections"),
            ("partners = [{id = 'beta'}]", "partners[0].id"),
            ("partners = [{id = 'ID'}, {id = 'ID'}]", "partners[1].id"),
            (
                "partners = [{id = 'ID', border = 'a.test'}]",
                "partners[0].border",
            ),
            (
                "partners = [{id = 'ID', addresses_max = 20001}]",
                "partners[0].addresses_max",
            ),
            (
                "partners = [{id = 'ID', relay_port = 1, use_relay = true}]",
                "partners[0].relay_port",
            ),
        ] {
            let error = section(line).validate().unwrap_err().to_string();
            assert!(error.contains(&format!("federation.{key}")), "{line}: {error}");
        }
        for text in ["network = 'Example'", "limits.connections = 1"] {
            let error = toml::from_str::<Federation>(text)
                .unwrap()
                .validate()
                .unwrap_err();
            assert!(error.to_string().contains("federation.network"), "{error}");
        }
    }

    #[test]
    fn one_node_runs_the_directory_and_data_centers_do_not_federate() {
        let by_ordinal = section("");
        let named = section("directory_node = 'berlin'");
        let runs = |section: &Federation| {
            ["chat-0", "chat-10", "berlin"].map(|name| section.is_directory_node(name))
        };
        assert_eq!(runs(&by_ordinal), [true, false, false]);
        assert_eq!(runs(&named), [false, false, true]);
        assert_eq!(runs(&Federation::default()), [false; 3]);
        assert!(by_ordinal.validate_on("chat-1", false).is_ok() && named.validate_on("paris", false).is_ok());
        let error = |node, is_data_center| {
            by_ordinal
                .validate_on(node, is_data_center)
                .unwrap_err()
                .to_string()
        };
        assert!(error("paris", false).contains("federation.directory_node"));
        assert!(error("chat-0", true).contains("data_center.name"));
    }
}
