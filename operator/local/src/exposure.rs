//! Which listeners `tim up --public` opens to other machines. The admin and peer ports always stay on loopback.

use crate::port;
use std::net::{Ipv4Addr, SocketAddr};
use tim_catalogue::{Report, configuration};
use tim_crds::TimCluster;
use tim_crds::cluster::ListenerName;
use tim_plan::data_centers::loopback_port;

/// Returns the listeners that `--public` opens. Without TLS, the client port is left to a reverse proxy on this machine.
pub fn public_listeners(cluster: &TimCluster) -> Vec<ListenerName> {
    let has_tls = cluster.spec.listener(ListenerName::Client).tls;
    let is_federated = cluster.spec.federation.is_some();
    let between_clusters = ListenerName::BETWEEN_CLUSTERS
        .into_iter()
        .filter(|_| is_federated);
    let client = has_tls.then_some(ListenerName::Client);
    client.into_iter().chain(between_clusters).collect()
}

/// Returns the address that a listener binds.
pub(crate) fn address(cluster: &TimCluster, name: ListenerName, port: u16, is_public: bool) -> SocketAddr {
    match is_public && public_listeners(cluster).contains(&name) {
        true => (Ipv4Addr::UNSPECIFIED, port).into(),
        false => port::loopback(port),
    }
}

/// Checks that other machines can use the cluster.
///
/// # Errors
/// It has nothing to open, or does not advertise addresses that other clusters can reach (`TIM-C102`).
pub fn check(cluster: &TimCluster) -> Result<(), Report> {
    let invalid = |observed: String, remedy: &str| {
        Err(Report::new(&configuration::INVALID_VALUE, observed).with_remedy(remedy.to_owned()))
    };
    if public_listeners(cluster).is_empty() {
        let observed =
            "--public would open no port: the client listener has no TLS, and spec.federation is not set";
        return invalid(
            observed.to_owned(),
            "set tls: true on the client listener, or omit --public",
        );
    }
    let Some(federation) = &cluster.spec.federation else {
        return Ok(());
    };
    let advertise = &federation.advertise;
    for (field, address) in [("border", &advertise.border), ("directory", &advertise.directory)] {
        // A cluster that advertises loopback also dials it, at any port that another cluster names.
        if address
            .as_deref()
            .is_none_or(|address| loopback_port(address).is_some())
        {
            let observed =
                format!("--public needs an address other than loopback in spec.federation.advertise.{field}");
            return invalid(
                observed,
                "set it to the HOST:PORT at which other clusters reach this machine",
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ListenerName::{Border, Client, Directory};
    use serde_json::{Value, json};

    fn cluster(tls: bool, advertise: Option<Value>) -> TimCluster {
        let listeners = ["client", "admin"].map(|name| json!({"name": name, "port": 1, "tls": tls}));
        let federation = advertise.map(|advertise| json!({"network": "n", "advertise": advertise}));
        let spec = json!({"listeners": listeners, "federation": federation});
        TimCluster::new("chat", serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn only_encrypted_listeners_other_than_admin_are_opened() {
        let open = |cluster: &TimCluster, is_public| {
            let is_open = |name: &ListenerName| !address(cluster, *name, 1, is_public).ip().is_loopback();
            Vec::from_iter(ListenerName::ALL.into_iter().filter(is_open))
        };
        let federated = Some(json!({}));
        assert_eq!(
            open(&cluster(true, federated.clone()), true),
            [Client, Border, Directory]
        );
        assert_eq!(
            open(&cluster(false, federated.clone()), true),
            [Border, Directory]
        );
        assert_eq!(open(&cluster(true, None), true), [Client]);
        assert_eq!(open(&cluster(true, federated), false), []);
    }

    #[test]
    fn cluster_that_others_cannot_reach_is_refused() {
        let refusal = |tls, advertise| Some(check(&cluster(tls, advertise)).err()?.observed().to_owned());
        assert!(refusal(false, None).unwrap().contains("would open no port"));
        assert_eq!(refusal(true, None), None);
        let with_border = |border: Value| Some(json!({"border": border, "directory": "chat.example:5085"}));
        assert_eq!(refusal(false, with_border("chat.example:5084".into())), None);
        for border in [Value::Null, "127.0.0.1:5084".into()] {
            assert!(
                refusal(true, with_border(border))
                    .unwrap()
                    .ends_with("advertise.border")
            );
        }
    }
}
