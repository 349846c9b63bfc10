//! Heartbeats, which renew a node's sessions and find those that an owner lacks.
//!
//! A heartbeat is a digest, followed by a list of the buckets that differ.

use super::queue::Reason;
use super::{Peer, Registrar};
use crate::id::{NodeName, SessionId, ViewHash};
use crate::presence::digest::bucket;
use crate::presence::{Comparison, Config, RegistrarEffect};
use crate::time::Moment;

/// The view of a list that is not the whole one. No owner has it, so the list only renews sessions.
const NO_VIEW: ViewHash = ViewHash(0);

/// The heartbeats to one owner.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// When to send an extra one, so that the owner need not wait for the next to complete its shards.
    extra_at: Option<Moment>,
    /// Extra ones in a row.
    extras: u32,
    has_other_view: bool,
    listed_at: Option<Moment>,
}

impl Heartbeats {
    pub(super) fn view_changed(&mut self, send_at: Moment) {
        self.extra_at = Some(send_at);
        self.extras = 0;
    }

    fn repeat(&mut self, now: Moment, config: &Config) {
        if self.extra_at.is_none() {
            self.extra_at = Some(now.plus_ms(config.backoff().delay_ms(self.extras)));
            self.extras = self.extras.saturating_add(1);
        }
    }
}

impl Peer {
    /// Returns when an extra heartbeat is due. It waits for the repairs, which it would only report as
    /// missing.
    pub(super) fn extra_heartbeat_at(&self) -> Option<Moment> {
        self.heartbeats.extra_at.filter(|_| !self.queue.is_repairing())
    }

    /// Returns the sessions whose primary it is, except for logins. Those need not hold up its shards,
    /// because they search for their messages once they are registered.
    fn listed(&self) -> impl Iterator<Item = SessionId> {
        let sessions = self.primaries.iter().copied();
        sessions.filter(|session| !self.queue.is_login(*session))
    }
}

impl Registrar {
    /// Sends the heartbeats that are due. The periodic ones never wait for repairs, or sessions would expire
    /// during a long one. Every node gets one: an empty one tells it that it lacks no session.
    pub(super) fn send_heartbeats(&mut self, now: Moment, effects: &mut Vec<RegistrarEffect>) {
        let is_periodic = self.heartbeat_at <= now;
        if is_periodic {
            self.heartbeat_at = now.plus_ms(self.config.heartbeat_ms);
        }
        let view = self.view.hash();
        for (to, peer) in &mut self.peers {
            let extra_at = peer.extra_heartbeat_at();
            if !is_periodic && extra_at.is_none_or(|at| at > now) {
                continue;
            }
            if peer.heartbeats.extra_at.is_none() {
                peer.heartbeats.extras = 0;
            } else if extra_at.is_some() {
                peer.heartbeats.extra_at = None;
            }
            let digest = Box::new(peer.digest.clone());
            let to = to.clone();
            effects.push(RegistrarEffect::Compare { to, view, digest });
        }
    }

    /// Lists the sessions that an owner could not renew by the digest.
    pub(super) fn compared(
        &mut self,
        now: Moment,
        from: &NodeName,
        comparison: Comparison,
        effects: &mut Vec<RegistrarEffect>,
    ) {
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        let view = self.view.hash();
        let heartbeats = &mut peer.heartbeats;
        heartbeats.has_other_view = comparison.view != view;
        if heartbeats.has_other_view {
            heartbeats.repeat(now, &self.config);
            // Until the views agree, a list only keeps sessions from expiring.
            let is_recent = |at| now.since_ms(at) < self.config.heartbeat_ms / 2;
            if heartbeats.listed_at.is_some_and(is_recent) {
                return;
            }
        }
        if !comparison.needs_list && comparison.differing.is_empty() {
            return;
        }
        heartbeats.listed_at = Some(now);
        let differs = |session: &SessionId| comparison.differing.contains(bucket(*session));
        let mut differing = Vec::from_iter(peer.replicas.iter().copied().filter(differs));
        if comparison.needs_list {
            let sessions = Vec::from_iter(peer.listed());
            list(
                &self.config,
                &mut self.last_request,
                from,
                view,
                &sessions,
                effects,
            );
        } else {
            differing.extend(peer.listed().filter(differs));
        }
        // Even an empty list shows the owner that the sessions which it has in excess have ended.
        if !differing.is_empty() || !comparison.needs_list {
            list(
                &self.config,
                &mut self.last_request,
                from,
                NO_VIEW,
                &differing,
                effects,
            );
        }
    }

    /// Registers again the sessions that an owner lacks. A follower gets them through their primary.
    pub(super) fn missing(&mut self, now: Moment, from: &NodeName, sessions: Vec<SessionId>) {
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        let repairs_replicas = self.repairs_replicas_from <= now && !peer.heartbeats.has_other_view;
        let mut replicas = Vec::new();
        for session in sessions {
            if peer.primaries.contains(&session) {
                peer.queue.push(session, Reason::Repair);
                peer.heartbeats.repeat(now, &self.config);
            } else if repairs_replicas && peer.replicas.contains(&session) {
                replicas.push(session);
            }
        }
        for session in replicas {
            self.enqueue(session, Reason::Repair);
        }
    }
}

/// Sends a list in parts, or one empty part.
fn list(
    config: &Config,
    last_request: &mut u64,
    to: &NodeName,
    view: ViewHash,
    sessions: &[SessionId],
    effects: &mut Vec<RegistrarEffect>,
) {
    let mut parts = sessions.chunks(config.max_batch);
    let mut next = Some(parts.next().unwrap_or_default());
    while let Some(part) = next {
        next = parts.next();
        *last_request += 1;
        effects.push(RegistrarEffect::Heartbeat {
            to: to.clone(),
            request: *last_request,
            view,
            whole: next.is_none() && view != NO_VIEW,
            sessions: part.to_vec(),
        });
    }
}
