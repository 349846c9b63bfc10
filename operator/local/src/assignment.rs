//! Decides which ports a node listens on. Pure: the caller supplies availability and random ports.
//!
//! For each listener, the first of these applies:
//!
//! 1. The declared port (first node only).
//! 2. The pinned port: the one on which the node has served under this supervisor.
//! 3. The first available one of the previous, the reserved, the default and a random port.
//!
//! Declared and pinned ports never change. If one is in use, the node does not start.

use crate::node_record::Ports;
use crate::reservations::required_port;
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use tim_crds::TimCluster;
use tim_crds::cluster::{Listener, ListenerName};

const PEER: &str = "peer";
/// The name of the listener that only `spec.config.inline` declares. It is not part of [`Ports`].
pub(crate) const SERVER_API: &str = "server API";

/// A listener's name and port.
pub(crate) type Named = (&'static str, u16);

/// The inputs for assigning a node's ports.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) cluster: &'a TimCluster,
    /// The value of `--port`.
    pub(crate) client_port: Option<u16>,
    pub(crate) is_first: bool,
    pub(crate) previous: Option<Ports>,
    /// Whether `previous` must be kept.
    pub(crate) is_pinned: bool,
    pub(crate) reserved: Option<Ports>,
}

/// A listener that did not get its previous or default port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moved {
    pub(crate) listener: &'static str,
    pub(crate) from: u16,
    pub(crate) to: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) ports: Ports,
    /// The declared and pinned ports, whose availability has not been checked.
    pub(crate) fixed: Vec<Named>,
    pub(crate) moved: Vec<Moved>,
}

/// Returns the ports that `--port` and the manifest require of the first node.
pub(crate) fn declared(cluster: &TimCluster, client_port: Option<u16>) -> Vec<Named> {
    let listeners = &cluster.spec.listeners;
    // Parsing fills in this list if the manifest has none.
    let is_default = *listeners == [ListenerName::Client, ListenerName::Admin].map(Listener::default_of);
    let port = |name: ListenerName| {
        let listed = listeners
            .iter()
            .find(|listener| listener.name == name && !is_default);
        let port = client_port.filter(|_| name == ListenerName::Client);
        let port = port.or(listed.map(|listener| listener.port));
        Some((name.as_str(), port.or_else(|| required_port(cluster, name))?))
    };
    let open = ListenerName::ALL
        .into_iter()
        .filter(|name| cluster.spec.has_listener(*name));
    let server_api = server_api_port(cluster).map(|port| (SERVER_API, port));
    open.filter_map(port).chain(server_api).collect()
}

/// Returns the server API's port, if it is enabled and listens on 127.0.0.1.
fn server_api_port(cluster: &TimCluster) -> Option<u16> {
    let section = cluster.spec.config.inline.get("listeners")?.get("server_api")?;
    let address: SocketAddr = match section.get("address").and_then(Value::as_str) {
        Some(address) => address.parse().ok()?,
        None => tim_config::NodeConfig::default().listeners.server_api.address,
    };
    let is_local = address.ip().is_unspecified() || address.ip() == Ipv4Addr::LOCALHOST;
    (section["enabled"] == true && is_local && address.port() != 0).then_some(address.port())
}

/// Assigns a node's ports, choosing none of `avoid`. Returns `None` if `random` has too few available ports.
pub(crate) fn assign(
    request: &Request<'_>,
    mut avoid: BTreeSet<u16>,
    mut is_available: impl FnMut(u16) -> bool,
    mut random: impl Iterator<Item = u16>,
) -> Option<Assignment> {
    let mut fixed = declared(request.cluster, request.client_port);
    let declared: BTreeSet<u16> = fixed.iter().map(|(_, port)| *port).collect();
    fixed.retain(|_| request.is_first);
    avoid.extend(&declared);
    let pinned = request.previous.filter(|_| request.is_pinned);
    avoid.extend(pinned.into_iter().flat_map(Ports::all));
    let mut moved = Vec::new();
    let mut choose = |listener: &'static str, of: fn(Ports) -> Option<u16>, default: Option<u16>| {
        if let Some((_, port)) = fixed.iter().find(|(name, _)| *name == listener) {
            return Some(*port);
        }
        // The manifest may have given this port to another listener since.
        if let Some(port) = pinned.and_then(of).filter(|port| !declared.contains(port)) {
            fixed.push((listener, port));
            return Some(port);
        }
        let default = default.filter(|_| request.is_first);
        let preferred = [
            request.previous.and_then(of),
            request.reserved.and_then(of),
            default,
        ];
        let mut candidates = preferred.into_iter().flatten().chain(&mut random);
        let to = candidates.find(|port| !avoid.contains(port) && is_available(*port))?;
        avoid.insert(to);
        let from = preferred.into_iter().flatten().next().filter(|from| *from != to);
        moved.extend(from.map(|from| Moved { listener, from, to }));
        Some(to)
    };
    let default = |name| Some(Listener::default_of(name).port);
    let [client, admin] = [ListenerName::Client, ListenerName::Admin];
    let client = choose(client.as_str(), |ports| Some(ports.client), default(client))?;
    let admin = choose(admin.as_str(), |ports| Some(ports.admin), default(admin))?;
    let peer = choose(PEER, |ports| Some(ports.peer), None)?;
    let mut if_open = |name: ListenerName, of: fn(Ports) -> Option<u16>| {
        if request.cluster.spec.has_listener(name) {
            choose(name.as_str(), of, None).map(Some)
        } else {
            Some(None)
        }
    };
    let ports = Ports {
        client,
        admin,
        peer,
        border: if_open(ListenerName::Border, |ports| ports.border)?,
        directory: if_open(ListenerName::Directory, |ports| ports.directory)?,
    };
    Some(Assignment { ports, fixed, moved })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A cluster with all five listeners.
    fn cluster(mut spec: Value) -> TimCluster {
        spec["federation"] = json!({"network": "n"});
        TimCluster::new("chat", serde_json::from_value(spec).unwrap())
    }

    fn first(cluster: &TimCluster) -> Request<'_> {
        Request {
            cluster,
            client_port: None,
            is_first: true,
            previous: None,
            is_pinned: false,
            reserved: None,
        }
    }

    fn ports([client, admin, peer, border, directory]: [u16; 5]) -> Ports {
        Ports {
            client,
            admin,
            peer,
            border: Some(border),
            directory: Some(directory),
        }
    }

    /// Ports below 100 are in use, except for `free`. Random ports count up from 100.
    fn assigned(request: &Request<'_>, free: &[u16]) -> Assignment {
        let is_available = |port| port >= 100 || free.contains(&port);
        assign(request, BTreeSet::new(), is_available, 100..200).unwrap()
    }

    #[test]
    fn declared_ports_override_previous_and_reserved_ones_even_while_in_use() {
        let listeners = [("client", 1), ("admin", 2), ("border", 4), ("directory", 5)];
        let cluster = cluster(json!({
            "listeners": listeners.map(|(name, port)| json!({"name": name, "port": port})),
            "config": {"inline": {"listeners": {"server_api": {"enabled": true, "address": "0.0.0.0:100"}}}},
        }));
        for is_pinned in [false, true] {
            let request = Request {
                previous: Some(ports([301, 302, 303, 304, 305])),
                reserved: Some(ports([401, 402, 403, 404, 405])),
                is_pinned,
                ..first(&cluster)
            };
            let assignment = assigned(&request, &[]);
            assert_eq!(assignment.ports, ports([1, 2, 303, 4, 5]));
            assert_eq!(assignment.fixed[..4], listeners);
            assert_eq!(assignment.fixed[4], (SERVER_API, 100));
        }
        let mut request = first(&cluster);
        request.client_port = Some(9);
        assert_eq!(assigned(&request, &[]).ports, ports([9, 2, 101, 4, 5]));
        request.is_first = false;
        let second = assigned(&request, &[]);
        assert_eq!(
            (second.ports, second.fixed),
            (ports([101, 102, 103, 104, 105]), vec![])
        );
    }

    #[test]
    fn pinned_ports_are_kept_while_in_use() {
        let cluster = cluster(json!({}));
        let request = Request {
            previous: Some(ports([1, 2, 3, 4, 5])),
            is_pinned: true,
            ..first(&cluster)
        };
        let assignment = assigned(&request, &[]);
        assert_eq!(Some(assignment.ports), request.previous);
        assert_eq!((assignment.fixed.len(), assignment.moved), (5, vec![]));
    }

    #[test]
    fn previous_port_moves_only_if_in_use_and_the_move_is_reported() {
        let cluster = cluster(json!({}));
        let request = Request {
            previous: Some(ports([1, 2, 3, 4, 5])),
            ..first(&cluster)
        };
        let assignment = assigned(&request, &[1, 2, 3, 5]);
        assert_eq!(assignment.ports, ports([1, 2, 3, 100, 5]));
        let listener = "border";
        let from = 4;
        let to = 100;
        assert_eq!(assignment.moved, [Moved { listener, from, to }]);
    }

    #[test]
    fn default_ports_are_only_preferred() {
        let cluster = cluster(json!({}));
        let assignment = assign(
            &first(&cluster),
            BTreeSet::from([100]),
            |port| port != 5080,
            100..200,
        )
        .unwrap();
        assert_eq!(assignment.ports, ports([101, 5082, 102, 103, 104]));
        let listener = "client";
        let from = 5080;
        let to = 101;
        assert_eq!(
            (assignment.fixed, assignment.moved),
            (vec![], vec![Moved { listener, from, to }])
        );
        assert_eq!(
            assign(&first(&cluster), BTreeSet::new(), |_| false, 100..200),
            None
        );
    }
}
