//! The callers of [`Engine::merge`](crate::engine::Engine::merge). All foreign events of a conversation share
//! one lane.

use crate::random;
use std::collections::{HashMap, VecDeque};
use tim_core::id::{ConversationId, SessionId};
use tim_core::placement;
use tim_core::submit::Outcome;
use tokio::sync::oneshot;

#[derive(Debug)]
struct Caller {
    expected: usize,
    outcomes: Vec<Outcome>,
    reply: oneshot::Sender<Vec<Outcome>>,
}

#[derive(Debug)]
pub(super) struct Merging {
    /// Distinguishes this node's lanes from those of other nodes at a home.
    seed: u64,
    callers: HashMap<SessionId, VecDeque<Caller>>,
    /// Placeholder sessions that may have no callers left.
    finished: Vec<SessionId>,
}

impl Merging {
    pub(super) fn new() -> Self {
        Self {
            seed: random::number(),
            callers: HashMap::new(),
            finished: Vec::new(),
        }
    }

    /// Queues a caller and returns the placeholder session of its lane. It is always the same one, because a
    /// home keeps state for every lane that it has seen.
    pub(super) fn begin(
        &mut self,
        conversation: &ConversationId,
        expected: usize,
        reply: oneshot::Sender<Vec<Outcome>>,
    ) -> SessionId {
        let session = SessionId(self.seed ^ placement::hash(&conversation.0));
        let outcomes = Vec::with_capacity(expected);
        self.callers.entry(session).or_default().push_back(Caller {
            expected,
            outcomes,
            reply,
        });
        session
    }

    pub(super) fn has(&self, session: SessionId) -> bool {
        self.callers.contains_key(&session)
    }

    /// Takes the next outcome of a lane.
    pub(super) fn outcome(&mut self, session: SessionId, outcome: Outcome) {
        let Some(callers) = self.callers.get_mut(&session) else {
            return;
        };
        if let Some(caller) = callers.front_mut() {
            caller.outcomes.push(outcome);
        }
        if let Some(caller) = callers.pop_front_if(|caller| caller.outcomes.len() == caller.expected) {
            drop(caller.reply.send(caller.outcomes));
        }
        if callers.is_empty() {
            self.callers.remove(&session);
            self.finished.push(session);
        }
    }

    /// Returns a placeholder session whose lane can be dropped.
    pub(super) fn next_finished(&mut self) -> Option<SessionId> {
        std::iter::from_fn(|| self.finished.pop()).find(|session| !self.callers.contains_key(session))
    }
}
