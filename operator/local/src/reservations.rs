//! Ports reserved for the first node of each cluster, in `.tim/ports.json`.
//!
//! Data centres must know each other's ports before they start, and clusters that start together must not compete for
//! the default ports. Other data centres and federated clusters connect to a cluster's first node.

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

/// Reserves or updates the ports of a cluster, and reserves ports for its peers that have none yet. `client_port` is
/// the value of `--port`.
///
/// # Errors
/// The file cannot be read or written, or no port is free.
pub fn reserve(
    directory: &LocalDirectory,
    cluster: &TimCluster,
    client_port: Option<u16>,
) -> Result<Placement, FileError> {
    let path = directory.reservations();
    let exhausted = || FileError::at(&path)(std::io::Error::other("no port between 20000 and 31999 is free"));
    create_folder(directory.root())?;
    let lock_path = path.with_extension("json.lock");
    let lock = File::create(&lock_path).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(FileError::at(&lock_path))?;

    let name = cluster.name_any();
    let mut reservations = read(directory)?;
    let reserved = reservations.remove(&name);
    let record = NodeRecord::load(&directory.cluster(&name).node(&names::node(&name, 0)))?;
    let own = own_ports(
        cluster,
        client_port,
        record.as_ref(),
        reserved,
        all_ports(&reservations),
    );
    let own = own.ok_or_else(exhausted)?;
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

/// Returns the port that the border or directory listener must use because the spec has an explicit address for it: the
/// listener's port if there is one (the address may be a proxy's), or else the port of a loopback address.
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

/// A running node keeps its ports. Otherwise each port is the first free one of its candidates, or a random one.
fn own_ports(
    cluster: &TimCluster,
    client_port: Option<u16>,
    record: Option<&NodeRecord>,
    reserved: Option<Ports>,
    mut avoid: BTreeSet<u16>,
) -> Option<Ports> {
    let recorded = record.map(|record| record.ports);
    let running = recorded.filter(|_| record.is_some_and(|record| record.living().is_some()));
    let mut choose = |fixed: Option<u16>, candidates: &[Option<u16>]| {
        let mut candidates = candidates.iter().flatten().copied();
        let port = fixed.or_else(|| candidates.find(|port| !avoid.contains(port) && port::is_free(*port)));
        let port = port.or_else(|| port::choose(&mut avoid))?;
        avoid.insert(port);
        Some(port)
    };
    let of = |role: fn(Ports) -> Option<u16>| [running, recorded, reserved].map(|ports| ports.and_then(role));
    let of_spec = |name| Some(cluster.spec.listener(name).port);
    let mut if_open = |name, [running, _, reserved]: [Option<u16>; 3]| {
        if !cluster.spec.has_listener(name) {
            return Some(None);
        }
        let fixed = required_port(cluster, name).or(running);
        choose(fixed, &[declared_port(cluster, name), reserved]).map(Some)
    };
    let border = if_open(ListenerName::Border, of(|ports| ports.border))?;
    let directory = if_open(ListenerName::Directory, of(|ports| ports.directory))?;
    let [running, recorded, reserved] = of(|ports| Some(ports.client));
    let client = choose(
        running.or(client_port),
        &[recorded, reserved, of_spec(ListenerName::Client)],
    )?;
    let [running, recorded, reserved] = of(|ports| Some(ports.admin));
    let admin = choose(running, &[recorded, reserved, of_spec(ListenerName::Admin)])?;
    let [running, recorded, reserved] = of(|ports| Some(ports.peer));
    let peer = choose(running, &[recorded, reserved])?;
    Some(Ports {
        client,
        admin,
        peer,
        // A peer may have reserved it before this cluster's manifest names any data centres.
        border: border.or(of(|ports| ports.border)[2]),
        directory,
    })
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
    use crate::node_record::Life;
    use crate::process::ProcessId;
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
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let border = |name| reserve(&directory, &plain(name), None).unwrap().own.unwrap();
        let first = border("east");
        let _taken = TcpListener::bind(port::loopback(first.border.unwrap())).unwrap();
        let mut record: NodeRecord = serde_json::from_value(json!({"ports": first, "life": null})).unwrap();
        record.life = Some(Life {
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
    fn explicit_addresses_and_ports_are_kept() {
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
