//! Configures Kademlia and checks the connections and responses that reach it.

use crate::K;
use crate::address::{AddressFilter, may_dial, public_subnet};
use crate::config::{Config, Mode};
use crate::connections::Connections;
use crate::hints::Hints;
use crate::records::Records;
use crate::schedule::Schedule;
use crate::store::Store;
use libp2p_core::transport::PortUse;
use libp2p_core::{Endpoint, Multiaddr};
use libp2p_identify as identify;
use libp2p_identity::PeerId;
use libp2p_kad as kad;
use libp2p_swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, StreamProtocol, THandler, THandlerInEvent,
    THandlerOutEvent, ToSwarm,
};
use std::num::NonZeroUsize;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_mins(10);
const PATHS: NonZeroUsize = NonZeroUsize::new(8).unwrap();
/// Fits a record and 20 peers twice over.
const PACKET_BYTES_MAX: usize = 8 * 1_024;

pub(crate) type Kademlia = kad::Behaviour<Records>;
type HandlerEvent = THandlerOutEvent<Kademlia>;

#[derive(NetworkBehaviour)]
#[behaviour(prelude = "libp2p_swarm::derive_prelude")]
pub(crate) struct Behaviour {
    pub(crate) guarded: Guarded,
    identify: identify::Behaviour,
}

impl Behaviour {
    pub(crate) fn new(config: &Config, protocol: StreamProtocol) -> Self {
        let (mode, hides_bound_addresses) = match &config.mode {
            Mode::Server { advertise, .. } => (kad::Mode::Server, !advertise.is_empty()),
            Mode::Client => (kad::Mode::Client, true),
        };
        let identify = identify::Config::new(protocol.to_string(), config.keypair.public())
            .with_cache_size(0)
            .with_hide_listen_addrs(hides_bound_addresses);
        let mut options = kad::Config::new(protocol);
        options
            .set_parallelism(PATHS)
            .disjoint_query_paths(config.disjoint_paths)
            .set_query_timeout(config.limits.query_timeout)
            .set_substreams_timeout(config.limits.request_timeout())
            .set_max_packet_size(PACKET_BYTES_MAX)
            .set_record_filtering(kad::StoreInserts::FilterBoth)
            .set_kbucket_inserts(kad::BucketInserts::Manual)
            .set_periodic_bootstrap_interval(Some(REFRESH_INTERVAL))
            .set_caching(kad::Caching::Disabled)
            .set_record_ttl(None)
            .set_replication_interval(None)
            .set_publication_interval(None)
            .set_provider_publication_interval(None);
        let records = Records {
            held: Store::new(config.limits, config.validator.clone(), Instant::now()),
            own: Schedule::new(config.limits, Instant::now()),
        };
        let mut kad = Kademlia::with_config(config.keypair.public().to_peer_id(), records, options);
        kad.set_mode(Some(mode));
        Self {
            guarded: Guarded {
                kad,
                connections: Connections::new(config.limits, config.access.clone()),
                hints: Hints::default(),
                filter: config.address_filter.clone(),
            },
            identify: identify::Behaviour::new(identify),
        }
    }
}

pub(crate) struct Guarded {
    pub(crate) kad: Kademlia,
    pub(crate) connections: Connections,
    pub(crate) hints: Hints,
    filter: AddressFilter,
}

impl Guarded {
    /// Keeps k distinct peers of a response and moves one address of each to the hints.
    fn take_addresses(&mut self, peers: &mut Vec<kad::KadPeer>) {
        peers.truncate(K);
        peers.sort_unstable_by_key(|peer| peer.node_id);
        peers.dedup_by_key(|peer| peer.node_id);
        for peer in peers {
            let mut addresses = std::mem::take(&mut peer.multiaddrs).into_iter();
            if let Some(address) = addresses.find(|address| may_dial(&self.filter, address)) {
                self.hints.insert(peer.node_id, address);
            }
        }
    }
}

impl NetworkBehaviour for Guarded {
    type ConnectionHandler = THandler<Kademlia>;
    type ToSwarm = kad::Event;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        let subnet = public_subnet(&self.filter, remote);
        self.connections.accept(id, subnet).map_err(ConnectionDenied::new)
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let subnet = public_subnet(&self.filter, remote);
        self.connections
            .establish(id, peer, subnet)
            .map_err(ConnectionDenied::new)?;
        self.kad
            .handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: Option<PeerId>,
        given: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        self.connections.dial(id, peer).map_err(ConnectionDenied::new)?;
        let mut addresses = self
            .kad
            .handle_pending_outbound_connection(id, peer, given, role)?;
        addresses.extend(peer.iter().flat_map(|peer| self.hints.get(peer)).cloned());
        Ok(addresses)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        remote: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let subnet = public_subnet(&self.filter, remote);
        self.connections
            .establish(id, peer, subnet)
            .map_err(ConnectionDenied::new)?;
        self.kad
            .handle_established_outbound_connection(id, peer, remote, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionClosed(closed) => self.connections.close(closed.connection_id),
            FromSwarm::DialFailure(failure) => self.connections.close(failure.connection_id),
            FromSwarm::ListenFailure(failure) => self.connections.close(failure.connection_id),
            _ => {}
        }
        self.kad.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, mut event: HandlerEvent) {
        match &mut event {
            HandlerEvent::FindNodeRes { closer_peers, .. }
            | HandlerEvent::GetRecordRes { closer_peers, .. } => {
                self.take_addresses(closer_peers);
            }
            // Never requested, but Kademlia would follow its peers without checking the response's type.
            HandlerEvent::GetProvidersRes {
                closer_peers,
                provider_peers,
                ..
            } => {
                closer_peers.clear();
                provider_peers.clear();
            }
            _ => {}
        }
        self.kad.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<kad::Event, THandlerInEvent<Self>>> {
        self.kad.poll(cx)
    }
}
