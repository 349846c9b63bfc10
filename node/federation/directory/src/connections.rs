//! Connection limits and the allow and deny lists.
//!
//! `libp2p-connection-limits` is not used: it keeps an entry for every peer ID that ever connected.

use crate::address::Subnet;
use crate::config::{Access, Limits};
use crate::store::Sender;
use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use std::collections::HashMap;

/// Two peers may dial each other at once, and each may dial back.
const CONNECTIONS_PER_PEER: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denied {
    #[error("the peer is denied or not on the allow list")]
    Access,
    #[error("a connection limit is reached")]
    Limit,
}

#[derive(Default)]
struct Connection {
    is_inbound: bool,
    /// Unset while a dial is pending.
    subnet: Option<Subnet>,
    /// Set after the handshake.
    peer: Option<PeerId>,
    is_dialled_back: bool,
}

pub(crate) struct Connections {
    pub(crate) access: Access,
    limits: Limits,
    open: HashMap<ConnectionId, Connection>,
}

impl Connections {
    pub(crate) fn new(limits: Limits, access: Access) -> Self {
        Self {
            access,
            limits,
            open: HashMap::new(),
        }
    }

    pub(crate) fn accept(&mut self, id: ConnectionId, subnet: Option<Subnet>) -> Result<(), Denied> {
        self.below(self.limits.inbound_connections, |other| other.is_inbound)?;
        if subnet.is_some() {
            self.below(self.limits.inbound_connections_per_subnet, |other| {
                other.is_inbound && other.subnet == subnet
            })?;
        }
        let connection = self.open.entry(id).or_default();
        connection.is_inbound = true;
        connection.subnet = subnet;
        Ok(())
    }

    pub(crate) fn dial(&mut self, id: ConnectionId, peer: Option<PeerId>) -> Result<(), Denied> {
        if peer.is_some_and(|peer| !self.access.permits(&peer)) {
            return Err(Denied::Access);
        }
        self.below(self.limits.outbound_connections, |other| !other.is_inbound)?;
        self.open.insert(id, Connection::default());
        Ok(())
    }

    pub(crate) fn establish(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        subnet: Option<Subnet>,
    ) -> Result<(), Denied> {
        if !self.access.permits(&peer) {
            return Err(Denied::Access);
        }
        self.below(CONNECTIONS_PER_PEER, |other| other.peer == Some(peer))?;
        let connection = self.open.entry(id).or_default();
        connection.peer = Some(peer);
        connection.subnet = subnet;
        Ok(())
    }

    pub(crate) fn close(&mut self, id: ConnectionId) {
        self.open.remove(&id);
    }

    pub(crate) fn sender(&self, id: ConnectionId, peer: PeerId) -> Sender {
        let subnet = self.open.get(&id).and_then(|connection| connection.subnet);
        subnet.map_or(Sender::Peer(peer), Sender::Subnet)
    }

    /// Returns true once per inbound connection, so that repeated identify messages cause no further dials.
    pub(crate) fn take_dial_back(&mut self, id: ConnectionId) -> bool {
        let connection = self.open.get_mut(&id).filter(|connection| connection.is_inbound);
        connection.is_some_and(|connection| !std::mem::replace(&mut connection.is_dialled_back, true))
    }

    fn below(&self, limit: usize, counts: impl Fn(&Connection) -> bool) -> Result<(), Denied> {
        if self.open.len() < limit || self.open.values().filter(|other| counts(other)).count() < limit {
            Ok(())
        } else {
            Err(Denied::Limit)
        }
    }
}
