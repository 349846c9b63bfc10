//! Settings that are known only once a Kubernetes pod is scheduled: its IP families and its zone.
//!
//! The operator passes them in variables without `__`, which are not configuration keys.

use crate::NodeConfig;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

/// Variable with the pod's IP addresses, separated by commas.
pub const IPS_VARIABLE: &str = "TIM_POD_IPS";
/// Variable with the path of a file that is empty until the operator has looked up the zone.
pub const ZONE_FILE_VARIABLE: &str = "TIM_POD_ZONE_FILE";
/// Content of the zone file if the zone is unknown. It is not a valid label value, so no zone has this name.
pub const NO_ZONE: &str = "-";
/// How long a node waits for its zone. It must still start while the operator is down.
pub const ZONE_TIMEOUT: Duration = Duration::from_secs(10);
const ZONE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Adapts `config` to the pod. Does nothing outside Kubernetes. Blocks for at most `zone_timeout`.
pub fn adapt(config: &mut NodeConfig, environment: &BTreeMap<String, String>, zone_timeout: Duration) {
    let is_ipv6 = |address: &str| address.parse::<Ipv6Addr>().is_ok();
    if environment
        .get(IPS_VARIABLE)
        .is_some_and(|addresses| addresses.split(',').any(is_ipv6))
    {
        let listeners = &mut config.listeners;
        listen_on_both_families(&mut listeners.client.address);
        listen_on_both_families(&mut listeners.admin.address);
        listen_on_both_families(&mut listeners.server_api.address);
        if config.federation.is_enabled() {
            listen_on_both_families(&mut listeners.border);
            listen_on_both_families(&mut listeners.directory);
        }
        // Peers use only the advertised address.
        if is_ipv6(&listeners.advertise_host) {
            listen_on_both_families(&mut listeners.peer);
        }
    }
    if config.node.zone.is_empty()
        && let Some(file) = environment.get(ZONE_FILE_VARIABLE)
    {
        config.node.zone = wait_for_zone(file, zone_timeout).unwrap_or_default();
    }
}

/// `[::]` also accepts IPv4, because `net.ipv6.bindv6only` is 0 in a new network namespace.
fn listen_on_both_families(address: &mut SocketAddr) {
    if address.ip() == Ipv4Addr::UNSPECIFIED {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
}

fn wait_for_zone(file: &str, timeout: Duration) -> Option<String> {
    let started = Instant::now();
    loop {
        match std::fs::read_to_string(file).ok()?.trim() {
            "" if started.elapsed() < timeout => std::thread::sleep(ZONE_POLL_INTERVAL),
            "" | NO_ZONE => return None,
            zone => return Some(zone.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_follow_the_ip_families_of_the_pod() {
        for (addresses, client, peer) in [
            ("10.0.0.1", "0.0.0.0:5080", "0.0.0.0:5083"),
            ("10.0.0.1,fd00::1", "[::]:5080", "0.0.0.0:5083"),
            ("2001:db8::1", "[::]:5080", "[::]:5083"),
        ] {
            let primary = addresses.split(',').next().unwrap();
            let environment = [
                (IPS_VARIABLE, addresses),
                ("TIM_LISTENERS__ADVERTISE_HOST", primary),
                ("TIM_LISTENERS__ADMIN__ADDRESS", "127.0.0.1:5082"),
            ];
            let environment = environment
                .map(|(name, value)| (name.into(), value.into()))
                .into();
            let mut config = crate::merge(&[], &environment).unwrap();
            adapt(&mut config, &environment, Duration::ZERO);
            assert_eq!(config.listeners.client.address.to_string(), client);
            assert_eq!(config.listeners.peer.to_string(), peer);
            assert_eq!(config.listeners.admin.address.to_string(), "127.0.0.1:5082");
        }
    }

    #[test]
    fn the_zone_comes_from_the_file_unless_it_is_configured() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let environment = [(ZONE_FILE_VARIABLE.to_owned(), file.path().display().to_string())].into();
        for (configured, content, zone) in [
            ("", "eu-1a", "eu-1a"),
            ("", "1", "1"),
            ("", NO_ZONE, ""),
            ("", "", ""),
            ("rack-7", "eu-1a", "rack-7"),
        ] {
            std::fs::write(file.path(), content).unwrap();
            let mut config = NodeConfig::default();
            config.node.zone = configured.into();
            adapt(&mut config, &environment, ZONE_POLL_INTERVAL);
            assert_eq!(config.node.zone, zone);
        }
    }
}
