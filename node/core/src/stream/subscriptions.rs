//! The subscriptions of this node's sessions, and the last frame number seen from each publisher.

use super::context::EventContext;
use super::{Effect, Form, Frame, Message};
use crate::id::{AccountId, NodeName, SessionId, VirtualRoomId};
use crate::time::Moment;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The maximum number of rooms in one announcement.
const ROOMS_AT_ONCE: usize = 1_024;
/// The maximum number of publishers per room whose last number is kept. The least recently seen is evicted.
const PUSHERS_HEARD_MAX: usize = 4_096;
/// A room counts as ended if both of its nodes report so within this many announcement intervals.
const ENDED_INTERVALS: u64 = 2;
/// How long a publisher's last number is kept. It far exceeds the time for which a frame can be in flight.
const HEARD_KEPT_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    rooms: HashMap<VirtualRoomId, Room>,
    sessions: HashMap<SessionId, BTreeSet<VirtualRoomId>>,
    count: usize,
    announced: Moment,
}

#[derive(Debug, Default)]
struct Room {
    subscribers: BTreeMap<SessionId, Form>,
    heard: HashMap<SessionId, (u64, Moment)>,
    /// The nodes that have reported that the room does not exist, and when they last did.
    without: BTreeMap<NodeName, Moment>,
}

impl Room {
    /// Records a frame's number, and returns whether it is above the publisher's previous ones.
    fn hear(&mut self, session: SessionId, number: u64, now: Moment) -> bool {
        if let Some((last, at)) = self.heard.get_mut(&session) {
            let is_news = number > *last;
            if is_news {
                *last = number;
            }
            *at = now;
            return is_news;
        }
        if self.heard.len() >= PUSHERS_HEARD_MAX {
            let oldest = self.heard.iter().min_by_key(|(_, (_, at))| *at);
            if let Some(oldest) = oldest.map(|(session, _)| *session) {
                self.heard.remove(&oldest);
            }
        }
        self.heard.insert(session, (number, now));
        true
    }
}

impl Subscriptions {
    /// Returns the number of subscriptions of all sessions.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Returns whether the limit allows a session to subscribe to a room.
    pub(super) fn has_place(&self, session: SessionId, room: &VirtualRoomId, max: usize) -> bool {
        self.sessions
            .get(&session)
            .is_none_or(|rooms| rooms.len() < max || rooms.contains(room))
    }

    pub(super) fn add(
        &mut self,
        session: SessionId,
        room: &VirtualRoomId,
        form: Form,
        turn: &mut EventContext<'_>,
    ) {
        let here = self.rooms.entry(room.clone()).or_default();
        if here.subscribers.insert(session, form).is_none() {
            self.count += 1;
        }
        self.sessions.entry(session).or_default().insert(room.clone());
        announce(turn, [room], true);
    }

    pub(super) fn remove(&mut self, session: SessionId, room: &VirtualRoomId, turn: &mut EventContext<'_>) {
        self.leave(session, room);
        if let Some(here) = self.rooms.get_mut(room) {
            if here.subscribers.remove(&session).is_some() {
                self.count -= 1;
            }
            if here.subscribers.is_empty() {
                self.rooms.remove(room);
                announce(turn, [room], false);
            }
        }
    }

    fn leave(&mut self, session: SessionId, room: &VirtualRoomId) {
        if let Some(rooms) = self.sessions.get_mut(&session) {
            rooms.remove(room);
            if rooms.is_empty() {
                self.sessions.remove(&session);
            }
        }
    }

    pub(super) fn closed(&mut self, session: SessionId, turn: &mut EventContext<'_>) {
        for room in self.sessions.get(&session).cloned().unwrap_or_default() {
            self.remove(session, &room, turn);
        }
    }

    pub(super) fn fan(
        &mut self,
        (room, owner): (VirtualRoomId, AccountId),
        (session, number): (SessionId, u64),
        frame: Frame,
        turn: &mut EventContext<'_>,
    ) {
        let Some(here) = self.rooms.get_mut(&room) else {
            return;
        };
        here.without.clear();
        if here.hear(session, number, turn.now) || turn.config.mutations.hear_any_number() {
            let to = here
                .subscribers
                .iter()
                .map(|(session, form)| (*session, *form))
                .collect();
            turn.effects.push(Effect::Deliver {
                room,
                owner,
                frame,
                to,
            });
        }
    }

    /// Records that a node does not know these rooms. One node may have missed a room, so its subscriptions
    /// end only when both report it.
    pub(super) fn ended(&mut self, from: &NodeName, rooms: &[VirtualRoomId], turn: &EventContext<'_>) {
        let believed_ms = turn.config.announce_interval_ms * ENDED_INTERVALS;
        for name in rooms {
            let Some(here) = self.rooms.get_mut(name) else {
                continue;
            };
            here.without.retain(|_, at| turn.now.since_ms(*at) < believed_ms);
            here.without.insert(from.clone(), turn.now);
            let owners = turn.owners(name);
            if owners.is_empty() || !owners.iter().all(|owner| here.without.contains_key(owner)) {
                continue;
            }
            let ended = self.rooms.remove(name).unwrap_or_default();
            self.count -= ended.subscribers.len();
            for session in ended.subscribers.keys() {
                self.leave(*session, name);
            }
        }
    }

    pub(super) fn view_changed(&mut self, turn: &mut EventContext<'_>) {
        self.announced = turn.now;
        announce(turn, self.rooms.keys(), true);
    }

    pub(super) fn timer(&mut self, turn: &mut EventContext<'_>) {
        if turn.now.since_ms(self.announced) < turn.config.announce_interval_ms {
            return;
        }
        self.announced = turn.now;
        announce(turn, self.rooms.keys(), true);
        for room in self.rooms.values_mut() {
            room.heard
                .retain(|_, (_, at)| turn.now.since_ms(*at) < HEARD_KEPT_MS);
        }
    }
}

/// Announces the rooms to both relay and backup, because either may forward pushes.
fn announce<'a>(
    turn: &mut EventContext<'_>,
    rooms: impl IntoIterator<Item = &'a VirtualRoomId>,
    subscribed: bool,
) {
    let mut by_owner: BTreeMap<NodeName, Vec<VirtualRoomId>> = BTreeMap::new();
    for room in rooms {
        for owner in turn.owners(room) {
            by_owner.entry(owner).or_default().push(room.clone());
        }
    }
    for (owner, rooms) in by_owner {
        for rooms in rooms.chunks(ROOMS_AT_ONCE) {
            let rooms = rooms.to_vec();
            turn.send(&owner, Message::Announce { rooms, subscribed });
        }
    }
}
