//! Session IDs grouped by node. Each takes only eight bytes, because a room may have very many members.

use std::collections::{BTreeMap, BTreeSet};
use tim_core::id::{DataCenterNumber, NodeName, SessionId};
use tim_core::presence::SessionEntry;

/// The sessions in another data centre. They are sets because two gateways may have registered the same
/// session.
pub type SessionsByNode = BTreeMap<NodeName, BTreeSet<SessionId>>;

/// Sessions of any number of accounts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionLocations {
    local: BTreeMap<NodeName, Vec<SessionId>>,
    foreign: BTreeMap<DataCenterNumber, SessionsByNode>,
}

impl SessionLocations {
    /// The sessions of each node of this data centre that has any.
    pub fn by_node(&self) -> impl Iterator<Item = (&NodeName, &[SessionId])> {
        self.local.iter().map(|(node, sessions)| (node, &sessions[..]))
    }

    /// The sessions of each other data centre that has any.
    pub fn by_data_center(&self) -> impl Iterator<Item = (DataCenterNumber, &SessionsByNode)> {
        self.foreign.iter().map(|(number, sessions)| (*number, sessions))
    }
}

impl Extend<SessionEntry> for SessionLocations {
    fn extend<T: IntoIterator<Item = SessionEntry>>(&mut self, sessions: T) {
        for entry in sessions {
            if let Some(foreign) = entry.foreign {
                let nodes = self.foreign.entry(foreign.data_center).or_default();
                nodes.entry(foreign.node).or_default().insert(foreign.session);
            } else {
                self.local.entry(entry.node).or_default().push(entry.session);
            }
        }
    }
}

impl FromIterator<SessionEntry> for SessionLocations {
    fn from_iter<T: IntoIterator<Item = SessionEntry>>(sessions: T) -> Self {
        let mut whereabouts = Self::default();
        whereabouts.extend(sessions);
        whereabouts
    }
}
