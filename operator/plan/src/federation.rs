//! Federation: the cluster's key, and the settings that nodes reload while they run.

use tim_catalogue::{Report, configuration};
use tim_config::{BootstrapPeer, FederationAdvertise, FederationPartner};
use tim_crds::{
    TimCluster,
    cluster::{Advertise, Federation, FederationStatus, ListenerName, Partner},
};
use tim_federation::{ClusterId, KeyFile};
use zeroize::Zeroizing;

use crate::observed::Node;

/// Name of the configuration file with the settings that nodes reload.
pub const SETTINGS_FILE: &str = "federation.toml";
const NO_ADDRESS: &str = "has no address yet";

/// `spec.federation` with defaults and the addresses of other TimClusters filled in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolved {
    /// The text of [`SETTINGS_FILE`], or `None` if the spec is invalid. Nodes then keep their file.
    pub settings: Option<String>,
    /// The directory's advertised `HOST:PORT`, once it is known.
    pub directory: Option<String>,
    /// Why entries of `bootstrap` have no address.
    pub unresolved: Vec<String>,
    /// Why entries of `partners` have no ID.
    pub unresolved_partners: Vec<String>,
    /// The number of the others.
    pub partners: u64,
}

/// Returns the ID for the text of a key file, or `None` if it is malformed.
pub fn cluster_id(key_file: &[u8]) -> Option<String> {
    // A backup that PowerShell has written is UTF-16.
    let text = Zeroizing::new(tim_config::text::decode(key_file).ok()?);
    Some(KeyFile::parse(&text).ok()?.cluster().to_string())
}

/// Returns the node that reports running the directory. During a takeover two may, and the first node has
/// precedence.
pub fn directory_node(nodes: &[Node]) -> Option<&Node> {
    let serves = |node: &&Node| {
        node.report
            .as_ref()
            .is_some_and(|report| report.directory_peers.is_some())
    };
    nodes
        .iter()
        .filter(serves)
        .max_by_key(|node| (node.ordinal == 0, node.ordinal))
}

/// Returns the ordinal for the directory's Service: that of [`directory_node`], or else the one that the
/// nodes will elect.
pub fn directory_ordinal(nodes: &[Node]) -> u32 {
    let ready = nodes.iter().filter(|node| node.ready);
    let next = ready.max_by_key(|node| (node.ordinal == 0, node.ordinal));
    directory_node(nodes).or(next).map_or(0, |node| node.ordinal)
}

/// Returns the URL of the cluster's client listener at `HOST:PORT`.
pub fn client_url(cluster: &TimCluster, address: &str) -> String {
    let tls = cluster.spec.listener(ListenerName::Client).tls;
    format!("{}://{address}/tim", if tls { "wss" } else { "ws" })
}

/// Resolves `spec.federation`, if the cluster has it. `neighbours` are the TimClusters that it names and
/// that exist.
pub fn resolve(cluster: &TimCluster, defaults: Advertise, neighbours: &[TimCluster]) -> Option<Resolved> {
    let spec = cluster.spec.federation.as_ref()?;
    let mut section = section(spec, defaults);
    let mut unresolved = Vec::new();
    // A list that all clusters share may name this one.
    let others = spec
        .bootstrap_clusters()
        .filter(|name| Some(*name) != cluster.metadata.name.as_deref());
    for name in others {
        match neighbour_address(spec, name, neighbours) {
            Ok(address) => section.bootstrap.push(address),
            Err(reason) => unresolved.push(format!("bootstrap cluster {name} {reason}")),
        }
    }
    let mut unresolved_partners = Vec::new();
    section.partners.clear();
    for partner in &spec.partners {
        let id = match (&partner.id, partner.cluster.as_deref()) {
            (Some(id), _) => Ok(id.clone()),
            (None, name) if name == cluster.metadata.name.as_deref() => continue,
            (None, name) => neighbour_status(spec, name.unwrap_or_default(), neighbours)
                .map(|status| status.id.clone())
                .map_err(|reason| format!("partner {} {reason}", name.unwrap_or_default())),
        };
        match id {
            Ok(id) => section.partners.push(partner_entry(partner, id)),
            Err(reason) => unresolved_partners.push(reason),
        }
    }
    let mut file = serde_json::json!({"federation": {
        "bootstrap": section.bootstrap,
        "allow": section.allow,
        "deny": section.deny,
        "private_networks": section.private_networks,
        "advertise": section.advertise,
    }});
    if !section.partners.is_empty() {
        file["federation"]["partners"] = serde_json::json!(section.partners);
    }
    Some(Resolved {
        settings: toml::to_string(&file).ok().filter(|_| section.validate().is_ok()),
        directory: Some(section.advertise.directory).filter(|address| !address.is_empty()),
        unresolved,
        unresolved_partners,
        partners: section.partners.len() as u64,
    })
}

/// Validates `spec.federation` as a node would.
///
/// # Errors
/// A value is invalid (`TIM-C102`). The report begins with the field's path.
pub fn check(cluster: &TimCluster) -> Result<(), Report> {
    let Some(spec) = &cluster.spec.federation else {
        return Ok(());
    };
    let listeners = ListenerName::ALL.map(|name| cluster.spec.listener(name).port);
    if let Some(port) = spec
        .relay_ports()
        .find(|port| listeners.contains(port) || *port == tim_crds::cluster::PEER_PORT)
    {
        let observed = format!("spec.federation.partners: relayPort {port} is the port of a listener");
        return Err(Report::new(&configuration::INVALID_VALUE, observed)
            .with_remedy("choose a free port, such as 5086"));
    }
    section(spec, Advertise::default()).validate().map_err(|error| {
        let report = error.report();
        let observed = report
            .observed()
            .replacen("federation.private_networks", "federation.privateNetworks", 1)
            .replacen(".relay_port", ".relayPort", 1)
            .replacen("advertise.client_url", "advertise.clientUrl", 1);
        Report::new(report.cause(), format!("spec.{observed}")).with_remedy(report.remedy().to_owned())
    })
}

fn section(spec: &Federation, defaults: Advertise) -> tim_config::Federation {
    let or =
        |explicit: &Option<String>, default: Option<String>| explicit.clone().or(default).unwrap_or_default();
    let addresses = spec.bootstrap.iter().filter_map(|peer| peer.address.clone());
    // A placeholder lets an entry be validated before its TimCluster has an ID.
    let partner = |(index, partner): (u8, &Partner)| {
        let placeholder = || ClusterId([index; 32]).to_string();
        partner_entry(partner, partner.id.clone().unwrap_or_else(placeholder))
    };
    tim_config::Federation {
        network: spec.network.clone(),
        bootstrap: addresses.collect(),
        allow: spec.allow.clone(),
        deny: spec.deny.clone(),
        private_networks: spec.private_networks.clone(),
        partners: (0..).zip(&spec.partners).map(partner).collect(),
        advertise: FederationAdvertise {
            border: or(&spec.advertise.border, defaults.border),
            directory: or(&spec.advertise.directory, defaults.directory),
            client_url: or(&spec.advertise.client_url, defaults.client_url),
        },
        ..tim_config::Federation::default()
    }
}

fn partner_entry(partner: &Partner, id: String) -> FederationPartner {
    let default = FederationPartner::default();
    FederationPartner {
        id,
        border: partner.border.clone().unwrap_or_default(),
        addresses_max: partner.addresses_max.unwrap_or(default.addresses_max),
        relay_port: partner.relay_port.unwrap_or_default(),
        use_relay: partner.use_relay,
    }
}

fn neighbour_address(
    own: &Federation,
    name: &str,
    neighbours: &[TimCluster],
) -> Result<String, &'static str> {
    let address = neighbour_status(own, name, neighbours)?.bootstrap_address.clone();
    address
        .filter(|address| BootstrapPeer::parse(address).is_some())
        .ok_or(NO_ADDRESS)
}

fn neighbour_status<'a>(
    own: &Federation,
    name: &str,
    neighbours: &'a [TimCluster],
) -> Result<&'a FederationStatus, &'static str> {
    let mut neighbours = neighbours.iter();
    let neighbour = neighbours
        .find(|neighbour| neighbour.metadata.name.as_deref() == Some(name))
        .ok_or("does not exist")?;
    let spec = neighbour.spec.federation.as_ref();
    if spec.is_none_or(|spec| spec.network != own.network) {
        return Err("is not in this network");
    }
    let status = neighbour.status.as_ref();
    status
        .and_then(|status| status.federation.as_ref())
        .ok_or(NO_ADDRESS)
}
