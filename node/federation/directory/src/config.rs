//! Configuration and its validation.

use crate::address::{AddressFilter, Scope, parse};
use crate::error::StartError;
use crate::record::Validator;
use libp2p_core::Multiaddr;
use libp2p_identity::{Keypair, PeerId};
use libp2p_swarm::StreamProtocol;
use std::collections::HashSet;
use std::time::Duration;

/// The inputs of [`Directory::start`](crate::Directory::start).
#[derive(Clone)]
pub struct Config {
    /// Only peers with the same network name exchange records.
    pub network: String,
    /// The local identity: the cluster's key for a server, a temporary key for a client.
    pub keypair: Keypair,
    /// Server or client.
    pub mode: Mode,
    /// Peers to join through, as `/ip4/IP/tcp/PORT/p2p/ID` or `/ip6/…`. Empty starts a network.
    pub bootstrap: Vec<Multiaddr>,
    /// An earlier result of [`known_peers`](crate::Directory::known_peers). Unusable entries are skipped.
    pub known_peers: Vec<Multiaddr>,
    /// The initial allow and deny lists.
    pub access: Access,
    /// Checks every record that is published, stored or found.
    pub validator: Validator,
    /// Checks every address before it is dialled.
    pub address_filter: AddressFilter,
    /// Whether queries use disjoint paths. Disable it only for comparison.
    pub disjoint_paths: bool,
    /// Sizes, rates and durations.
    pub limits: Limits,
}

/// Whether the local peer serves other peers.
#[derive(Debug, Clone)]
pub enum Mode {
    /// Accepts connections, holds records and appears in routing tables.
    Server {
        /// The address to bind, as `/ip4/IP/tcp/PORT` or `/ip6/…`.
        listen: Multiaddr,
        /// The addresses that peers should dial. Empty advertises the bound addresses.
        advertise: Vec<Multiaddr>,
    },
    /// Publishes and finds without opening a port.
    Client,
}

/// The peers that may connect or be dialled.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// If not empty, all other peers are refused, including clients with temporary keys.
    pub allow: HashSet<PeerId>,
    /// Refused even if allowed.
    pub deny: HashSet<PeerId>,
}

impl Access {
    pub(crate) fn permits(&self, peer: &PeerId) -> bool {
        !self.deny.contains(peer) && (self.allow.is_empty() || self.allow.contains(peer))
    }
}

/// Sizes, rates and durations. A *sender* is a public /24 or /48, or else a peer ID.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Records held for other peers. Default 65,536.
    pub records: usize,
    /// Records held for one sender. Default 8,192.
    pub records_per_sender: usize,
    /// Puts validated per sender in each 10 s window. Default 500.
    pub puts_per_sender: usize,
    /// How long a record is held after its last put. Default 24 h.
    pub record_ttl: Duration,
    /// Records that the local peer publishes. Default 65,536.
    pub published: usize,
    /// Time between publications of an unchanged record. Default 4 h.
    pub republish_interval: Duration,
    /// Minimum time between the starts of two publications. Default 100 ms.
    pub publish_gap: Duration,
    /// Deadline of a lookup and of each phase of a publication. A dial or request gets 40 % of it. Default
    /// 5 s.
    pub query_timeout: Duration,
    /// Inbound connections, including handshakes. Default 256.
    pub inbound_connections: usize,
    /// Inbound connections from one public /24 or /48. Default 32.
    pub inbound_connections_per_subnet: usize,
    /// Outbound connections, including dials. Default 512.
    pub outbound_connections: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            records: 65_536,
            records_per_sender: 8_192,
            puts_per_sender: 500,
            record_ttl: Duration::from_hours(24),
            published: 65_536,
            republish_interval: Duration::from_hours(4),
            publish_gap: Duration::from_millis(100),
            query_timeout: Duration::from_secs(5),
            inbound_connections: 256,
            inbound_connections_per_subnet: 32,
            outbound_connections: 512,
        }
    }
}

impl Limits {
    /// Leaves a query time to route around a peer that does not respond.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.query_timeout * 2 / 5
    }

    fn check(&self) -> Result<(), StartError> {
        let durations = Duration::from_millis(1)..=Duration::from_hours(30 * 24);
        let checks = [
            ("records", self.records > 0),
            ("records_per_sender", self.records_per_sender > 0),
            ("puts_per_sender", self.puts_per_sender > 0),
            ("record_ttl", durations.contains(&self.record_ttl)),
            ("published", self.published > 0),
            ("republish_interval", durations.contains(&self.republish_interval)),
            ("publish_gap", durations.contains(&self.publish_gap)),
            ("query_timeout", durations.contains(&self.query_timeout)),
            ("inbound_connections", self.inbound_connections > 0),
            (
                "inbound_connections_per_subnet",
                self.inbound_connections_per_subnet > 0,
            ),
            ("outbound_connections", self.outbound_connections > 0),
        ];
        match checks.into_iter().find(|(_, is_valid)| !is_valid) {
            Some((name, _)) => Err(StartError::Limit(name)),
            None => Ok(()),
        }
    }
}

impl Config {
    /// Returns a client's configuration with default limits, disjoint paths and no peers.
    #[must_use]
    pub fn new(network: &str, keypair: Keypair, validator: Validator, address_filter: AddressFilter) -> Self {
        Self {
            network: network.to_owned(),
            keypair,
            mode: Mode::Client,
            bootstrap: Vec::new(),
            known_peers: Vec::new(),
            access: Access::default(),
            validator,
            address_filter,
            disjoint_paths: true,
            limits: Limits::default(),
        }
    }

    pub(crate) fn protocol(&self) -> Result<StreamProtocol, StartError> {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        if !(1..=63).contains(&self.network.len()) || !self.network.bytes().all(is_allowed) {
            return Err(StartError::Network);
        }
        StreamProtocol::try_from_owned(format!("/tim/{}/kad/1.0.0", self.network))
            .map_err(|_| StartError::Network)
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        self.limits.check()?;
        for address in &self.bootstrap {
            let Some((ip, Some(_))) = parse(address) else {
                return Err(StartError::BootstrapForm(address.clone()));
            };
            if (self.address_filter)(ip) == Scope::Forbidden {
                return Err(StartError::BootstrapForbidden(address.clone()));
            }
        }
        if let Mode::Server { advertise, .. } = &self.mode
            && let Some(address) = advertise.iter().find(|at| !matches!(parse(at), Some((_, None))))
        {
            return Err(StartError::Advertise(address.clone()));
        }
        Ok(())
    }
}
