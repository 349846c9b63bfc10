//! Membership in an open network of independent clusters.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Membership in a network of independent clusters. Only `network` and the listeners' ports need a rolling
/// restart.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.network == oldSelf.network").message(
        "TIM-C104 federation.network cannot be changed: addresses and messages are signed for it. try: a new TimCluster"
    )
)]
pub struct Federation {
    /// Name of the network. Only clusters with the same name connect. Immutable.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub network: String,
    /// Clusters through which this one first joins the directory. None is built in; an empty list starts a
    /// network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(
        merge_strategy = ListMerge::Atomic,
        validation = Rule::new("self.all(peer, has(peer.address) != has(peer.cluster))").message(
            "TIM-C102 federation.bootstrap: each entry needs either address or cluster"
        )
    )]
    pub bootstrap: Vec<BootstrapPeer>,
    /// Clusters that are the standby hosts of this one's users, and whose users this one hosts in return.
    /// Both sides must list each other. The first is the default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(
        merge_strategy = ListMerge::Atomic,
        validation = Rule::new("self.all(partner, has(partner.id) != has(partner.cluster))").message(
            "TIM-C102 federation.partners: each entry needs either id or cluster"
        )
    )]
    pub partners: Vec<Partner>,
    /// The addresses at which other clusters and clients reach this cluster.
    #[serde(default, skip_serializing_if = "Advertise::is_empty")]
    pub advertise: Advertise,
    /// IDs of the only clusters to connect with. If empty, all are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1000),
        inner(length(max = 64), regex(pattern = r"^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$"))
    )]
    pub allow: Vec<String>,
    /// IDs of clusters to refuse, even if `allow` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1000),
        inner(length(max = 64), regex(pattern = r"^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$"))
    )]
    pub deny: Vec<String>,
    /// Non-public IP ranges that nodes may dial, in CIDR notation. Other clusters choose the addresses that
    /// are dialled, so list only what the network needs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 64)))]
    pub private_networks: Vec<String>,
}

impl Federation {
    /// Returns the names of the TimClusters in `bootstrap`.
    pub fn bootstrap_clusters(&self) -> impl Iterator<Item = &str> {
        self.bootstrap.iter().filter_map(|peer| peer.cluster.as_deref())
    }

    /// Returns the names of the TimClusters in `bootstrap` and `partners`.
    pub fn named_clusters(&self) -> impl Iterator<Item = &str> {
        let partners = self
            .partners
            .iter()
            .filter_map(|partner| partner.cluster.as_deref());
        self.bootstrap_clusters().chain(partners)
    }

    /// Returns the ports of the relays that this cluster runs for its partners.
    pub fn relay_ports(&self) -> impl Iterator<Item = u16> {
        self.partners.iter().filter_map(|partner| partner.relay_port)
    }
}

/// A partner cluster. Set either `id` or `cluster`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Partner {
    /// Its `status.federation.id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = r"^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$"))]
    pub id: Option<String>,
    /// Name of a TimCluster in the same namespace or `.tim` directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: Option<String>,
    /// HOST:PORT of its border listener. By default the directory supplies it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 261),
        regex(pattern = r"^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$")
    )]
    pub border: Option<String>,
    /// The most addresses that this cluster hosts for it. The default is 1000. With 0 it is no standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 20_000))]
    pub addresses_max: Option<u32>,
    /// Accepts other clusters' connections for it on this port of the directory's Service, if it has no
    /// public port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 65_535))]
    pub relay_port: Option<u16>,
    /// Receives other clusters' connections through its relay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub use_relay: bool,
}

/// A cluster that is already in the network. Set one of the two fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapPeer {
    /// Its `status.federation.bootstrapAddress`, such as `/ip4/192.0.2.7/tcp/5085/p2p/CLUSTER_ID`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 400),
        regex(pattern = r"^/(ip4|ip6|dns)/[^/ ]+/tcp/[1-9][0-9]{0,4}/p2p/12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$")
    )]
    pub address: Option<String>,
    /// Name of a TimCluster in the same namespace or `.tim` directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: Option<String>,
}

/// Advertised addresses. Each defaults to the load balancer of the listener's Service, or else to the
/// Service's DNS name. `tim up` uses the loopback address of the node that runs the directory.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Advertise {
    /// HOST:PORT of the border listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 261),
        regex(pattern = r"^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$")
    )]
    pub border: Option<String>,
    /// HOST:PORT of the directory listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 261),
        regex(pattern = r"^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$")
    )]
    pub directory: Option<String>,
    /// The `ws://` or `wss://` URL to which users fail over from their other host. It has no default if the
    /// border listener is exposed and the client listener has no load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), regex(pattern = r"^wss?://[^ ]+$"))]
    pub client_url: Option<String>,
}

impl Advertise {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The cluster's identity in its network.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FederationStatus {
    /// The cluster's ID, derived from the key in Secret NAME-federation. Other clusters list it in `allow` or
    /// `deny`.
    #[schemars(length(max = 64))]
    pub id: String,
    /// The value for `bootstrap[].address` of other clusters. Absent until the directory's load balancer has
    /// an address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 400))]
    pub bootstrap_address: Option<String>,
}
