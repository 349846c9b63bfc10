//! Unverified addresses from other peers' responses.
//!
//! `libp2p-kad` keeps only the last report about a peer and shares it between paths, so one lying peer could
//! make honest peers unreachable on all of them. This cache keeps several reports.

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use std::collections::HashMap;

const ADDRESSES_PER_PEER: usize = 8;
const PEERS_PER_GENERATION: usize = 4_096;

#[derive(Default)]
pub(crate) struct Hints {
    current: HashMap<PeerId, Vec<Multiaddr>>,
    previous: HashMap<PeerId, Vec<Multiaddr>>,
    /// Counts the reports about peers that have several addresses.
    pub(crate) conflicts: u64,
}

impl Hints {
    pub(crate) fn insert(&mut self, peer: PeerId, address: Multiaddr) {
        if self.current.len() >= PEERS_PER_GENERATION {
            self.rotate();
        }
        let entry = self.current.entry(peer);
        let addresses = entry.or_insert_with(|| self.previous.remove(&peer).unwrap_or_default());
        addresses.retain(|other| *other != address);
        addresses.insert(0, address);
        addresses.truncate(ADDRESSES_PER_PEER);
        self.conflicts += u64::from(addresses.len() > 1);
    }

    /// Returns the most recently reported address first.
    pub(crate) fn get(&self, peer: &PeerId) -> &[Multiaddr] {
        let addresses = self.current.get(peer).or_else(|| self.previous.get(peer));
        addresses.map_or(&[], Vec::as_slice)
    }

    /// Evicts the peers that were not reported since the last rotation.
    pub(crate) fn rotate(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}
