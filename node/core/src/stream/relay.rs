//! The rooms that this node holds, as relay or as backup, and the nodes that have subscribers.

use super::context::EventContext;
use super::subscribers::Subscribers;
use super::{Frame, Message, Operation, Outcome, RoomState, Verdict};
use crate::id::{AccountId, NodeName, SessionId, VirtualRoomId};
use crate::tenant::{KEY_SEPARATOR, is_below_share};
use crate::time::Moment;
use std::collections::{BTreeSet, HashMap};

/// How many times per idle period a room's other node is informed of pushes.
const RENEWALS_PER_IDLE_TIME: u64 = 8;
/// A node that only hears of pushes from the other node keeps a room longer, by the idle period divided by
/// this.
const HEARSAY_PART: u64 = 4;
/// How long a room is kept after it was handed over to other nodes.
const HANDED_OVER_KEPT_MS: u64 = 5_000;
/// Once the view has been stable for this long, a room that its two nodes do not know exists on no node.
pub(super) const KNOWN_AFTER_MS: u64 = 2 * HANDED_OVER_KEPT_MS;
/// How long a removed room is remembered. It exceeds the time for which an older state can be in flight.
const REMOVED_KEPT_MS: u64 = 30_000;
/// The interval at which a removal is repeated to the other node, in case it was lost.
const REMOVAL_TOLD_MS: u64 = 10_000;
/// The interval between checks for expired rooms and announcements.
const SWEEP_INTERVAL_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Relay {
    rooms: HashMap<VirtualRoomId, Room>,
    /// The number of rooms that each account owns here.
    owned: HashMap<AccountId, usize>,
    /// The same for each tenant.
    of_tenants: HashMap<String, usize>,
    /// It includes unknown rooms, because an announcement may arrive before its room.
    subscribers: Subscribers<VirtualRoomId, ()>,
    swept: Moment,
}

#[derive(Debug)]
struct Room {
    owner: AccountId,
    pushers: BTreeSet<AccountId>,
    version: u64,
    removed: bool,
    /// The last push, or the removal.
    pushed: Moment,
    /// Whether the room's other node forwarded the last push.
    hearsay: bool,
    told: Moment,
    /// Since when this node has been neither the room's relay nor its backup.
    foreign_since: Option<Moment>,
}

fn tenant_of(room: &VirtualRoomId) -> &str {
    room.as_str()
        .split_once(KEY_SEPARATOR)
        .map_or("", |(_, tenant)| tenant)
}

impl Room {
    fn may_push(&self, account: &AccountId) -> bool {
        self.owner == *account || self.pushers.contains(account)
    }

    fn is_over(&self, now: Moment, idle_ms: u64) -> bool {
        let allowed = match (self.removed, self.hearsay) {
            (true, _) => REMOVED_KEPT_MS,
            (false, true) => idle_ms + idle_ms / HEARSAY_PART,
            (false, false) => idle_ms,
        };
        now.since_ms(self.pushed) >= allowed
            || self
                .foreign_since
                .is_some_and(|since| now.since_ms(since) >= HANDED_OVER_KEPT_MS)
    }
}

impl Relay {
    /// Returns the number of rooms, including recently removed ones.
    pub(super) fn len(&self) -> usize {
        self.rooms.len()
    }

    pub(super) fn ask(
        &mut self,
        from: &NodeName,
        request: u64,
        room: &VirtualRoomId,
        operation: Operation,
        turn: &mut EventContext<'_>,
    ) {
        let outcome = match operation {
            Operation::Create { owner } => self.create(room, owner, turn),
            Operation::Remove { by } => self.change(room, &by, turn, |room, turn| {
                room.removed = true;
                room.pushed = turn.now;
                Outcome::Done
            }),
            Operation::Grant { by, to } => self.change(room, &by, turn, |room, turn| {
                if room.pushers.len() >= turn.config.max_pushers && !room.pushers.contains(&to) {
                    return Outcome::TooMany;
                }
                room.pushers.insert(to);
                Outcome::Done
            }),
            Operation::Withdraw { by, from } => self.change(room, &by, turn, |room, _| {
                room.pushers.remove(&from);
                Outcome::Done
            }),
            Operation::Subscribe(_) if self.known(room).is_some() => {
                self.subscribers.add(room, from, (), turn);
                Outcome::Done
            }
            Operation::Subscribe(_) => Outcome::NoSuchRoom,
            Operation::Unsubscribe => Outcome::Done,
        };
        turn.send(from, Message::Answer { request, outcome });
    }

    fn known(&mut self, room: &VirtualRoomId) -> Option<&mut Room> {
        self.rooms.get_mut(room).filter(|room| !room.removed)
    }

    fn create(&mut self, room: &VirtualRoomId, owner: AccountId, turn: &mut EventContext<'_>) -> Outcome {
        match self.rooms.get(room) {
            // A retry after a lost response.
            Some(held) if held.owner == owner && !held.removed => return Outcome::Done,
            Some(_) => return Outcome::Denied,
            None if !self.has_place(room, turn) => return Outcome::TooMany,
            None if self.owned_by(&owner) >= turn.config.max_rooms_per_owner => return Outcome::TooMany,
            None => {}
        }
        let held = Room {
            owner,
            pushers: BTreeSet::new(),
            version: 1,
            removed: false,
            pushed: turn.now,
            hearsay: false,
            told: turn.now,
            foreign_since: None,
        };
        self.hold(room.clone(), held);
        self.tell_owners(room, turn);
        Outcome::Done
    }

    fn has_place(&self, room: &VirtualRoomId, turn: &EventContext<'_>) -> bool {
        let own = self
            .of_tenants
            .get(tenant_of(room))
            .filter(|_| turn.config.has_tenants);
        is_below_share(
            own.copied().unwrap_or(0),
            turn.config.max_rooms.saturating_sub(self.rooms.len()),
        )
    }

    fn owned_by(&self, owner: &AccountId) -> usize {
        self.owned.get(owner).copied().unwrap_or_default()
    }

    fn hold(&mut self, name: VirtualRoomId, room: Room) {
        *self.owned.entry(room.owner.clone()).or_default() += 1;
        *self.of_tenants.entry(tenant_of(&name).to_owned()).or_default() += 1;
        self.rooms.insert(name, room);
    }

    fn change(
        &mut self,
        name: &VirtualRoomId,
        by: &AccountId,
        turn: &mut EventContext<'_>,
        change: impl FnOnce(&mut Room, &EventContext<'_>) -> Outcome,
    ) -> Outcome {
        let Some(room) = self.known(name) else {
            return Outcome::NoSuchRoom;
        };
        if room.owner != *by {
            return Outcome::Denied;
        }
        let outcome = change(room, turn);
        if outcome == Outcome::Done {
            room.version += 1;
            self.tell_owners(name, turn);
        }
        outcome
    }

    pub(super) fn push(
        &mut self,
        from: &NodeName,
        (name, session, number): (VirtualRoomId, SessionId, u64),
        account: &AccountId,
        frame: &Frame,
        turn: &mut EventContext<'_>,
    ) {
        let verdict = match self.rooms.get_mut(&name) {
            None => Verdict::Unknown,
            Some(room) if room.removed || !room.may_push(account) => Verdict::Denied,
            Some(room) => {
                room.pushed = turn.now;
                room.hearsay = false;
                let tell = turn.now.since_ms(room.told) >= turn.config.idle_ms / RENEWALS_PER_IDLE_TIME;
                let message = Message::Fan {
                    room: name.clone(),
                    owner: room.owner.clone(),
                    session,
                    number,
                    frame: frame.clone(),
                };
                self.subscribers.fan_out(&name, &message, turn);
                if tell {
                    self.tell_owners(&name, turn);
                }
                Verdict::Relayed
            }
        };
        let settled = Message::Settled {
            room: name,
            session,
            number,
            verdict,
        };
        turn.send(from, settled);
    }

    pub(super) fn announced(
        &mut self,
        from: &NodeName,
        rooms: Vec<VirtualRoomId>,
        subscribed: bool,
        turn: &mut EventContext<'_>,
    ) {
        let mut ended = Vec::new();
        for room in rooms {
            let is_over = self.rooms.get(&room).map_or(turn.stands, |held| held.removed);
            if subscribed && is_over {
                ended.push(room);
            } else if subscribed {
                self.subscribers.add(&room, from, (), turn);
            } else {
                self.subscribers.remove(&room, from);
            }
        }
        if !ended.is_empty() {
            turn.send(from, Message::Gone(ended));
        }
    }

    /// Merges a room's state from another node.
    pub(super) fn put(&mut self, state: RoomState, turn: &EventContext<'_>) {
        let name = &state.room;
        // A node that has just started may receive rooms before its first view.
        let may_subscribe = |node: &&NodeName| turn.view.is_empty() || turn.view.may_have_sessions(node);
        for node in state.subscribers.iter().filter(may_subscribe) {
            // A node's own announcement takes precedence over a second-hand one.
            if !self.subscribers.contains(name, node) {
                self.subscribers.add(name, node, (), turn);
            }
        }
        let pushed = Moment(turn.now.0.saturating_sub(state.idle_ms));
        let kept_ms = if state.removed {
            REMOVED_KEPT_MS
        } else {
            turn.config.idle_ms
        };
        let takes_more = state.idle_ms < kept_ms && self.rooms.len() < turn.config.max_rooms;
        match self.rooms.get_mut(name) {
            Some(room) => {
                if pushed > room.pushed {
                    room.pushed = pushed;
                    room.hearsay = true;
                }
                // A room's owner never changes.
                if state.version > room.version {
                    room.pushers = state.pushers.into_iter().collect();
                    room.version = state.version;
                    room.removed = state.removed;
                }
            }
            None if takes_more => {
                let room = Room {
                    owner: state.owner,
                    pushers: state.pushers.into_iter().collect(),
                    version: state.version,
                    removed: state.removed,
                    pushed,
                    hearsay: true,
                    told: turn.now,
                    foreign_since: None,
                };
                self.hold(state.room, room);
            }
            None => {}
        }
    }

    /// Sends every room to its current relay and backup.
    pub(super) fn view_changed(&mut self, turn: &mut EventContext<'_>) {
        let names: Vec<VirtualRoomId> = self.rooms.keys().cloned().collect();
        for name in names {
            let mine = turn.owners(&name).contains(turn.name);
            if let Some(room) = self.rooms.get_mut(&name) {
                // An empty view has no nodes that could take the room.
                let foreign = !mine && !turn.view.is_empty();
                room.foreign_since = foreign.then_some(room.foreign_since.unwrap_or(turn.now));
            }
            self.tell_owners(&name, turn);
        }
    }

    fn tell_owners(&mut self, name: &VirtualRoomId, turn: &mut EventContext<'_>) {
        let Some(room) = self.rooms.get_mut(name) else {
            return;
        };
        room.told = turn.now;
        let state = RoomState {
            room: name.clone(),
            owner: room.owner.clone(),
            pushers: room.pushers.iter().cloned().collect(),
            version: room.version,
            removed: room.removed,
            idle_ms: turn.now.since_ms(room.pushed),
            subscribers: self.subscribers.of(name).map(|(node, ())| node.clone()).collect(),
        };
        for owner in turn.owners(name) {
            if owner != *turn.name {
                turn.send(&owner, Message::Put(state.clone()));
            }
        }
    }

    /// Removes expired rooms and announcements, and resends state that a room's other node may have missed.
    pub(super) fn sweep(&mut self, turn: &mut EventContext<'_>) {
        if turn.now.since_ms(self.swept) < SWEEP_INTERVAL_MS {
            return;
        }
        self.swept = turn.now;
        if !turn.settled {
            let names: Vec<VirtualRoomId> = self.rooms.keys().cloned().collect();
            for name in names {
                self.tell_owners(&name, turn);
            }
        }
        self.tell_removals_again(turn);
        let idle_ms = turn.config.idle_ms;
        let owned = &mut self.owned;
        self.rooms.retain(|name, room| {
            let stays = !room.is_over(turn.now, idle_ms);
            if !stays && let Some(count) = self.of_tenants.get_mut(tenant_of(name)) {
                *count -= 1;
            }
            if !stays && let Some(count) = owned.get_mut(&room.owner) {
                *count -= 1;
                if *count == 0 {
                    owned.remove(&room.owner);
                }
            }
            stays
        });
        self.of_tenants.retain(|_, count| *count > 0);
        self.subscribers.sweep(turn.now, |_| false);
    }

    fn tell_removals_again(&mut self, turn: &mut EventContext<'_>) {
        let is_due = |room: &Room| room.removed && turn.now.since_ms(room.told) >= REMOVAL_TOLD_MS;
        let rooms = self.rooms.iter().filter(|(_, room)| is_due(room));
        let names: Vec<VirtualRoomId> = rooms.map(|(name, _)| name.clone()).collect();
        for name in names {
            self.tell_owners(&name, turn);
        }
    }
}
