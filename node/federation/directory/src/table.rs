//! Admission to the routing table. Kademlia's buckets mirror this table.

use crate::K;
use crate::address::{AddressFilter, may_dial, public_subnet};
use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use libp2p_kad::KBucketKey;
use std::collections::HashMap;

const PEERS_PER_SUBNET: usize = 2;
const KNOWN_PEERS_MAX: usize = 200;

struct Entry {
    bucket: u32,
    address: Multiaddr,
}

pub(crate) struct Table {
    local: KBucketKey<PeerId>,
    filter: AddressFilter,
    entries: HashMap<PeerId, Entry>,
}

impl Table {
    pub(crate) fn new(local: PeerId, filter: AddressFilter) -> Self {
        Self {
            local: local.into(),
            filter,
            entries: HashMap::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = PeerId> {
        self.entries.keys().copied()
    }

    pub(crate) fn address(&self, peer: &PeerId) -> Option<&Multiaddr> {
        self.entries.get(peer).map(|entry| &entry.address)
    }

    /// Returns the peer's bucket if the address may be dialled and both the bucket and the subnet have room.
    pub(crate) fn vacancy(&self, peer: PeerId, address: &Multiaddr) -> Option<u32> {
        let bucket = self.local.distance(&KBucketKey::from(peer)).ilog2()?;
        let others = self
            .entries
            .iter()
            .filter(|(id, entry)| entry.bucket == bucket && **id != peer);
        if others.clone().count() >= K || !may_dial(&self.filter, address) {
            return None;
        }
        let Some(subnet) = public_subnet(&self.filter, address) else {
            return Some(bucket);
        };
        let same = others.filter(|(_, entry)| public_subnet(&self.filter, &entry.address) == Some(subnet));
        (same.count() < PEERS_PER_SUBNET).then_some(bucket)
    }

    /// Adds a peer or replaces its address, if there is a vacancy.
    pub(crate) fn insert(&mut self, peer: PeerId, address: Multiaddr) {
        if let Some(bucket) = self.vacancy(peer, &address) {
            self.entries.insert(peer, Entry { bucket, address });
        }
    }

    pub(crate) fn remove(&mut self, peer: &PeerId) {
        self.entries.remove(peer);
    }

    /// Returns the peers to store, preferring near buckets, which take longest to refill.
    pub(crate) fn known_peers(&self) -> Vec<Multiaddr> {
        let mut entries: Vec<_> = self.entries.iter().collect();
        entries.sort_by_key(|(peer, entry)| (entry.bucket, **peer));
        let addresses = entries.into_iter().map(|(_, entry)| entry.address.clone());
        addresses.take(KNOWN_PEERS_MAX).collect()
    }
}
