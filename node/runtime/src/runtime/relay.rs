//! Sends transient frames to sessions anywhere.

use super::Runtime;
use crate::session::{Hint, Input, NODE_INBOX, Relayed, SessionLocations};
use std::sync::Arc;
use tim_core::id::{NodeName, SessionId};

impl Runtime {
    /// Sends a transient frame to the sessions in `to`, except those in `without`, with one copy per node. Delivery is
    /// best effort.
    pub fn relay(&self, to: &SessionLocations, without: &[SessionId], relayed: &Arc<Relayed>) {
        for (node, sessions) in to.by_node() {
            let sessions = sessions.iter().filter(|session| !without.contains(session));
            self.relay_to_node(node, sessions.copied(), relayed);
        }
        for (peer, sessions) in to.by_data_center() {
            if !self.foreign_sessions.forward(peer, sessions, without, relayed) {
                self.metrics.frames_dropped.add(1, &[]);
            }
        }
    }

    /// Sends a transient frame to the [`NODE_INBOX`] of every node in every data centre. Delivery is best effort.
    pub fn broadcast(&self, relayed: &Arc<Relayed>) {
        self.broadcast_locally(relayed);
        let dropped = self.foreign_sessions.broadcast(relayed);
        if dropped > 0 {
            self.metrics.frames_dropped.add(dropped, &[]);
        }
    }

    /// Like [`Self::broadcast`], within this data centre.
    pub fn broadcast_locally(&self, relayed: &Arc<Relayed>) {
        let view = self.view.load_full();
        let others = view.with_sessions().filter(|node| **node != self.name);
        for node in others.chain([&self.name]) {
            self.relay_to_node(node, std::iter::once(NODE_INBOX), relayed);
        }
    }

    /// Sends a transient frame to sessions on one node of this data centre.
    pub fn relay_to_node(
        &self,
        node: &NodeName,
        sessions: impl Iterator<Item = SessionId>,
        relayed: &Arc<Relayed>,
    ) {
        if *node == self.name {
            self.post_relayed(sessions, relayed);
            return;
        }
        let sessions: Vec<SessionId> = sessions.collect();
        if !sessions.is_empty() && !self.peers.relay(node, sessions, Arc::clone(relayed)) {
            self.metrics.frames_dropped.add(1, &[]);
        }
    }

    /// Posts a transient frame to sessions on this node, and returns those that have ended. On a busy node, a [`Hint`] waits for other
    /// frames to share their write.
    pub fn post_relayed(
        &self,
        sessions: impl Iterator<Item = SessionId>,
        relayed: &Arc<Relayed>,
    ) -> Vec<SessionId> {
        let hint = Hint::of(relayed).map(Arc::new);
        let is_deferred = hint.is_some() && self.databases.request_load.is_busy();
        let post = |session| match hint.clone() {
            Some(hint) if is_deferred => self.sessions.post_deferred(session, Input::Hint(hint)),
            Some(hint) => self.sessions.post(session, Input::Hint(hint)),
            None => self.sessions.post(session, Input::Relayed(Arc::clone(relayed))),
        };
        sessions.filter(|session| post(*session).is_err()).collect()
    }
}
