//! The federation settings of a local cluster, which its nodes reload.

use crate::directory::LocalDirectory;
use crate::file::{Readers, write_if_changed};
use crate::node_record::Ports;
use crate::objects::{ObjectError, ObjectStore};
use crate::port;
use kube::ResourceExt as _;
use tim_crds::TimCluster;
use tim_crds::cluster::Advertise;
use tim_plan::data_centers::loopback_port;
use tim_plan::federation::{Resolved, client_url, resolve};

const LOOPBACK: &str = "127.0.0.1/32";

/// Resolves `spec.federation` and writes the settings file. `ports` are the ones to advertise.
pub(crate) fn write_settings(
    directory: &LocalDirectory,
    cluster: &TimCluster,
    ports: Ports,
) -> Result<Resolved, ObjectError> {
    let mut cluster = cluster.clone();
    let Some(spec) = &mut cluster.spec.federation else {
        return Ok(Resolved::default());
    };
    // A cluster that advertises a loopback address can only federate with others on this machine.
    let border = spec.advertise.border.as_deref();
    let is_local = border.is_none_or(|address| loopback_port(address).is_some());
    if is_local {
        spec.private_networks.push(LOOPBACK.into());
    }
    let store = ObjectStore::new(directory.objects());
    let mut neighbours: Vec<TimCluster> = Vec::new();
    for name in spec.named_clusters() {
        neighbours.extend(store.get::<TimCluster>(name)?);
    }
    let address = |port| port::loopback(port).to_string();
    let defaults = Advertise {
        border: ports.border.map(address),
        directory: ports.directory.map(address),
        client_url: is_local.then(|| client_url(&cluster, &address(ports.client))),
    };
    let resolved = resolve(&cluster, defaults, &neighbours).unwrap_or_default();
    if let Some(settings) = &resolved.settings {
        let file = directory.cluster(&cluster.name_any()).federation_settings();
        write_if_changed(&file, settings.as_bytes(), Readers::Everyone)?;
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reservations::reserve;
    use serde_json::{Value, json};

    /// Returns the first node's ports and the section that its nodes read.
    fn written(federation: Value) -> (Ports, Value) {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let spec = serde_json::from_value(json!({"federation": federation})).unwrap();
        let cluster = TimCluster::new("alpha", spec);
        let ports = reserve(&directory, &cluster, None).unwrap().own.unwrap();
        write_settings(&directory, &cluster, ports).unwrap();
        let file = directory.cluster("alpha").federation_settings();
        let config: tim_config::NodeConfig = toml::from_slice(&std::fs::read(file).unwrap()).unwrap();
        (ports, json!(config.federation))
    }

    #[test]
    fn loopback_is_advertised_and_dialled_unless_the_border_is_public() {
        let (ports, section) = written(json!({"network": "n"}));
        let address = |port: Option<u16>| format!("127.0.0.1:{}", port.unwrap());
        let advertise = json!({
            "border": address(ports.border),
            "directory": address(ports.directory),
            "client_url": format!("ws://127.0.0.1:{}/tim", ports.client),
        });
        assert_eq!(section["advertise"], advertise);
        assert_eq!(section["private_networks"], json!([LOOPBACK]));

        let advertise = json!({"border": "chat.example:443", "directory": "127.0.0.1:19085"});
        let (ports, section) = written(json!({"network": "n", "advertise": advertise}));
        assert_eq!((ports.border, ports.directory), (Some(5084), Some(19085)));
        assert_eq!(section["advertise"]["client_url"], "");
        assert_eq!(section["private_networks"], json!([]));
    }
}
