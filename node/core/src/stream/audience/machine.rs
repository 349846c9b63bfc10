//! The audiences of one node: the rooms that its sessions attend, and the counts of all nodes.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::room::AttendedRoom;
use super::{Effect, Ending, Event, Message, ROOMS_MAX, Ticket};
use crate::id::{AccountId, ConversationId, NodeName, RoomId, SessionId};
use crate::placement;
use crate::stream;
use crate::stream::context::EventContext;
use crate::stream::subscribers::Subscribers;
use crate::time::Moment;

/// The interval at which changed counts are announced and shown, and rooms are checked for gaps.
const COUNT_INTERVAL_MS: u64 = 2_000;
/// The maximum number of rooms in one announcement.
const ROOMS_AT_ONCE: usize = 1_024;

#[derive(Debug, Default)]
pub(in crate::stream) struct Audiences {
    rooms: HashMap<ConversationId, AttendedRoom>,
    sessions: HashMap<SessionId, SmallVec<[ConversationId; 1]>>,
    /// The sessions of each node, including this one, as last announced.
    counts: Subscribers<ConversationId, u32>,
    last_ticket: u64,
    counted: Moment,
}

impl Audiences {
    /// Returns the number of this node's sessions that attend a room.
    pub(in crate::stream) fn attending(&self) -> usize {
        self.sessions.len()
    }

    pub(in crate::stream) fn event(&mut self, event: Event, turn: &mut EventContext<'_>) {
        match event {
            Event::Attend {
                session,
                room,
                account,
            } => self.attend(session, room, account, turn),
            Event::Leave {
                session,
                conversation,
            } => self.with_room(conversation, turn, |room, _| room.leave(session)),
            Event::Committed(commit) => {
                let conversation = commit.conversation;
                let message = stream::Message::Audience(Message::Commit(commit));
                self.counts.fan_out(&conversation, &message, turn);
            }
            Event::RoomRead(ticket, read) => self.with_room(ticket.conversation, turn, |room, turn| {
                if room.ticket == ticket {
                    room.room_read(read, turn);
                }
            }),
            Event::StandingsRead(ticket, standings) => {
                self.with_room(ticket.conversation, turn, |room, turn| {
                    if room.ticket == ticket {
                        room.standings_read(standings.as_ref(), turn);
                    }
                });
            }
        }
    }

    pub(in crate::stream) fn message(
        &mut self,
        from: &NodeName,
        message: Message,
        turn: &mut EventContext<'_>,
    ) {
        match message {
            Message::Announce { counts, wants_reply } => {
                for (conversation, count) in &counts {
                    if *count == 0 {
                        self.counts.remove(conversation, from);
                    } else {
                        self.counts.add(conversation, from, *count, turn);
                    }
                    self.report_count(*conversation, turn);
                }
                if wants_reply {
                    let rooms = counts.into_iter().map(|(conversation, _)| conversation);
                    let noted = Message::Noted(rooms.collect());
                    turn.send(from, stream::Message::Audience(noted));
                }
            }
            Message::Noted(rooms) => {
                for conversation in rooms {
                    self.with_room(conversation, turn, |room, _| room.stop_awaiting(from));
                }
            }
            Message::Commit(commit) => {
                self.with_room(commit.conversation, turn, |room, turn| room.commit(&commit, turn));
            }
        }
    }

    pub(in crate::stream) fn closed(&mut self, session: SessionId, turn: &mut EventContext<'_>) {
        for conversation in self.sessions.remove(&session).unwrap_or_default() {
            self.with_room(conversation, turn, |room, _| room.leave(session));
        }
    }

    /// A new node may be a home at once, and a node that is gone has no watchers.
    pub(in crate::stream) fn view_changed(&mut self, turn: &mut EventContext<'_>) {
        let name = turn.name;
        let view = turn.view;
        let is_gone = |node: &NodeName| node != name && !view.is_empty() && !view.may_have_sessions(node);
        for conversation in self.counts.sweep(turn.now, is_gone) {
            self.report_count(conversation, turn);
        }
        self.announce_due(0, turn);
    }

    pub(in crate::stream) fn timer(&mut self, turn: &mut EventContext<'_>) {
        let is_due = turn.now.since_ms(self.counted) >= COUNT_INTERVAL_MS;
        if is_due {
            self.counted = turn.now;
            for conversation in self.counts.sweep(turn.now, |_| false) {
                self.report_count(conversation, turn);
            }
            self.announce_due(turn.config.announce_interval_ms, turn);
        }
        for conversation in Vec::from_iter(self.rooms.keys().copied()) {
            self.with_room(conversation, turn, |room, turn| {
                room.check_deadlines(turn.now);
                if is_due {
                    room.routine(turn);
                }
            });
        }
    }

    fn attend(
        &mut self,
        session: SessionId,
        id: RoomId,
        account: Option<AccountId>,
        turn: &mut EventContext<'_>,
    ) {
        let conversation = placement::room_conversation(&id);
        let attended = self.sessions.get(&session).map_or(&[][..], SmallVec::as_slice);
        if !attended.contains(&conversation) {
            if attended.len() >= turn.config.max_subscriptions {
                return turn.audience_effect(Effect::Refused(session, Ending::SessionLimit));
            }
            if self.rooms.len() >= ROOMS_MAX && !self.rooms.contains_key(&conversation) {
                return turn.audience_effect(Effect::Refused(session, Ending::NodeLimit));
            }
            self.sessions.entry(session).or_default().push(conversation);
        }
        self.rooms.entry(conversation).or_insert_with(|| {
            self.last_ticket += 1;
            let number = self.last_ticket;
            AttendedRoom::new(id, Ticket { conversation, number })
        });
        self.with_room(conversation, turn, |room, turn| {
            room.attend(session, account, turn);
        });
    }

    /// Changes a room if this node has it, and then does whatever has become possible.
    fn with_room(
        &mut self,
        conversation: ConversationId,
        turn: &mut EventContext<'_>,
        change: impl FnOnce(&mut AttendedRoom, &mut EventContext<'_>),
    ) {
        let Some(room) = self.rooms.get_mut(&conversation) else {
            return;
        };
        let others = self
            .counts
            .of(&conversation)
            .filter(|(node, _)| *node != turn.name);
        room.elsewhere = others.fold(0_u32, |sum, (_, count)| sum.saturating_add(*count));
        change(room, turn);
        room.advance(turn);
        for session in std::mem::take(&mut room.departed) {
            if let Some(attended) = self.sessions.get_mut(&session) {
                attended.retain(|other| *other != conversation);
                if attended.is_empty() {
                    self.sessions.remove(&session);
                }
            }
        }
        if room.count() == 0 {
            if room.is_announced() {
                announce(&[(conversation, 0)], false, turn);
            }
            turn.audience_effect(Effect::Closed(room.ticket));
            self.rooms.remove(&conversation);
        }
    }

    /// Announces the counts that have changed, or that were last announced `age_ms` ago.
    fn announce_due(&mut self, age_ms: u64, turn: &mut EventContext<'_>) {
        let mut counts = Vec::new();
        for (conversation, room) in &mut self.rooms {
            if let Some(count) = room.take_announcement(turn.now, age_ms) {
                counts.push((*conversation, count));
            }
        }
        for counts in counts.chunks(ROOMS_AT_ONCE) {
            announce(counts, false, turn);
        }
    }

    fn report_count(&self, conversation: ConversationId, turn: &mut EventContext<'_>) {
        let counts = self.counts.of(&conversation);
        let viewers = counts.fold(0_u32, |sum, (_, count)| sum.saturating_add(*count));
        turn.audience_effect(Effect::Counted(conversation, viewers));
    }
}

/// Sends counts to all nodes, including this one, and returns those nodes.
pub(super) fn announce(
    counts: &[(ConversationId, u32)],
    wants_reply: bool,
    turn: &mut EventContext<'_>,
) -> Vec<NodeName> {
    let others = turn.view.with_sessions().filter(|node| *node != turn.name);
    let nodes = Vec::from_iter(others.chain([turn.name]).cloned());
    for node in &nodes {
        let counts = counts.to_vec();
        let message = Message::Announce { counts, wants_reply };
        turn.send(node, stream::Message::Audience(message));
    }
    nodes
}
