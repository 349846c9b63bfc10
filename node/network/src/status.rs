//! The federation's status and metrics.

use crate::Network;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tim_federation::ClusterId;
use tim_status::Federation;
use tim_telemetry::{attribute, names, observe_u64, observe_u64_counter};

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Stats {
    pub(crate) hosted: u64,
    /// The hosted addresses that the first scan has passed to the directory, while it runs.
    pub(crate) scanned: Option<u64>,
    pub(crate) failed_dials: u64,
    pub(crate) refused_keys: u64,
    pub(crate) is_reachable: Option<bool>,
    lookups: u64,
    failed_lookups: u64,
    owed: u64,
    oldest_owed: Duration,
}

impl Stats {
    pub(crate) fn count_lookup(&mut self, has_succeeded: bool) {
        self.lookups += u64::from(has_succeeded);
        self.failed_lookups += u64::from(!has_succeeded);
    }
}

impl Network {
    /// Records the backlog that this node's shippers have not delivered to other clusters.
    pub fn report_backlog(&self, owed: u64, oldest: Duration) {
        let mut figures = self.figures.lock();
        figures.owed = owed;
        figures.oldest_owed = oldest;
    }

    pub fn status(&self) -> Federation {
        let figures = *self.figures.lock();
        let directory = self.directory.status().unwrap_or_default();
        let unscanned = figures
            .scanned
            .map_or(0, |scanned| figures.hosted.saturating_sub(scanned).max(1));
        let record = self.own_record();
        let certificate = self.identity.key_certificate();
        Federation {
            id: self.id().to_string(),
            bootstrap_address: record
                .map_or_else(String::new, |own| bootstrap_address(&own.directory, own.cluster)),
            signing_key: certificate.as_ref().map(|own| own.key().to_string()),
            root_key: certificate.map(|own| own.root().to_string()),
            serves_directory: self.directory.is_serving(),
            peers: directory.peers as u64,
            hosted: figures.hosted,
            unpublished: (directory.unconfirmed + self.directory.count_pending()) as u64 + unscanned,
            owed: figures.owed,
            oldest_owed_seconds: figures.oldest_owed.as_secs(),
            reachable: figures.is_reachable,
            relay: self.relay.address().filter(|_| self.settings().uses_relay()),
            partners: self.partner_statuses(),
        }
    }

    pub(crate) fn register_metrics(&self) {
        let reading = |read: fn(&Self) -> u64| {
            let this = self.this.clone();
            move || Vec::from_iter(this.upgrade().map(|network| (read(&network), Vec::new())))
        };
        observe_u64(
            &names::FEDERATION_LINKS,
            reading(|network| network.links.count_open() as u64),
        );
        let failed_dials = reading(|network| network.figures.lock().failed_dials);
        observe_u64_counter(&names::FEDERATION_DIALS_FAILED, failed_dials);
        observe_u64_counter(
            &names::FEDERATION_THROTTLED,
            reading(|network| network.usage.delays()),
        );
        let refused_keys = reading(|network| network.figures.lock().refused_keys);
        observe_u64_counter(&names::FEDERATION_KEYS_REFUSED, refused_keys);
        self.register_directory_metrics();
    }

    /// Registers the metrics that have values only while this node runs the directory.
    fn register_directory_metrics(&self) {
        fn serving(this: &Weak<Network>) -> Option<Arc<Network>> {
            this.upgrade().filter(|network| network.directory.is_serving())
        }
        fn directory(network: &Network) -> tim_directory::Status {
            network.directory.status().unwrap_or_default()
        }
        let reading = |read: fn(&Self) -> u64| {
            let this = self.this.clone();
            move || Vec::from_iter(serving(&this).map(|network| (read(&network), Vec::new())))
        };
        observe_u64(
            &names::FEDERATION_HOSTED,
            reading(|network| network.status().hosted),
        );
        let guests = reading(|network| {
            network
                .partner_statuses()
                .iter()
                .map(|partner| partner.guests)
                .sum()
        });
        observe_u64(&names::FEDERATION_GUESTS, guests);
        observe_u64(
            &names::FEDERATION_RELAYED,
            reading(|network| network.relay.connections()),
        );
        observe_u64(&names::DIRECTORY_PEERS, reading(|network| network.status().peers));
        observe_u64(
            &names::DIRECTORY_UNPUBLISHED,
            reading(|network| network.status().unpublished),
        );
        observe_u64(
            &names::DIRECTORY_HELD,
            reading(|network| directory(network).held as u64),
        );
        observe_u64_counter(
            &names::DIRECTORY_PUTS_REFUSED,
            reading(|network| directory(network).refused_puts),
        );
        let invalid = reading(|network| directory(network).invalid_responses);
        observe_u64_counter(&names::DIRECTORY_RESPONSES_INVALID, invalid);
        let this = self.this.clone();
        observe_u64_counter(&names::DIRECTORY_LOOKUPS, move || {
            let Some(figures) = serving(&this).map(|network| *network.figures.lock()) else {
                return Vec::new();
            };
            let failed = vec![attribute(&names::ERROR_TYPE, "lookup_failed")];
            vec![(figures.lookups, Vec::new()), (figures.failed_lookups, failed)]
        });
    }
}

/// Returns the entry for other clusters' `federation.bootstrap`.
fn bootstrap_address(directory: &str, cluster: ClusterId) -> String {
    let address = directory.to_owned();
    let cluster = cluster.to_string();
    tim_config::BootstrapPeer { address, cluster }.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_address_is_valid_in_the_configuration() {
        for directory in ["192.0.2.7:5085", "[2001:db8::1]:5085", "chat.example:5085"] {
            let peer = tim_config::BootstrapPeer::parse(&bootstrap_address(directory, ClusterId([1; 32])));
            assert_eq!(peer.unwrap().address, directory);
        }
    }
}
