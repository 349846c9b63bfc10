//! Where sessions are, by node: eight bytes for each, since a room may have very many members.

use std::collections::BTreeMap;
use tim_core::id::{NodeName, SessionId};
use tim_core::presence::SessionEntry;

/// Sessions of any number of accounts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Whereabouts(BTreeMap<NodeName, Vec<SessionId>>);

impl Whereabouts {
    /// The sessions of each node that has any.
    pub fn by_node(&self) -> impl Iterator<Item = (&NodeName, &[SessionId])> {
        self.0.iter().map(|(node, sessions)| (node, &sessions[..]))
    }
}

impl Extend<SessionEntry> for Whereabouts {
    fn extend<T: IntoIterator<Item = SessionEntry>>(&mut self, sessions: T) {
        for entry in sessions {
            self.0.entry(entry.node).or_default().push(entry.session);
        }
    }
}

impl FromIterator<SessionEntry> for Whereabouts {
    fn from_iter<T: IntoIterator<Item = SessionEntry>>(sessions: T) -> Self {
        let mut whereabouts = Self::default();
        whereabouts.extend(sessions);
        whereabouts
    }
}
