//! Registers a node's sessions with their presence owners, and moves them when the view changes.

mod heartbeats;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::{NodeName, SessionId};
use crate::placement::{self, AccountOwners};
use crate::presence::{Config, Digest, RegistrarEffect, RegistrarEvent, Registration};
use crate::time::{Moment, earliest};
use crate::view::View;
use heartbeats::Heartbeats;
use queue::{Queue, Reason};

/// The period of [`Config::reregister_per_100ms`], in milliseconds.
const PORTION_MS: u64 = 100;
/// The most batches of repairs in flight to all owners. Late ones do not count, so that a few slow owners
/// cannot hold up the others.
const REPAIR_BATCHES_MAX: usize = 4;
/// During a series of joins, repairs wait until no node has joined for this many milliseconds.
const JOIN_PAUSE_MS: u64 = 1_500;
/// They never wait longer than this many milliseconds at a time.
const JOIN_WAIT_MAX_MS: u64 = 5_000;
/// Up to this many nodes, heartbeats between all of them are cheap enough to follow every join.
const SMALL_CLUSTER: usize = 8;

/// This node's sessions at one owner, which may be the node itself.
#[derive(Debug, Default)]
struct Peer {
    /// The sessions whose primary it is, registered or not.
    primaries: BTreeSet<SessionId>,
    /// The sessions whose follower it is.
    replicas: BTreeSet<SessionId>,
    /// Of both sets.
    digest: Digest,
    queue: Queue,
    heartbeats: Heartbeats,
}

/// The registration state of one node's sessions.
#[derive(Debug)]
pub struct Registrar {
    config: Config,
    name: NodeName,
    view: Arc<View>,
    sessions: BTreeMap<SessionId, Registration>,
    /// One for each node of the view.
    peers: BTreeMap<NodeName, Peer>,
    heartbeat_at: Moment,
    /// When the last node joined, and when repairs began to wait for the joins to end.
    last_join: Option<(Moment, Moment)>,
    repairs_from: Moment,
    /// After a view change, new followers first get time to fetch their snapshots.
    repairs_replicas_from: Moment,
    /// The repairs that may still be sent before `next_portion`.
    portion: usize,
    next_portion: Moment,
    /// Owners take turns. Each node starts behind itself, so that they do not all pick the same.
    last_repaired: NodeName,
    last_request: u64,
    // The driver reads these after every input, so they are cached.
    deadline: Moment,
    unregistered: usize,
}

impl Registrar {
    /// Creates the registrar of node `name`.
    #[must_use]
    pub fn new(config: Config, name: NodeName, view: Arc<View>, now: Moment) -> Self {
        let peers = view
            .nodes()
            .iter()
            .map(|node| (node.name.clone(), Peer::default()));
        Self {
            config,
            last_repaired: name.clone(),
            name,
            peers: peers.collect(),
            view,
            sessions: BTreeMap::new(),
            heartbeat_at: now,
            last_join: None,
            repairs_from: now,
            repairs_replicas_from: now,
            portion: 0,
            next_portion: now,
            last_request: 0,
            deadline: now,
            unregistered: 0,
        }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: RegistrarEvent, effects: &mut Vec<RegistrarEffect>) {
        let is_timer = matches!(event, RegistrarEvent::Timer | RegistrarEvent::ViewChanged(_));
        match event {
            RegistrarEvent::SessionOpened(registration) => self.opened(registration),
            RegistrarEvent::SessionClosed(session) => self.closed(&[session], effects),
            RegistrarEvent::Imported { opened, closed } => {
                self.closed(&closed, effects);
                opened
                    .into_iter()
                    .for_each(|registration| self.opened(registration));
            }
            RegistrarEvent::Registered {
                from,
                request,
                refused,
            } => {
                if let Some(peer) = self.peers.get_mut(&from) {
                    let accepted = peer.queue.answered(now, &self.config, request, &refused);
                    effects.extend(accepted.into_iter().map(RegistrarEffect::Registered));
                }
            }
            RegistrarEvent::Compared { from, comparison } => self.compared(now, &from, comparison, effects),
            RegistrarEvent::HeartbeatAnswered { from, missing } => self.missing(now, &from, missing),
            RegistrarEvent::Failed { to, request } => {
                if let Some(peer) = self.peers.get_mut(&to) {
                    peer.queue.failed(now, &self.config, request);
                }
            }
            RegistrarEvent::ViewChanged(view) => self.change_view(now, view),
            RegistrarEvent::Timer => {}
        }
        self.send_logins(now, effects);
        self.send_repairs(now, effects);
        if is_timer {
            self.send_heartbeats(now, effects);
        }
        self.summarise();
    }

    /// Returns when [`RegistrarEvent::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        Some(self.deadline)
    }

    /// Returns the number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether the node has no session.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the number of sessions that their current primary has not accepted.
    #[must_use]
    pub fn unregistered(&self) -> usize {
        self.unregistered
    }

    /// Returns this node's name.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.name
    }

    fn summarise(&mut self) {
        self.deadline = self.heartbeat_at;
        self.unregistered = self.sessions.len();
        let repair_at = self.next_portion.max(self.repairs_from);
        for peer in self.peers.values() {
            let repair_at = peer
                .queue
                .can_send(Reason::Repair, &self.config)
                .then_some(repair_at);
            let due = earliest(
                earliest(peer.queue.deadline(), peer.extra_heartbeat_at()),
                repair_at,
            );
            self.deadline = due.map_or(self.deadline, |due| due.min(self.deadline));
            self.unregistered -= peer.primaries.len() - peer.queue.len();
        }
    }

    fn opened(&mut self, registration: Registration) {
        let session = registration.entry.session;
        self.forget(session);
        let owners = placement::shard_owners_of(&registration.account, &self.view);
        assign(&mut self.peers, session, owners);
        self.sessions.insert(session, registration);
        self.enqueue(session, Reason::Login);
    }

    fn enqueue(&mut self, session: SessionId, reason: Reason) {
        let registration = self.sessions.get(&session);
        let primary =
            registration.and_then(|held| placement::shard_owners_of(&held.account, &self.view).primary);
        if let Some(peer) = primary.and_then(|primary| self.peers.get_mut(primary)) {
            peer.queue.push(session, reason);
        }
    }

    fn forget(&mut self, session: SessionId) -> Option<Registration> {
        let registration = self.sessions.remove(&session)?;
        let owners = placement::shard_owners_of(&registration.account, &self.view);
        unassign(&mut self.peers, session, owners);
        dequeue(&mut self.peers, session, owners);
        Some(registration)
    }

    fn closed(&mut self, sessions: &[SessionId], effects: &mut Vec<RegistrarEffect>) {
        let mut by_owner: BTreeMap<NodeName, Vec<Registration>> = BTreeMap::new();
        for session in sessions {
            let Some(registration) = self.forget(*session) else {
                continue;
            };
            let owners = placement::shard_owners_of(&registration.account, &self.view);
            for to in [owners.primary, owners.follower].into_iter().flatten() {
                by_owner.entry(to.clone()).or_default().push(registration.clone());
            }
        }
        for (to, registrations) in by_owner {
            for part in registrations.chunks(self.config.max_batch) {
                let to = to.clone();
                let registrations = part.to_vec();
                effects.push(RegistrarEffect::Unregister { to, registrations });
            }
        }
    }

    fn change_view(&mut self, now: Moment, view: Arc<View>) {
        let before = std::mem::replace(&mut self.view, view);
        if before.hash() != self.view.hash() {
            self.move_sessions(&before);
            self.delay_repairs(now, &before);
        }
        for peer in self.peers.values_mut() {
            peer.queue.view_changed();
            peer.heartbeats.view_changed(self.repairs_from.max(now));
        }
    }

    fn move_sessions(&mut self, before: &View) {
        let peers = &mut self.peers;
        for node in self.view.nodes() {
            peers.entry(node.name.clone()).or_default();
        }
        for (session, registration) in &self.sessions {
            let place = placement::of_account(&registration.account);
            let old = placement::owners_at(place, before);
            let new = placement::owners_at(place, &self.view);
            if old != new {
                unassign(peers, *session, old);
                assign(peers, *session, new);
            }
            if old.primary != new.primary {
                let is_login = old.primary.is_none() || dequeue(peers, *session, old) == Some(Reason::Login);
                let reason = if is_login { Reason::Login } else { Reason::Repair };
                if let Some(peer) = new.primary.and_then(|primary| peers.get_mut(primary)) {
                    peer.queue.push(*session, reason);
                }
            }
        }
        peers.retain(|name, _| self.view.contains(name));
    }

    /// Makes repairs and their heartbeats wait during a series of joins, so that they happen once and not
    /// with every join. A single join and a failover do not wait, nor does a small cluster with few sessions.
    fn delay_repairs(&mut self, now: Moment, before: &View) {
        self.repairs_replicas_from = now.plus_ms(2 * self.config.heartbeat_ms);
        let is_join = before
            .nodes()
            .iter()
            .all(|node| self.view.get(&node.name) == Some(node));
        let series = self
            .last_join
            .take()
            .filter(|(last, _)| now.since_ms(*last) < JOIN_WAIT_MAX_MS);
        let was_waiting = std::mem::replace(&mut self.repairs_from, now) > now;
        let is_small = self.sessions.len() <= self.config.max_batch && self.peers.len() <= SMALL_CLUSTER;
        if !is_join || is_small {
            return;
        }
        let began = series.filter(|_| was_waiting).map_or(now, |(_, began)| began);
        self.last_join = Some((now, began));
        if series.is_some() {
            self.repairs_from = now.plus_ms(JOIN_PAUSE_MS).min(began.plus_ms(JOIN_WAIT_MAX_MS));
        }
    }

    /// Sends the logins and the probes.
    fn send_logins(&mut self, now: Moment, effects: &mut Vec<RegistrarEffect>) {
        let config = &self.config;
        for (to, peer) in &mut self.peers {
            if peer.queue.advance(now, config) {
                self.last_request += 1;
                effects.push(register(&self.sessions, to, self.last_request, &[]));
            }
            while peer.queue.can_send(Reason::Login, config) {
                self.last_request += 1;
                let batch = peer
                    .queue
                    .send(now, config, self.last_request, Reason::Login, config.max_batch);
                effects.push(register(&self.sessions, to, self.last_request, &batch));
            }
        }
    }

    fn send_repairs(&mut self, now: Moment, effects: &mut Vec<RegistrarEffect>) {
        let config = &self.config;
        let ready = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.queue.can_send(Reason::Repair, config));
        let mut ready = Vec::from_iter(ready.map(|(name, _)| name.clone()));
        if ready.is_empty() || now < self.repairs_from {
            return;
        }
        if self.next_portion <= now {
            self.next_portion = now.plus_ms(PORTION_MS);
            self.portion = config.reregister_per_100ms;
        }
        let in_flight = self
            .peers
            .values()
            .filter(|peer| peer.queue.expects_repair(now))
            .count();
        if !config.mutations.retry_eagerly() {
            let first = ready.partition_point(|name| *name <= self.last_repaired);
            ready.rotate_left(first);
            ready.truncate(REPAIR_BATCHES_MAX.saturating_sub(in_flight));
        }
        for to in ready {
            let limit = self.portion.min(config.max_batch);
            let Some(peer) = self.peers.get_mut(&to).filter(|_| limit > 0) else {
                return;
            };
            self.last_request += 1;
            let batch = peer
                .queue
                .send(now, config, self.last_request, Reason::Repair, limit);
            self.portion -= batch.len();
            effects.push(register(&self.sessions, &to, self.last_request, &batch));
            self.last_repaired = to;
        }
    }
}

fn assign(peers: &mut BTreeMap<NodeName, Peer>, session: SessionId, owners: AccountOwners<'_>) {
    if let Some(peer) = owners.primary.and_then(|name| peers.get_mut(name)) {
        peer.primaries.insert(session);
        peer.digest.add(session);
    }
    if let Some(peer) = owners.follower.and_then(|name| peers.get_mut(name)) {
        peer.replicas.insert(session);
        peer.digest.add(session);
    }
}

fn unassign(peers: &mut BTreeMap<NodeName, Peer>, session: SessionId, owners: AccountOwners<'_>) {
    for name in [owners.primary, owners.follower].into_iter().flatten() {
        if let Some(peer) = peers.get_mut(name) {
            peer.primaries.remove(&session);
            peer.replicas.remove(&session);
            peer.digest.remove(session);
        }
    }
}

fn dequeue(
    peers: &mut BTreeMap<NodeName, Peer>,
    session: SessionId,
    owners: AccountOwners<'_>,
) -> Option<Reason> {
    peers.get_mut(owners.primary?)?.queue.remove(session)
}

fn register(
    sessions: &BTreeMap<SessionId, Registration>,
    to: &NodeName,
    request: u64,
    batch: &[SessionId],
) -> RegistrarEffect {
    let registrations = batch.iter().filter_map(|session| sessions.get(session));
    RegistrarEffect::Register {
        to: to.clone(),
        request,
        registrations: registrations.cloned().collect(),
    }
}
