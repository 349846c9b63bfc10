//! The reloadable part of `[federation]`: which clusters and IP addresses are permitted.

use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;
use tim_catalogue::{Report, configuration};
use tim_config::{BootstrapPeer, Federation, FederationAdvertise, FederationPartner};
use tim_directory::Scope;
use tim_federation::ClusterId;
use tokio::sync::Semaphore;

/// Limits concurrent DNS lookups. Peers choose the names, and a lookup blocks a thread of the pool that also
/// hashes passwords.
static NAME_LOOKUPS: Semaphore = Semaphore::const_new(32);
const NAME_LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESSES_PER_NAME_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settings {
    /// Other clusters, with `HOST:PORT` of their directory listeners.
    pub(crate) bootstrap: Vec<(ClusterId, String)>,
    pub(crate) allow: BTreeSet<ClusterId>,
    pub(crate) deny: BTreeSet<ClusterId>,
    /// The configured root key of each cluster.
    pub(crate) root_keys: BTreeMap<ClusterId, ClusterId>,
    private_networks: Vec<IpNet>,
    pub(crate) advertise: FederationAdvertise,
    /// In order of preference.
    pub(crate) partners: Vec<(ClusterId, FederationPartner)>,
}

impl Settings {
    pub(crate) fn parse(config: &Federation, own: ClusterId) -> Result<Self, Report> {
        let peer = |text: &str| {
            let peer = BootstrapPeer::parse(text)?;
            Some((peer.cluster.parse().ok()?, peer.address))
        };
        let mut bootstrap: Vec<(ClusterId, String)> = parse_each("bootstrap", &config.bootstrap, peer)?;
        bootstrap.retain(|(cluster, _)| *cluster != own);
        let ids = Vec::from_iter(config.partners.iter().map(|partner| partner.id.clone()));
        let ids: Vec<ClusterId> = parse_each("partners", &ids, |text| text.parse().ok())?;
        let partners = ids.into_iter().zip(config.partners.iter().cloned());
        Ok(Self {
            bootstrap,
            partners: partners.filter(|(cluster, _)| *cluster != own).collect(),
            allow: parse_each("allow", &config.allow, |text| text.parse::<ClusterId>().ok())?,
            deny: parse_each("deny", &config.deny, |text| text.parse::<ClusterId>().ok())?,
            root_keys: parse_each("root_keys", &config.root_keys, |text| {
                let (cluster, root) = text.split_once('=')?;
                cluster
                    .parse::<ClusterId>()
                    .ok()
                    .zip(root.parse::<ClusterId>().ok())
            })?,
            private_networks: parse_each("private_networks", &config.private_networks, |text| {
                text.parse::<IpNet>().ok()
            })?,
            advertise: config.advertise.clone(),
        })
    }

    pub(crate) fn permits(&self, cluster: ClusterId) -> bool {
        !self.deny.contains(&cluster) && (self.allow.is_empty() || self.allow.contains(&cluster))
    }

    pub(crate) fn partner(&self, cluster: ClusterId) -> Option<&FederationPartner> {
        let found = self.partners.iter().find(|(id, _)| *id == cluster);
        found.map(|(_, partner)| partner)
    }

    pub(crate) fn uses_relay(&self) -> bool {
        self.partners.iter().any(|(_, partner)| partner.use_relay)
    }

    /// Classifies an IP address. Every dial passes this guard.
    pub(crate) fn scope(&self, address: IpAddr) -> Scope {
        let address = address.to_canonical();
        let is_listed = self.private_networks.iter().any(|range| range.contains(&address));
        if tim_push::guard::is_global(address) {
            Scope::Public
        } else if is_listed && !address.is_unspecified() && !address.is_multicast() {
            Scope::Private
        } else {
            Scope::Forbidden
        }
    }

    /// Resolves `HOST:PORT` to the addresses that may be dialled. Dial these, so that DNS rebinding cannot
    /// bypass the guard.
    pub(crate) async fn dialable(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let mut found = resolve(address).await?;
        found.retain(|address| self.scope(address.ip()) != Scope::Forbidden);
        if found.is_empty() {
            return Err(io::Error::other(
                "the address is not public and not in federation.private_networks",
            ));
        }
        Ok(found)
    }
}

fn parse_each<T, C: FromIterator<T>>(
    key: &str,
    values: &[String],
    parse: impl Fn(&str) -> Option<T>,
) -> Result<C, Report> {
    let invalid = |value: &str| {
        Report::new(
            &configuration::INVALID_VALUE,
            format!("federation.{key}: \"{value}\""),
        )
    };
    values
        .iter()
        .map(|value| parse(value).ok_or_else(|| invalid(value)))
        .collect()
}

/// Resolves `HOST:PORT` without checking the result.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse::<SocketAddr>() {
        return Ok(vec![literal]);
    }
    if !tim_config::is_host_and_port(address) {
        return Err(io::Error::other("the address is not HOST:PORT"));
    }
    let address = address.to_owned();
    let lookup = async {
        let permit = NAME_LOOKUPS.acquire().await.map_err(io::Error::other)?;
        let blocking = move || -> io::Result<Vec<SocketAddr>> {
            let _permit = permit;
            Ok(address.to_socket_addrs()?.take(ADDRESSES_PER_NAME_MAX).collect())
        };
        tokio::task::spawn_blocking(blocking)
            .await
            .map_err(io::Error::other)?
    };
    tokio::time::timeout(NAME_LOOKUP_TIMEOUT, lookup).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ClusterId = ClusterId([0; 32]);

    #[test]
    fn only_public_and_listed_addresses_may_be_dialled() {
        let config = Federation {
            private_networks: ["10.1.0.0/16", "fd00::/8", "0.0.0.0/8", "224.0.0.0/4"]
                .map(str::to_owned)
                .into(),
            ..Federation::default()
        };
        let settings = Settings::parse(&config, OWN).unwrap();
        for (addresses, expected) in [
            ("11.0.0.1 2600:: ::ffff:11.0.0.1", Scope::Public),
            ("10.1.2.3 ::ffff:10.1.2.3 fd00::1", Scope::Private),
            (
                "10.2.0.1 127.0.0.1 ::1 ::ffff:127.0.0.1 169.254.0.1 fe80::1 64:ff9b::10.1.2.3",
                Scope::Forbidden,
            ),
            ("0.0.0.0 224.0.0.1", Scope::Forbidden),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(settings.scope(address.parse().unwrap()), expected, "{address}");
            }
        }
    }

    #[test]
    fn deny_overrides_allow_and_an_empty_allow_list_admits_all() {
        let clusters = [1, 2, 3].map(|byte| ClusterId([byte; 32]));
        let permitted = |allow: &[ClusterId], deny: &[ClusterId]| {
            let config = Federation {
                allow: allow.iter().map(ToString::to_string).collect(),
                deny: deny.iter().map(ToString::to_string).collect(),
                ..Federation::default()
            };
            let settings = Settings::parse(&config, OWN).unwrap();
            clusters.map(|cluster| settings.permits(cluster))
        };
        assert_eq!(permitted(&[], &clusters[..1]), [false, true, true]);
        assert_eq!(permitted(&clusters[..2], &clusters[..1]), [false, true, false]);
    }
}
