//! Which listeners `tim up` opens to other machines. The peer port always stays on loopback.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use tim_catalogue::{Report, configuration};
use tim_crds::TimCluster;
use tim_crds::cluster::ListenerName;
use tim_plan::data_centers::loopback_port;

/// The options of `tim up` that choose listen addresses.
#[derive(Debug, Clone, Copy, Default)]
pub struct Exposure {
    /// The value of `--public`.
    pub is_public: bool,
    /// The value of `--listen`, which overrides `--public`.
    pub client: Option<Ipv4Addr>,
    /// The value of `--admin-listen`.
    pub admin: Option<Ipv4Addr>,
}

impl Exposure {
    /// Returns the address that a listener binds.
    pub(crate) fn address(self, cluster: &TimCluster, name: ListenerName, port: u16) -> SocketAddr {
        let explicit = match name {
            ListenerName::Client => self.client,
            ListenerName::Admin => self.admin,
            _ => None,
        };
        let default = if self.is_public && public_listeners(cluster).contains(&name) {
            Ipv4Addr::UNSPECIFIED
        } else {
            Ipv4Addr::LOCALHOST
        };
        // An IPv6 socket accepts both families.
        if explicit.is_none() && default.is_unspecified() && has_ipv6() {
            return (Ipv6Addr::UNSPECIFIED, port).into();
        }
        (explicit.unwrap_or(default), port).into()
    }

    /// Returns the listeners that accept other machines.
    pub fn open_listeners(self, cluster: &TimCluster) -> Vec<ListenerName> {
        let is_open = |name: &ListenerName| !self.address(cluster, *name, 0).ip().is_loopback();
        ListenerName::ALL.into_iter().filter(is_open).collect()
    }

    /// Returns whether clients may come from other machines, directly or through a reverse proxy.
    pub(crate) fn has_remote_clients(self) -> bool {
        self.is_public || self.client.is_some_and(|address| !address.is_loopback())
    }

    /// Returns whether clients on this machine register without a code. A public cluster may be behind a
    /// reverse proxy, whose connections look like theirs.
    pub fn admits_local_clients(self, cluster: &TimCluster) -> bool {
        !self.has_remote_clients() && !has_profile(cluster, "public")
    }

    /// Returns a suffix for the image name, so that adopted nodes are replaced if they listen on other
    /// addresses.
    pub(crate) fn image_suffix(self) -> String {
        let parts = [
            self.is_public.then(|| "+public".to_owned()),
            self.client.map(|address| format!("+client={address}")),
            self.admin.map(|address| format!("+admin={address}")),
        ];
        parts.into_iter().flatten().collect()
    }
}

/// Returns whether the inline configuration sets this `security.profile`.
pub(crate) fn has_profile(cluster: &TimCluster, name: &str) -> bool {
    let inline = &cluster.spec.config.inline;
    let nested = inline
        .get("security")
        .and_then(|security| security.get("profile"));
    let profile = inline.get("security.profile").or(nested);
    profile.and_then(|profile| profile.as_str()) == Some(name)
}

fn has_ipv6() -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok()
}

/// Parses the value of `--listen` or `--admin-listen`.
///
/// # Errors
/// A listener on that address would not accept connections to 127.0.0.1.
pub fn parse_address(text: &str) -> Result<Ipv4Addr, &'static str> {
    match text.parse() {
        Ok(address @ (Ipv4Addr::LOCALHOST | Ipv4Addr::UNSPECIFIED)) => Ok(address),
        _ => Err("use 127.0.0.1 or 0.0.0.0, without a port; tim itself connects to 127.0.0.1"),
    }
}

/// Returns the listeners that `--public` opens. Without TLS, the client port is left to a reverse proxy on
/// this machine.
fn public_listeners(cluster: &TimCluster) -> Vec<ListenerName> {
    let has_tls = cluster.spec.listener(ListenerName::Client).tls;
    let is_federated = cluster.spec.federation.is_some();
    let between_clusters = ListenerName::BETWEEN_CLUSTERS
        .into_iter()
        .filter(|_| is_federated);
    let client = has_tls.then_some(ListenerName::Client);
    client.into_iter().chain(between_clusters).collect()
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
            "set tls: true on the client listener, or replace --public with --listen 0.0.0.0 to accept unencrypted clients",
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
    use ListenerName::{Admin, Border, Client, Directory};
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
            let exposure = Exposure {
                is_public,
                ..Exposure::default()
            };
            exposure.open_listeners(cluster)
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
    fn explicit_address_decides_only_its_own_listener() {
        let mut suffixes = std::collections::BTreeSet::from([String::new(), "+public".to_owned()]);
        for (is_public, client, admin, expected) in [
            (false, "0.0.0.0", "", &[Client][..]),
            (false, "", "0.0.0.0", &[Admin]),
            (false, "127.0.0.1", "127.0.0.1", &[]),
            (true, "127.0.0.1", "", &[Border, Directory]),
            (true, "0.0.0.0", "", &[Client, Border, Directory]),
        ] {
            let exposure = Exposure {
                is_public,
                client: parse_address(client).ok(),
                admin: parse_address(admin).ok(),
            };
            for tls in [false, true] {
                assert_eq!(exposure.open_listeners(&cluster(tls, Some(json!({})))), expected);
            }
            assert_eq!(exposure.has_remote_clients(), is_public || expected == [Client]);
            assert!(suffixes.insert(exposure.image_suffix()));
        }
        for refused in ["192.0.2.1", "127.0.0.2", "0.0.0.0:5080", "::", "localhost"] {
            assert!(parse_address(refused).is_err(), "{refused}");
        }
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
