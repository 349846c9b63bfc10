//! Registers a node's sessions with their presence owners, and renews them with heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::{NodeName, SessionId};
use crate::placement;
use crate::presence::{Config, RegistrarEffect, RegistrarEvent, Registration};
use crate::time::{Moment, earliest};
use crate::view::View;

/// The interval between batches of re-registrations, in milliseconds.
const PORTION_MS: u64 = 100;

#[derive(Debug)]
struct Held {
    registration: Registration,
    /// The owner that holds the session, or to which its registration was sent.
    at: Option<NodeName>,
}

#[derive(Debug)]
struct PendingRegistration {
    sessions: Vec<SessionId>,
    until: Moment,
}

/// The registration state of one node's sessions.
#[derive(Debug)]
pub struct Registrar {
    config: Config,
    name: NodeName,
    view: Arc<View>,
    sessions: BTreeMap<SessionId, Held>,
    /// Registrations in flight, by request ID.
    asked: BTreeMap<u64, PendingRegistration>,
    /// Sessions to register again, in batches.
    backlog: BTreeSet<SessionId>,
    next_portion: Moment,
    heartbeat_at: Moment,
    /// Set after a view change: send a complete heartbeat as soon as the backlog is empty.
    say_all: bool,
    last_request: u64,
}

impl Registrar {
    /// Creates the registrar of node `name`.
    #[must_use]
    pub fn new(config: Config, name: NodeName, view: Arc<View>, now: Moment) -> Self {
        Self {
            config,
            name,
            view,
            sessions: BTreeMap::new(),
            asked: BTreeMap::new(),
            backlog: BTreeSet::new(),
            next_portion: now,
            heartbeat_at: now,
            say_all: true,
            last_request: 0,
        }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: RegistrarEvent, effects: &mut Vec<RegistrarEffect>) {
        match event {
            RegistrarEvent::SessionOpened(registration) => self.opened(now, [registration], effects),
            RegistrarEvent::SessionClosed(session) => self.closed(&[session], effects),
            RegistrarEvent::Imported { opened, closed } => {
                self.closed(&closed, effects);
                self.opened(now, opened, effects);
            }
            RegistrarEvent::Registered { request, refused } => {
                let Some(asked) = self.asked.remove(&request) else {
                    return;
                };
                for session in &asked.sessions {
                    if !refused.contains(session) && self.sessions.contains_key(session) {
                        effects.push(RegistrarEffect::Registered(*session));
                    }
                }
                self.retry(now, refused);
            }
            RegistrarEvent::HeartbeatAnswered { missing, .. } => {
                self.lost(now, missing, 0);
                self.timer(now, effects);
            }
            RegistrarEvent::Failed { request } => {
                if let Some(asked) = self.asked.remove(&request) {
                    self.retry(now, asked.sessions);
                }
            }
            RegistrarEvent::ViewChanged(view) => {
                self.view = view;
                self.move_to_new_owners(now);
                self.timer(now, effects);
            }
            RegistrarEvent::Timer => self.timer(now, effects),
        }
    }

    /// Returns when [`RegistrarEvent::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        let portion = (!self.backlog.is_empty()).then_some(self.next_portion);
        let answer = self.asked.values().map(|asked| asked.until).min();
        earliest(Some(self.heartbeat_at), earliest(portion, answer))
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

    /// Returns the number of sessions that no owner has accepted since their login or the last view change.
    #[must_use]
    pub fn unregistered(&self) -> usize {
        self.backlog.len()
            + self
                .asked
                .values()
                .map(|asked| asked.sessions.len())
                .sum::<usize>()
    }

    fn opened(
        &mut self,
        now: Moment,
        registrations: impl IntoIterator<Item = Registration>,
        effects: &mut Vec<RegistrarEffect>,
    ) {
        let mut sessions = Vec::new();
        for registration in registrations {
            let session = registration.entry.session;
            let at = None;
            self.sessions.insert(session, Held { registration, at });
            sessions.push(session);
        }
        self.register(now, sessions, effects);
    }

    fn closed(&mut self, sessions: &[SessionId], effects: &mut Vec<RegistrarEffect>) {
        let mut by_owner: Vec<(&NodeName, Vec<Registration>)> = Vec::new();
        for session in sessions {
            let Some(held) = self.sessions.remove(session) else {
                continue;
            };
            self.backlog.remove(session);
            let owners = placement::shard_owners_of(&held.registration.account, &self.view);
            for to in [owners.primary, owners.follower].into_iter().flatten() {
                match by_owner.iter_mut().find(|(owner, _)| *owner == to) {
                    Some((_, registrations)) => registrations.push(held.registration.clone()),
                    None => by_owner.push((to, vec![held.registration.clone()])),
                }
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

    fn retry(&mut self, now: Moment, sessions: Vec<SessionId>) {
        self.lost(now, sessions, self.config.retry_ms);
    }

    /// Queues sessions that are not registered for another attempt after `wait_ms`.
    fn lost(&mut self, now: Moment, sessions: Vec<SessionId>, wait_ms: u64) {
        if sessions.is_empty() {
            return;
        }
        for session in sessions {
            if let Some(held) = self.sessions.get_mut(&session) {
                held.at = None;
                self.backlog.insert(session);
            }
        }
        self.next_portion = self.next_portion.max(now.plus_ms(wait_ms));
    }

    fn move_to_new_owners(&mut self, now: Moment) {
        let view = &self.view;
        for (session, held) in &mut self.sessions {
            let primary = placement::shard_owners_of(&held.registration.account, view).primary;
            if held.at.as_ref() != primary {
                held.at = None;
                self.backlog.insert(*session);
            }
        }
        self.say_all = true;
        self.next_portion = self.next_portion.min(now);
        self.heartbeat_at = now;
    }

    fn timer(&mut self, now: Moment, effects: &mut Vec<RegistrarEffect>) {
        let late: Vec<PendingRegistration> = self
            .asked
            .extract_if(.., |_, asked| asked.until <= now)
            .map(|(_, asked)| asked)
            .collect();
        for asked in late {
            self.retry(now, asked.sessions);
        }
        if !self.backlog.is_empty() && self.next_portion <= now {
            let portion: Vec<SessionId> = self
                .backlog
                .iter()
                .copied()
                .take(self.config.reregister_per_100ms)
                .collect();
            for session in &portion {
                self.backlog.remove(session);
            }
            self.next_portion = now.plus_ms(PORTION_MS);
            self.register(now, portion, effects);
        }
        // After a view change the heartbeat waits until all registrations are sent, so that it follows them
        // on the ordered streams.
        let ready = !self.say_all || self.backlog.is_empty();
        if self.heartbeat_at <= now && ready {
            self.say_all = false;
            self.heartbeat_at = now.plus_ms(self.config.heartbeat_ms);
            self.heartbeat(effects);
        } else if self.heartbeat_at <= now {
            self.heartbeat_at = now.plus_ms(PORTION_MS);
        }
    }

    fn register(&mut self, now: Moment, sessions: Vec<SessionId>, effects: &mut Vec<RegistrarEffect>) {
        let mut by_owner: BTreeMap<NodeName, Vec<Registration>> = BTreeMap::new();
        let mut ownerless = Vec::new();
        for session in sessions {
            let Some(held) = self.sessions.get_mut(&session) else {
                continue;
            };
            let primary = placement::shard_owners_of(&held.registration.account, &self.view).primary;
            held.at = primary.cloned();
            match primary {
                Some(owner) => by_owner
                    .entry(owner.clone())
                    .or_default()
                    .push(held.registration.clone()),
                None => ownerless.push(session),
            }
        }
        self.retry(now, ownerless);
        for (to, registrations) in by_owner {
            for part in registrations.chunks(self.config.max_batch) {
                self.last_request += 1;
                let sessions = part
                    .iter()
                    .map(|registration| registration.entry.session)
                    .collect();
                let until = now.plus_ms(self.config.answer_timeout_ms);
                self.asked
                    .insert(self.last_request, PendingRegistration { sessions, until });
                effects.push(RegistrarEffect::Register {
                    to: to.clone(),
                    request: self.last_request,
                    registrations: part.to_vec(),
                });
            }
        }
    }

    /// Sends heartbeats to every node of the view. An empty one tells an owner that it lacks none of this
    /// node's sessions.
    fn heartbeat(&mut self, effects: &mut Vec<RegistrarEffect>) {
        let mut by_owner: BTreeMap<&NodeName, Vec<SessionId>> = self
            .view
            .nodes()
            .iter()
            .map(|node| (&node.name, Vec::new()))
            .collect();
        for (session, held) in &self.sessions {
            if let Some(sessions) = held.at.as_ref().and_then(|owner| by_owner.get_mut(owner)) {
                sessions.push(*session);
            }
        }
        let view = self.view.hash();
        for (to, sessions) in by_owner {
            let mut parts = sessions.chunks(self.config.max_batch).peekable();
            let mut rest: Option<&[SessionId]> = Some(parts.next().unwrap_or_default());
            while let Some(part) = rest {
                rest = parts.next();
                self.last_request += 1;
                effects.push(RegistrarEffect::Heartbeat {
                    to: to.clone(),
                    request: self.last_request,
                    view,
                    whole: rest.is_none(),
                    sessions: part.to_vec(),
                });
            }
        }
    }

    /// Returns this node's name.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.name
    }
}
