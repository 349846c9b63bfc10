//! The operations of this node's sessions that await a response from a room's relay or backup.

use super::context::{EventContext, RelayTarget};
use super::subscriptions::Subscriptions;
use super::{Effect, Message, Operation, Outcome};
use crate::id::{NodeName, SessionId, VirtualRoomId};
use crate::time::Moment;
use std::collections::HashMap;

#[derive(Debug, Default)]
pub(super) struct Operations {
    asked: HashMap<u64, PendingOperation>,
}

#[derive(Debug)]
struct PendingOperation {
    session: SessionId,
    room: VirtualRoomId,
    operation: Operation,
    choice: RelayTarget,
    /// Whether one of the room's two nodes has accepted this subscription. The other is informed before the
    /// session gets its response, because a push may go through either.
    is_half_known: bool,
    until: Moment,
    /// When the target times out or, while paused, when the request is resent.
    next: Moment,
    paused: bool,
}

impl PendingOperation {
    fn send(&mut self, request: u64, turn: &mut EventContext<'_>) {
        self.paused = false;
        self.next = turn.now.plus_ms(self.choice.timeout_ms(turn.config));
        if let Some(target) = self.choice.target.clone() {
            let message = Message::Ask {
                request,
                room: self.room.clone(),
                operation: self.operation.clone(),
            };
            turn.send(&target, message);
        }
    }

    fn pause(&mut self, turn: &EventContext<'_>) {
        self.paused = true;
        self.next = turn.now.plus_ms(turn.config.retry_ms);
    }

    fn pass_over(&mut self, request: u64, turn: &mut EventContext<'_>) {
        if self.choice.pass_over(&self.room, turn) {
            self.send(request, turn);
        } else {
            self.pause(turn);
        }
    }
}

impl Operations {
    /// Returns whether no operation is pending.
    pub(super) fn is_idle(&self) -> bool {
        self.asked.is_empty()
    }

    pub(super) fn begin(
        &mut self,
        session: SessionId,
        request: u64,
        (room, operation): (VirtualRoomId, Operation),
        turn: &mut EventContext<'_>,
    ) {
        let mut choice = RelayTarget::default();
        choice.begin(&room, turn);
        let mut asked = PendingOperation {
            session,
            room,
            operation,
            choice,
            is_half_known: false,
            until: turn.now.plus_ms(turn.config.operation_timeout_ms),
            next: turn.now,
            paused: false,
        };
        asked.send(request, turn);
        self.asked.insert(request, asked);
    }

    pub(super) fn answered(
        &mut self,
        from: &NodeName,
        request: u64,
        outcome: Outcome,
        subscriptions: &mut Subscriptions,
        turn: &mut EventContext<'_>,
    ) {
        let Some(asked) = self.asked.get_mut(&request) else {
            return;
        };
        if asked.is_half_known {
            if asked.choice.is(from) {
                self.end(request, Outcome::Done, subscriptions, turn);
            }
            return;
        }
        if outcome == Outcome::NoSuchRoom {
            if !asked.choice.is(from) || asked.paused {
                return;
            }
            if asked.choice.unknown(&asked.room, turn) {
                return asked.send(request, turn);
            }
            if !turn.settled {
                return asked.pause(turn);
            }
        }
        if outcome == Outcome::Done && matches!(asked.operation, Operation::Subscribe(_)) {
            let owners = turn.owners(&asked.room);
            if !owners.contains(from) {
                // The view has changed since this request, and it was resent to other nodes.
                return;
            }
            let other = owners.into_iter().find(|owner| owner != from);
            if other.is_some() {
                asked.is_half_known = true;
                asked.choice.answered();
                asked.choice.target = other;
                return asked.send(request, turn);
            }
        }
        self.end(request, outcome, subscriptions, turn);
    }

    fn end(
        &mut self,
        request: u64,
        mut outcome: Outcome,
        subscriptions: &mut Subscriptions,
        turn: &mut EventContext<'_>,
    ) {
        let Some(asked) = self.asked.remove(&request) else {
            return;
        };
        match asked.operation {
            Operation::Subscribe(form) if outcome == Outcome::Done => {
                subscriptions.add(asked.session, &asked.room, form, turn);
            }
            // Removing a missing room, or another account's, is silently ignored.
            Operation::Remove { .. } => outcome = Outcome::Done,
            _ => {}
        }
        turn.effects.push(Effect::Answered { request, outcome });
    }

    pub(super) fn unreached(
        &mut self,
        node: &NodeName,
        subscriptions: &mut Subscriptions,
        turn: &mut EventContext<'_>,
    ) {
        self.pass_over(
            |asked| asked.choice.is(node) && !asked.paused,
            subscriptions,
            turn,
        );
    }

    /// Fails the matching operations over to their room's other node. A subscription that one node has
    /// already accepted succeeds.
    fn pass_over(
        &mut self,
        is_silent: impl Fn(&PendingOperation) -> bool,
        subscriptions: &mut Subscriptions,
        turn: &mut EventContext<'_>,
    ) {
        let mut half_known = Vec::new();
        for (request, asked) in &mut self.asked {
            if !is_silent(asked) {
                continue;
            }
            if asked.is_half_known {
                half_known.push(*request);
            } else {
                asked.pass_over(*request, turn);
            }
        }
        for request in half_known {
            self.end(request, Outcome::Done, subscriptions, turn);
        }
    }

    pub(super) fn view_changed(&mut self, turn: &mut EventContext<'_>) {
        for (request, asked) in &mut self.asked {
            asked.is_half_known = false;
            asked.choice.begin(&asked.room, turn);
            asked.send(*request, turn);
        }
    }

    pub(super) fn timer(&mut self, subscriptions: &mut Subscriptions, turn: &mut EventContext<'_>) {
        let is_over = |asked: &PendingOperation| asked.until <= turn.now && !asked.is_half_known;
        let over = self.asked.extract_if(|_, asked| is_over(asked));
        for (request, _) in over {
            let outcome = Outcome::Unavailable;
            turn.effects.push(Effect::Answered { request, outcome });
        }
        let now = turn.now;
        self.pass_over(|asked| asked.next <= now && !asked.paused, subscriptions, turn);
        for (request, asked) in &mut self.asked {
            if asked.next <= now && asked.paused {
                asked.send(*request, turn);
            }
        }
    }

    pub(super) fn closed(&mut self, session: SessionId) {
        self.asked.retain(|_, asked| asked.session != session);
    }
}
