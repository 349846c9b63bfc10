//! The identity that a node advertises through gossip.

use foca::Identity;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use tim_core::id::{Generation, NodeName};

/// The state that a node advertises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberState {
    /// Alive, but not yet ready to own homes or shards.
    Joining,
    /// In the view.
    Serving,
    /// Leaving the cluster; it accepts no new work.
    Draining,
}

/// One generation of a node, with its advertised state.
///
/// Two identities with the same name are the same node, and the later one wins: first by generation, which
/// increases with every restart or rejoin, and then by revision, which increases with every change of state
/// within a generation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberIdentity {
    /// The node's name. It is empty only in the destination of an announcement to a seed address.
    pub(crate) name: String,
    pub(crate) generation: u64,
    /// Counts changes of `state` within the generation.
    pub(crate) revision: u32,
    pub(crate) state: MemberState,
    /// The address for both gossip (UDP) and peer connections (TCP).
    pub(crate) address: SocketAddr,
    /// Failure zone; may be empty.
    pub(crate) zone: String,
}

impl MemberIdentity {
    /// Returns the initial identity of a generation.
    pub fn new(name: &NodeName, generation: Generation, address: SocketAddr, zone: &str) -> Self {
        Self {
            name: name.as_str().to_owned(),
            generation: generation.0,
            revision: 0,
            state: MemberState::Joining,
            address,
            zone: zone.to_owned(),
        }
    }

    /// Returns the same generation in another state. Only the node itself may advertise this.
    pub fn in_state(self, state: MemberState) -> Self {
        Self { state, ..self }
    }

    pub fn generation(&self) -> Generation {
        Generation(self.generation)
    }

    /// Returns the address for gossip and peer connections.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a wildcard identity that matches any node at this address.
    pub(crate) fn whoever(address: SocketAddr) -> Self {
        Self {
            name: String::new(),
            generation: 0,
            revision: 0,
            state: MemberState::Joining,
            address,
            zone: String::new(),
        }
    }
}

/// A node's name as foca compares it. The empty name matches any.
///
/// The decoder allows an empty name only in the destination of an announcement, so the comparison is still
/// transitive among members.
#[derive(Debug, Clone)]
pub struct NameOrAny(String);

impl PartialEq for NameOrAny {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0 || self.0.is_empty() || other.0.is_empty()
    }
}

impl Identity for MemberIdentity {
    type Addr = NameOrAny;

    /// Never renews automatically: a node that was declared dead must give up what it owns before it rejoins.
    fn renew(&self) -> Option<Self> {
        None
    }

    fn addr(&self) -> NameOrAny {
        NameOrAny(self.name.clone())
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        let order = |identity: &Self| {
            (
                identity.generation,
                identity.revision,
                identity.state,
                identity.address,
            )
        };
        order(self) > order(adversary)
    }
}
