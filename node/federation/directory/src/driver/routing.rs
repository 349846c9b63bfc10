//! Joins the network and keeps Kademlia's buckets equal to the [`Table`](crate::table::Table).

use super::Driver;
use crate::K;
use crate::address::parse;
use crate::behaviour::REFRESH_INTERVAL;
use crate::config::Access;
use libp2p_core::Multiaddr;
use libp2p_identify::Info;
use libp2p_identity::PeerId;
use libp2p_kad as kad;
use libp2p_swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p_swarm::{ConnectionId, DialError};
use std::collections::BTreeMap;
use tokio::time::Instant;

const DIAL_BACK_ADDRESSES_MAX: usize = 4;
/// The number of farthest buckets to refresh. Kademlia draws 16 random keys to hit a bucket, and usually
/// misses all but the farthest four.
const REFRESHED_BUCKETS: u32 = 4;

impl Driver {
    /// Adds the stored peers to the table directly, because they were dialled successfully before the
    /// restart.
    pub(super) fn restore_known_peers(&mut self) {
        for address in std::mem::take(&mut self.config.known_peers) {
            if let Some((_, Some(peer))) = parse(&address) {
                self.admit(peer, address);
            }
        }
    }

    pub(crate) fn set_bootstrap(&mut self, peers: Vec<Multiaddr>) {
        self.config.bootstrap = peers;
        self.dial_bootstrap_peers();
    }

    /// Dials the bootstrap peers. A peer's addresses are dialled together, because only one dial per peer
    /// runs at a time.
    pub(super) fn dial_bootstrap_peers(&mut self) {
        let mut peers = BTreeMap::<PeerId, Vec<Multiaddr>>::new();
        for address in &self.config.bootstrap {
            if let Some((_, Some(peer))) = parse(address) {
                peers.entry(peer).or_default().push(address.clone());
            }
        }
        peers.remove(self.swarm.local_peer_id());
        for (peer, addresses) in peers {
            if self
                .table
                .address(&peer)
                .is_none_or(|known| !addresses.contains(known))
            {
                self.dial(peer, addresses);
            }
        }
    }

    /// Offers the table an address at which the peer was dialled and supported the network's protocol.
    pub(super) fn admit(&mut self, peer: PeerId, address: Multiaddr) {
        let before = self.table.len();
        if self.guarded().connections.access.permits(&peer) {
            self.table.insert(peer, address);
        }
        if (before, self.table.len()) == (0, 1) {
            self.schedule().retry_failed(Instant::now());
        }
        self.kad().remove_peer(&peer);
        if let Some(address) = self.table.address(&peer).cloned() {
            self.kad().add_address(&peer, address);
        }
    }

    fn evict(&mut self, peer: &PeerId) {
        self.table.remove(peer);
        self.kad().remove_peer(peer);
    }

    /// Dials back a server that connected to us. Its claimed addresses count only once one has worked.
    pub(super) fn on_identified(&mut self, connection: ConnectionId, peer: PeerId, info: Info) {
        if !info.protocols.contains(&self.protocol) {
            return self.evict(&peer);
        }
        if !self.guarded().connections.take_dial_back(connection) {
            return;
        }
        let claimed = info
            .listen_addrs
            .into_iter()
            .filter_map(|address| address.with_p2p(peer).ok());
        let claimed: Vec<_> = claimed.collect();
        if self
            .table
            .address(&peer)
            .is_some_and(|known| claimed.contains(known))
        {
            return;
        }
        let usable = claimed
            .into_iter()
            .filter(|address| self.table.vacancy(peer, address).is_some());
        let usable: Vec<_> = usable.take(DIAL_BACK_ADDRESSES_MAX).collect();
        if !usable.is_empty() {
            self.dial(peer, usable);
        }
    }

    fn dial(&mut self, peer: PeerId, addresses: Vec<Multiaddr>) {
        let options = DialOpts::peer_id(peer)
            .addresses(addresses)
            .condition(PeerCondition::NotDialing);
        if let Err(error) = self.swarm.dial(options.build()) {
            tracing::debug!(%peer, %error, "did not dial a directory peer");
        }
    }

    pub(super) fn on_dial_error(&mut self, peer: PeerId, error: &DialError) {
        tracing::debug!(%peer, %error, "cannot reach a directory peer");
        // Without any connection the outage may be local, and evicting would empty the table.
        if let DialError::Transport(failures) = error
            && self.swarm.connected_peers().next().is_some()
            && failures
                .iter()
                .any(|(address, _)| Some(address) == self.table.address(&peer))
        {
            self.evict(&peer);
        }
    }

    /// Skips the redundant lookups of a refresh, which looks up the local ID and then a key in each bucket,
    /// nearest first.
    pub(super) fn on_refresh_progress(
        &mut self,
        id: kad::QueryId,
        result: &kad::BootstrapResult,
        is_last: bool,
    ) {
        let is_recent = self
            .last_bucket_refresh
            .is_some_and(|last| last.elapsed() < REFRESH_INTERVAL / 2);
        let is_needed = self.table.len() >= K && !is_recent;
        if is_last {
            if is_needed {
                self.last_bucket_refresh = Some(Instant::now());
            }
            return self.status.send_modify(|status| status.refreshes += 1);
        }
        let remaining = match result {
            Ok(progress) => progress.num_remaining,
            Err(kad::BootstrapError::Timeout { num_remaining, .. }) => {
                num_remaining.map_or(0, |count| count + 1)
            }
        };
        if (!is_needed || remaining > REFRESHED_BUCKETS)
            && let Some(mut query) = self.kad().query_mut(&id)
        {
            query.finish();
        }
    }

    pub(crate) fn set_access(&mut self, access: Access) {
        let peers = self.table.peers().chain(self.swarm.connected_peers().copied());
        for peer in peers.filter(|peer| !access.permits(peer)).collect::<Vec<_>>() {
            self.evict(&peer);
            // The error only says that the peer was not connected.
            let _ = self.swarm.disconnect_peer_id(peer);
        }
        self.guarded().connections.access = access;
        self.dial_bootstrap_peers();
    }
}
