//! Ports reserved for the first node of each cluster, in `.tim/ports.json`.
//!
//! Data centres must know each other's ports before they start, and clusters that start together must not
//! compete for the default ports. Other data centres and federated clusters connect to a cluster's first
//! node.

use crate::assignment::{self, Request};
use crate::directory::LocalDirectory;
use crate::file::{FileError, Readers, create_folder, read_optional, write_if_changed};
use crate::node_record::{NodeRecord, Ports};
use crate::port;
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use tim_crds::TimCluster;
use tim_crds::cluster::{DataCenter, ListenerName};
use tim_plan::data_centers::{Endpoints, loopback_port, with_endpoints};
use tim_plan::names;

type Reservations = BTreeMap<String, Ports>;

/// A cluster's ports and those of the clusters beside it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// The ports of its first node.
    pub own: Option<Ports>,
    /// The ports reserved for other clusters.
    pub others: BTreeSet<u16>,
    /// Its `spec.dataCenter`, with default addresses filled in.
    pub data_center: Option<DataCenter>,
}

/// Returns whether the cluster has a reservation.
pub(crate) fn exists(directory: &LocalDirectory, cluster: &str) -> bool {
    read(directory).is_ok_and(|reservations| reservations.contains_key(cluster))
}

/// Reserves or updates the ports of a cluster, and reserves ports for its peers that have none yet.
/// `client_port` is the value of `--port`.
///
/// # Errors
/// The file cannot be read or written, or no port is free.
pub fn reserve(
    directory: &LocalDirectory,
    cluster: &TimCluster,
    client_port: Option<u16>,
) -> Result<Placement, FileError> {
    reserve_claimed(directory, cluster, client_port, None)
}

/// Like [`reserve`], for a supervisor that may have claimed its first node's ports. Those and a running
/// node's are kept.
pub(crate) fn reserve_claimed(
    directory: &LocalDirectory,
    cluster: &TimCluster,
    client_port: Option<u16>,
    claimed: Option<Ports>,
) -> Result<Placement, FileError> {
    let path = directory.reservations();
    let exhausted = || FileError::at(&path)(std::io::Error::other(port::EXHAUSTED));
    create_folder(directory.root())?;
    let lock_path = path.with_extension("json.lock");
    let lock = File::create(&lock_path).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(FileError::at(&lock_path))?;

    let name = cluster.name_any();
    let mut reservations = read(directory)?;
    let reserved = reservations.remove(&name);
    let record = NodeRecord::load(&directory.cluster(&name).node(&names::node(&name, 0)))?;
    let running = record.as_ref().filter(|record| record.living().is_some());
    let request = Request {
        cluster,
        // `--port` does not restart an adopted node.
        client_port: client_port.map(|port| running.map_or(port, |record| record.ports.client)),
        is_first: true,
        previous: claimed.or(record.as_ref().map(|record| record.ports)),
        is_pinned: claimed.is_some() || running.is_some(),
        reserved,
    };
    let assignment = assignment::assign(&request, all_ports(&reservations), port::is_free, port::random());
    let mut own = assignment.ok_or_else(exhausted)?.ports;
    // A peer may have reserved it before this cluster's manifest names any data centres.
    own.border = own.border.or(reserved.and_then(|ports| ports.border));
    reservations.insert(name.clone(), own);

    let mut is_complete = true;
    let filled = with_endpoints(cluster, |peer| {
        let endpoints = endpoints(&mut reservations, peer);
        is_complete &= endpoints.is_some();
        endpoints.unwrap_or_default()
    });
    if !is_complete {
        return Err(exhausted());
    }
    let text = serde_json::to_vec_pretty(&reservations).unwrap_or_default();
    write_if_changed(&path, &text, Readers::Everyone)?;
    reservations.remove(&name);
    Ok(Placement {
        own: Some(own),
        others: all_ports(&reservations),
        data_center: filled.spec.data_center,
    })
}

/// Returns the port that the border or directory listener must use because the spec has an explicit address
/// for it: the listener's port if there is one (the address may be a proxy's), or else the port of a loopback
/// address.
pub(crate) fn required_port(cluster: &TimCluster, name: ListenerName) -> Option<u16> {
    let spec = &cluster.spec;
    let address = match (name, &spec.federation) {
        (ListenerName::Border, None) => &spec.data_center.as_ref()?.own()?.address,
        (ListenerName::Border, Some(federation)) => &federation.advertise.border,
        (ListenerName::Directory, Some(federation)) => &federation.advertise.directory,
        _ => return None,
    };
    let loopback = loopback_port(address.as_ref()?);
    Some(
        declared_port(cluster, name)
            .or(loopback)
            .unwrap_or(spec.listener(name).port),
    )
}

fn declared_port(cluster: &TimCluster, name: ListenerName) -> Option<u16> {
    let mut listeners = cluster.spec.listeners.iter();
    Some(listeners.find(|listener| listener.name == name)?.port)
}

/// Returns where a cluster listens, after reserving the ports that it lacks.
fn endpoints(reservations: &mut Reservations, cluster: &str) -> Option<Endpoints> {
    let mut avoid = all_ports(reservations);
    let mut ports = match reservations.get(cluster) {
        Some(ports) => *ports,
        None => Ports {
            client: port::choose(&mut avoid)?,
            admin: port::choose(&mut avoid)?,
            peer: port::choose(&mut avoid)?,
            border: None,
            directory: None,
        },
    };
    let border = ports.border.or_else(|| port::choose(&mut avoid))?;
    ports.border = Some(border);
    reservations.insert(cluster.to_owned(), ports);
    Some(Endpoints {
        border: port::loopback(border).to_string(),
        client: port::loopback(ports.client).to_string(),
    })
}

fn all_ports(reservations: &Reservations) -> BTreeSet<u16> {
    reservations.values().copied().flat_map(Ports::all).collect()
}

/// A damaged file counts as empty. Each supervisor then writes its entry again.
fn read(directory: &LocalDirectory) -> Result<Reservations, FileError> {
    let content = read_optional(&directory.reservations())?;
    Ok(content
        .and_then(|content| serde_json::from_slice(&content).ok())
        .unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_record::ProcessInstance;
    use crate::process::ProcessId;
    use crate::process::tests::exclude_other_starts;
    use serde_json::{Value, json};
    use std::net::TcpListener;

    fn cluster(name: &str, east: Value, listeners: Value) -> TimCluster {
        let members =
            json!([east, {"name": "west", "number": 2}, {"name": "old", "number": 3, "retired": true}]);
        let spec = json!({
            "listeners": listeners,
            "dataCenter": {"name": name, "secretRef": {"name": "dc"}, "members": members},
        });
        TimCluster::new(name, serde_json::from_value(spec).unwrap())
    }

    fn plain(name: &str) -> TimCluster {
        cluster(name, json!({"name": "east", "number": 1}), json!([]))
    }

    fn address(placement: &Placement, index: usize) -> Option<&str> {
        placement.data_center.as_ref()?.members[index].address.as_deref()
    }

    #[test]
    fn data_centres_agree_on_their_addresses_whichever_starts_first() {
        let _alone = exclude_other_starts();
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let [west, east] = ["west", "east"].map(|name| reserve(&directory, &plain(name), None).unwrap());
        let members = |placement: &Placement| placement.data_center.clone().unwrap().members;
        assert_eq!(members(&east), members(&west));
        let ports = east.own.unwrap();
        assert_eq!(
            address(&west, 0).unwrap(),
            format!("127.0.0.1:{}", ports.border.unwrap())
        );
        assert_eq!(
            members(&west)[0].client_url,
            Some(format!("ws://127.0.0.1:{}/tim", ports.client))
        );
        assert_eq!(address(&west, 2), None, "a retired member needs no port");
        assert_eq!(west.others, ports.all().collect());
        assert!(west.own.unwrap().all().all(|port| !west.others.contains(&port)));
    }

    #[test]
    fn peers_follow_a_cluster_whose_port_was_taken_but_not_one_that_runs() {
        let _alone = exclude_other_starts();
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let border = |name| reserve(&directory, &plain(name), None).unwrap().own.unwrap();
        let first = border("east");
        let _taken = TcpListener::bind(port::loopback(first.border.unwrap())).unwrap();
        let mut record: NodeRecord = serde_json::from_value(json!({"ports": first, "life": null})).unwrap();
        record.life = Some(ProcessInstance {
            process: ProcessId::own().unwrap(),
            revision: String::new(),
            started: jiff::Timestamp::UNIX_EPOCH,
        });
        let node = directory.cluster("east").node("east-0");
        record.save(&node).unwrap();
        assert_eq!(border("east"), first);

        record.life = None;
        record.save(&node).unwrap();
        let moved = border("east").border.unwrap();
        assert_ne!(Some(moved), first.border);
        let west = reserve(&directory, &plain("west"), None).unwrap();
        assert_eq!(address(&west, 0).unwrap(), format!("127.0.0.1:{moved}"));
    }

    #[test]
    fn declared_port_replaces_the_one_that_a_peer_reserved() {
        let _alone = exclude_other_starts();
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        reserve(&directory, &plain("east"), None).unwrap();
        let listeners = json!([{"name": "client", "port": 6001}]);
        let west = cluster("west", json!({"name": "east", "number": 1}), listeners);
        reserve(&directory, &west, None).unwrap();
        let east = reserve(&directory, &plain("east"), None).unwrap();
        let url = east.data_center.unwrap().members[1].client_url.clone();
        assert_eq!(url.as_deref(), Some("ws://127.0.0.1:6001/tim"));
    }

    #[test]
    fn explicit_addresses_and_ports_are_kept() {
        let _alone = exclude_other_starts();
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let sockets = [(); 3].map(|()| TcpListener::bind(port::loopback(0)).unwrap());
        let [proxy, listener, client] = [0, 1, 2].map(|index| sockets[index].local_addr().unwrap().port());
        let explicit = format!("127.0.0.1:{proxy}");
        let east = json!({"name": "east", "number": 1, "address": explicit});
        for (listeners, border) in [
            (json!([]), proxy),
            (json!([{"name": "border", "port": listener}]), listener),
        ] {
            let placement = reserve(
                &directory,
                &cluster("east", east.clone(), listeners),
                Some(client),
            )
            .unwrap();
            let own = placement.own.unwrap();
            assert_eq!((own.client, own.border), (client, Some(border)));
            assert_eq!(address(&placement, 0), Some(explicit.as_str()));
        }
    }
}
