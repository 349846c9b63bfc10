//! Sends transient frames to sessions anywhere.

use super::Runtime;
use crate::session::{Hint, Input, NODE_INBOX, Outgoing, Recipients, Relayed, SessionLocations};
use std::sync::Arc;
use tim_core::id::{NodeName, SessionId};

impl Runtime {
    /// Sends a transient frame to the sessions in `to`, except those in `without`, with one copy per node.
    /// Delivery is best effort.
    pub fn relay(&self, to: &SessionLocations, without: &[SessionId], relayed: &Arc<Relayed>) {
        self.relay_outgoing(to, without, &Outgoing::prompt(Arc::clone(relayed)));
    }

    /// [`Self::relay`] for a frame that may be a hint.
    pub fn relay_outgoing(&self, to: &SessionLocations, without: &[SessionId], outgoing: &Outgoing) {
        if outgoing.is_overtaken() {
            return;
        }
        for (node, sessions) in to.by_node() {
            let sessions = sessions.iter().filter(|session| !without.contains(session));
            self.relay_to_sessions(node, sessions.copied(), outgoing);
        }
        for (peer, sessions) in to.by_data_center() {
            if !self
                .foreign_sessions
                .forward(peer, sessions, without, &outgoing.relayed)
            {
                self.metrics.frames_dropped.add(1, &[]);
            }
        }
    }

    /// Sends a transient frame to the [`NODE_INBOX`] of every node in every data centre. Delivery is best
    /// effort.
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
        self.relay_to_sessions(node, sessions, &Outgoing::prompt(Arc::clone(relayed)));
    }

    fn relay_to_sessions(
        &self,
        node: &NodeName,
        sessions: impl Iterator<Item = SessionId>,
        outgoing: &Outgoing,
    ) {
        if *node == self.name {
            self.post_relayed(sessions, &outgoing.relayed);
            return;
        }
        let sessions: Vec<SessionId> = sessions.collect();
        if !sessions.is_empty() {
            self.relay_to_peer(node, Recipients::Sessions(sessions), outgoing);
        }
    }

    pub(super) fn relay_to_peer(&self, node: &NodeName, to: Recipients, outgoing: &Outgoing) {
        if !self.peers.relay(node, to, outgoing.clone()) {
            self.metrics.frames_dropped.add(1, &[]);
        }
    }

    /// Posts a transient frame to sessions on this node. On a busy node, a [`Hint`] may wait for other frames
    /// to share their write.
    pub(super) fn post_relayed(&self, sessions: impl Iterator<Item = SessionId>, relayed: &Arc<Relayed>) {
        let mut sessions = sessions.peekable();
        let Some(hint) = sessions.peek().and_then(|_| Hint::of(relayed)) else {
            for session in sessions {
                // The session may have ended.
                let _ = self.sessions.post(session, Input::Relayed(Arc::clone(relayed)));
            }
            return;
        };
        let may_wait = hint.may_wait() && self.databases.pacer.is_busy();
        if !self.sessions.post_hint(sessions, hint, may_wait) {
            self.metrics.frames_dropped.add(1, &[]);
        }
    }
}
