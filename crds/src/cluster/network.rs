//! Listeners, their Services and certificates, and the NetworkPolicy.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Default port of the client listener.
pub const CLIENT_PORT: u16 = 5080;
/// Default port of the admin listener.
pub const ADMIN_PORT: u16 = 5082;
/// Port for node-to-node traffic: gRPC over TCP, gossip over UDP. Not configurable.
pub const PEER_PORT: u16 = 5083;
/// Default port for other data centres or federated clusters.
pub const BORDER_PORT: u16 = 5084;
/// Default port of the federation directory.
pub const DIRECTORY_PORT: u16 = 5085;
/// An IP address or a CIDR range.
pub(super) const PROXY_ADDRESS: &str = r"^[0-9a-fA-F.:]+(/[0-9]{1,3})?$";

/// A listener on every node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Listener {
    /// Purpose of the listener.
    pub name: ListenerName,
    /// TCP port.
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,
    /// Enables TLS. Uses the certificate from `certificateSecretRef` if set, otherwise the node certificate,
    /// which browsers do not trust.
    #[serde(default)]
    pub tls: bool,
    /// TLS Secret with a certificate that clients trust, as created by cert-manager or
    /// `kubectl create secret tls`. Reloaded without a restart. If the manifests do not define it, `tim up`
    /// uses the node certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_secret_ref: Option<CertificateSecret>,
    /// Service that exposes the listener.
    #[serde(default)]
    pub service: Service,
}

impl Listener {
    /// Returns the listener that applies if the spec omits it.
    pub fn default_of(name: ListenerName) -> Self {
        let port = match name {
            ListenerName::Client => CLIENT_PORT,
            ListenerName::Admin => ADMIN_PORT,
            ListenerName::Border => BORDER_PORT,
            ListenerName::Directory => DIRECTORY_PORT,
        };
        Self {
            name,
            port,
            tls: false,
            certificate_secret_ref: None,
            service: Service::default(),
        }
    }
}

pub(super) fn default_listeners() -> Vec<Listener> {
    vec![
        Listener::default_of(ListenerName::Client),
        Listener::default_of(ListenerName::Admin),
    ]
}

/// A Secret of type `kubernetes.io/tls` in the same namespace: `tls.crt` with the whole chain, and `tls.key`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct CertificateSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// Purpose of the listener.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
#[serde(rename_all = "camelCase")]
pub enum ListenerName {
    /// WebSocket and HTTP traffic from chat clients.
    #[default]
    Client,
    /// Health, readiness, status and metrics.
    Admin,
    /// Replication traffic from other data centres or federated clusters.
    Border,
    /// Kademlia traffic from federated clusters. One node at a time serves it.
    Directory,
}

impl ListenerName {
    /// All listener names.
    pub const ALL: [Self; 4] = [Self::Client, Self::Admin, Self::Border, Self::Directory];
    /// The listeners to which other clusters connect.
    pub const BETWEEN_CLUSTERS: [Self; 2] = [Self::Border, Self::Directory];

    /// Returns the name used in the spec and as the section name in the node configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Admin => "admin",
            Self::Border => "border",
            Self::Directory => "directory",
        }
    }
}

/// Service that exposes the listener.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.type != 'ClusterIP' || !has(self.externalTrafficPolicy) && !has(self.nodePort)").message(
        "TIM-C102 service: externalTrafficPolicy and nodePort require type NodePort or LoadBalancer"
    ),
    validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)").message(
        "TIM-C102 service: loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer"
    )
)]
pub struct Service {
    /// Type of the Service.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// Service annotations, for example to configure a load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
    /// Service labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::schema::labels")]
    pub labels: BTreeMap<String, String>,
    /// Local preserves the clients' source addresses. Defaults to Cluster, and to Local for federation
    /// listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Port on every Kubernetes node. If unset, Kubernetes allocates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<u16>,
    /// Load balancer implementation. Kubernetes does not allow changing it while the type is LoadBalancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,
    /// CIDR ranges from which the load balancer accepts connections. If empty, all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 64), regex(pattern = r"^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub load_balancer_source_ranges: Vec<String>,
    /// Whether the Service has addresses of both IP families. If unset, SingleStack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// IP addresses or CIDR ranges of the proxy or load balancer that terminates TLS. A NodePort or
    /// LoadBalancer needs them unless its listener has `tls`. They are added to `listeners.trusted_proxies`,
    /// so a change triggers a rolling restart. They need `listeners.forwarded_header` in `config.inline`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64), regex(pattern = PROXY_ADDRESS)))]
    pub tls_proxy: Vec<String>,
}

/// Routing of external traffic.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    /// To pods on any Kubernetes node, with the source address rewritten.
    Cluster,
    /// Only to pods on the Kubernetes node that received the traffic.
    Local,
}

/// IP families of a Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamilyPolicy {
    /// The Kubernetes cluster's default family.
    SingleStack,
    /// Both families, if available.
    PreferDualStack,
    /// Both families.
    RequireDualStack,
}

/// Type of a Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Reachable on a port of every Kubernetes node.
    NodePort,
    /// Reachable through a load balancer.
    LoadBalancer,
}

impl ServiceType {
    /// Returns the value of a Service's `spec.type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// Node certificate management.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// With SelfManaged, the operator maintains a CA for the cluster and issues and renews node certificates.
    #[serde(default)]
    pub mode: TlsMode,
}

/// Source of certificates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum TlsMode {
    /// A per-cluster CA managed by the operator.
    #[default]
    SelfManaged,
}

/// A NetworkPolicy for the nodes.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.enabled || !has(self.clientFrom) || size(self.clientFrom) == 0").message("TIM-C102 networkPolicy: clientFrom has no effect without enabled: true"),
    validation = Rule::new("self.enabled || !has(self.adminFrom) || size(self.adminFrom) == 0").message("TIM-C102 networkPolicy: adminFrom has no effect without enabled: true")
)]
pub struct NetworkPolicy {
    /// Creates the NetworkPolicy.
    #[serde(default)]
    pub enabled: bool,
    /// Sources allowed to connect to the client port. Requires `enabled`. If empty, all sources are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub client_from: Vec<NetworkPeer>,
    /// Sources allowed to connect to the admin port, in addition to all pods. Requires `enabled`.
    /// `kubectl tim status` connects from the API server, which usually needs an `ipBlock`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub admin_from: Vec<NetworkPeer>,
}

/// A traffic source: pods, namespaces or an IP range.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPeer {
    /// Selects pods in the cluster's namespace, or in the namespaces that match `namespaceSelector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_selector: Option<LabelMatch>,
    /// Selects namespaces by label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_selector: Option<LabelMatch>,
    /// Selects an IP range. Cannot be combined with selectors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_block: Option<IpBlock>,
}

/// Label selector. All labels must match; an empty selector matches everything.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct LabelMatch {
    /// Required labels and their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub match_labels: BTreeMap<String, String>,
}

/// A range of addresses.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct IpBlock {
    /// IP range in CIDR notation, such as 10.0.0.0/8.
    #[schemars(length(min = 1, max = 64))]
    pub cidr: String,
    /// Subranges to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 64)))]
    pub except: Vec<String>,
}
