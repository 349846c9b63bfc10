//! Client connections: when written frames arrive, and the session timers that depend on it.

use tim_core::id::SessionId;
use tim_core::session;

use crate::client::ConfirmBehaviour;
use crate::event::{Event, NodeFrame, NodeIndex};
use crate::node::Unwritten;
use crate::options::SECOND;
use crate::world::World;

impl World {
    /// Writes a frame to a session's socket.
    pub(crate) fn write(&mut self, node: NodeIndex, session: SessionId, frame: NodeFrame) {
        let Some(held) = self.nodes[node].sessions.get(&session) else {
            return;
        };
        let client = held.client;
        let is_slow = self.clients[client].manners == ConfirmBehaviour::Slow;
        let after = if is_slow {
            self.between(SECOND, 4 * SECOND)
        } else {
            self.between(200, 15_000)
        };
        let now = self.now;
        let Some(held) = self.nodes[node].sessions.get_mut(&session) else {
            return;
        };
        // On a slow connection, the delays of consecutive frames add up.
        let at = if is_slow {
            held.last_sent.max(now) + after
        } else {
            held.last_sent.max(now + after)
        };
        held.last_sent = at;
        if let Some((sync_id, entries)) = frame.to_confirm().filter(|_| is_slow) {
            held.unwritten.retain(|frame| frame.at > now);
            let mut waiting = held.unwritten.iter().flat_map(|frame| &frame.entries);
            if let Some((conversation, seq)) = waiting.find(|entry| entries.contains(entry)).copied() {
                self.checker.sent_on_top(now, session, conversation, seq);
            }
            held.unwritten.push_back(Unwritten { sync_id, entries, at });
        }
        self.queue.push(
            at,
            Event::ToClient {
                client,
                session,
                sent_at: now,
                frame,
            },
        );
    }

    pub(crate) fn session_timer(&mut self, node: NodeIndex, boot: u64, session: SessionId) {
        if !self.is_awake(node, boot, || Event::SessionTimer { node, boot, session }) {
            return;
        }
        if let Some(held) = self.nodes[node].sessions.get_mut(&session) {
            held.timer = None;
            let mut unwritten = held.unwritten.iter().filter(|frame| frame.at > self.now);
            if let Some(sync_id) = unwritten.next().map(|frame| frame.sync_id) {
                self.session_event(node, session, session::Event::Unwritten(sync_id));
            }
            self.session_event(node, session, session::Event::Timer);
        }
    }

    pub(super) fn schedule_session(&mut self, node: NodeIndex, session: SessionId) {
        let boot = self.nodes[node].boot;
        let Some(held) = self.nodes[node].sessions.get_mut(&session) else {
            return;
        };
        let Some(deadline) = held.machine.deadline() else {
            return;
        };
        if held.timer.is_none_or(|at| at > deadline) {
            held.timer = Some(deadline);
            let at = (deadline.0 * 1_000).max(self.now + 1);
            self.queue.push(at, Event::SessionTimer { node, boot, session });
        }
    }
}
