//! The member list that gossip provides to the rest of the node.

use super::identity::{MemberIdentity, MemberState};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tim_core::id::{Generation, NodeName};
use tim_core::view::{NodeInfo, View};

/// One live node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub generation: Generation,
    /// Its advertised state.
    pub state: MemberState,
    /// Its address for peer connections.
    pub address: SocketAddr,
    /// Failure zone; may be empty.
    pub zone: String,
}

/// All live nodes, this one included unless it is out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    nodes: BTreeMap<NodeName, Member>,
    view: View,
}

impl Members {
    pub(super) fn collect<'a>(identities: impl Iterator<Item = &'a MemberIdentity>) -> Self {
        let mut nodes = BTreeMap::new();
        let mut serving = Vec::new();
        let mut leaving = Vec::new();
        for identity in identities {
            let Ok(name) = NodeName::new(&identity.name) else {
                continue;
            };
            let generation = Generation(identity.generation);
            match identity.state {
                MemberState::Serving => serving.push(NodeInfo {
                    name: name.clone(),
                    zone: identity.zone.clone(),
                    boot_generation: generation,
                }),
                MemberState::Draining => leaving.push(name.clone()),
                MemberState::Joining => {}
            }
            let member = Member {
                generation,
                state: identity.state,
                address: identity.address,
                zone: identity.zone.clone(),
            };
            nodes.insert(name, member);
        }
        Self {
            nodes,
            view: View::new(serving).with_leaving(leaving),
        }
    }

    /// Builds a member list without gossip, for tests and for a single node.
    pub fn of(identities: &[MemberIdentity]) -> Self {
        Self::collect(identities.iter())
    }

    /// Returns every live node by name, in any state.
    pub fn nodes(&self) -> &BTreeMap<NodeName, Member> {
        &self.nodes
    }

    /// Returns one live node.
    pub fn get(&self, name: &NodeName) -> Option<&Member> {
        self.nodes.get(name)
    }

    /// Returns the view of serving and draining nodes.
    pub fn view(&self) -> &View {
        &self.view
    }
}
