//! The registrations that one owner has not accepted yet.
//!
//! A slow owner must not get more work, so a timeout repeats nothing. It sends a *probe*, which is an empty
//! registration. A batch counts as lost only once the owner has responded to a later request.

use std::collections::{BTreeMap, BTreeSet};

use crate::backoff::Backoff;
use crate::id::SessionId;
use crate::presence::Config;
use crate::time::{Moment, earliest};

/// The most batches of logins in flight. Further logins wait, and share the next batch.
const LOGIN_BATCHES_MAX: usize = 4;
/// The size of a batch of repairs while the owner refuses them, which lasts until the views agree.
const REFUSED_BATCH_MAX: usize = 16;

/// Why a session has to be registered. Logins never wait for repairs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// No owner has accepted it yet.
    Login,
    /// Its primary has changed, or an owner has lost it.
    Repair,
}

#[derive(Debug)]
struct Pending {
    reason: Reason,
    /// The request that carries it, if it is in flight.
    request: Option<u64>,
}

#[derive(Debug)]
struct Batch {
    reason: Reason,
    sessions: Vec<SessionId>,
    /// From then on, a response is late.
    until: Moment,
    has_failed: bool,
    probe_at: Moment,
}

/// One owner's registrations, from their cause to their acceptance.
#[derive(Debug, Default)]
pub(super) struct Queue {
    pending: BTreeMap<SessionId, Pending>,
    /// The pending sessions that can be sent, by [`Reason`].
    ready: [BTreeSet<SessionId>; 2],
    in_flight: BTreeMap<u64, Batch>,
    /// The pending sessions that wait for `retry_at`.
    refused: BTreeSet<SessionId>,
    retry_at: Moment,
    /// Retries after a refusal, since the owner last accepted a whole batch.
    refusals: u32,
    /// Probes since the owner last responded to a batch in time.
    probes: u32,
}

impl Queue {
    /// Adds a session, unless it is pending already.
    pub(super) fn push(&mut self, session: SessionId, reason: Reason) {
        self.pending.entry(session).or_insert_with(|| {
            self.ready[reason as usize].insert(session);
            Pending {
                reason,
                request: None,
            }
        });
    }

    /// Removes a session, and returns why it was pending. A response in flight no longer applies to it.
    pub(super) fn remove(&mut self, session: SessionId) -> Option<Reason> {
        let reason = self.pending.remove(&session)?.reason;
        self.ready[reason as usize].remove(&session);
        self.refused.remove(&session);
        Some(reason)
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn is_login(&self, session: SessionId) -> bool {
        let pending = self.pending.get(&session);
        pending.is_some_and(|pending| pending.reason == Reason::Login)
    }

    /// Whether the owner has yet to accept a repair or a refused login.
    pub(super) fn is_repairing(&self) -> bool {
        !self.ready[Reason::Repair as usize].is_empty()
            || !self.refused.is_empty()
            || self.batches(Reason::Repair).next().is_some()
    }

    /// Whether a batch of repairs is in flight, and its response is not late yet.
    pub(super) fn expects_repair(&self, now: Moment) -> bool {
        self.batches(Reason::Repair).any(|batch| !batch.is_overdue(now))
    }

    fn batches(&self, reason: Reason) -> impl Iterator<Item = &Batch> {
        self.in_flight
            .values()
            .filter(move |batch| batch.reason == reason)
    }

    /// Whether there are sessions to send, and the limits allow another batch.
    pub(super) fn can_send(&self, reason: Reason, config: &Config) -> bool {
        let has_room = || match reason {
            Reason::Login => self.batches(reason).count() < LOGIN_BATCHES_MAX,
            Reason::Repair => self.batches(reason).count() == 0 && self.refused.is_empty(),
        };
        !self.ready[reason as usize].is_empty() && (has_room() || config.mutations.retry_eagerly())
    }

    /// Puts up to `limit` sessions in flight as `request`, and returns them.
    pub(super) fn send(
        &mut self,
        now: Moment,
        config: &Config,
        request: u64,
        reason: Reason,
        mut limit: usize,
    ) -> Vec<SessionId> {
        if reason == Reason::Repair && self.refusals > 0 {
            limit = limit.min(REFUSED_BATCH_MAX);
        }
        let ready = &mut self.ready[reason as usize];
        let sessions = Vec::from_iter(std::iter::from_fn(|| ready.pop_first()).take(limit));
        for session in &sessions {
            let request = Some(request);
            self.pending.insert(*session, Pending { reason, request });
        }
        let batch = Batch {
            reason,
            sessions: sessions.clone(),
            until: now.plus_ms(config.answer_timeout_ms),
            has_failed: false,
            probe_at: now.plus_ms(self.timeout_ms(config)),
        };
        self.in_flight.insert(request, batch);
        sessions
    }

    fn timeout_ms(&self, config: &Config) -> u64 {
        Backoff::from_millis(config.answer_timeout_ms, config.heartbeat_ms).delay_ms(self.probes)
    }

    /// Handles a response, however late, and returns the sessions that are now registered.
    pub(super) fn answered(
        &mut self,
        now: Moment,
        config: &Config,
        request: u64,
        refused: &[SessionId],
    ) -> Vec<SessionId> {
        let lost = self
            .in_flight
            .extract_if(..request, |_, batch| batch.is_overdue(now));
        for (request, batch) in Vec::from_iter(lost) {
            self.requeue(request, &batch);
        }
        let Some(batch) = self.in_flight.remove(&request) else {
            return Vec::new();
        };
        if !batch.is_overdue(now) {
            self.probes = 0;
        }
        if refused.is_empty() {
            self.refusals = 0;
        } else if self.refused.is_empty() {
            self.retry_at = now.plus_ms(config.backoff().delay_ms(self.refusals));
        }
        for session in refused {
            if self.recall(request, *session) {
                self.refused.insert(*session);
            }
        }
        let mut accepted = batch.sessions;
        accepted.retain(|session| self.recall(request, *session) && self.pending.remove(session).is_some());
        accepted
    }

    /// Records that a request has ended. Returns whether it was the one that carried the session.
    fn recall(&mut self, request: u64, session: SessionId) -> bool {
        let pending = self.pending.get_mut(&session);
        pending.is_some_and(|pending| pending.request.take_if(|sent| *sent == request).is_some())
    }

    fn requeue(&mut self, request: u64, batch: &Batch) {
        for session in &batch.sessions {
            if self.recall(request, *session) {
                self.ready[batch.reason as usize].insert(*session);
            }
        }
    }

    /// Handles the failure of a batch or a probe. The owner may still have received it.
    pub(super) fn failed(&mut self, now: Moment, config: &Config, request: u64) {
        if let Some(batch) = self.in_flight.get_mut(&request) {
            batch.has_failed = true;
        }
        let probe_at = now.plus_ms(config.backoff().delay_ms(self.probes));
        for batch in self.in_flight.values_mut().filter(|batch| batch.has_failed) {
            batch.probe_at = batch.probe_at.min(probe_at);
        }
    }

    /// Retries refused sessions at once, because the views may now agree.
    pub(super) fn view_changed(&mut self) {
        self.release_refused();
        self.refusals = 0;
    }

    fn release_refused(&mut self) {
        for session in std::mem::take(&mut self.refused) {
            if let Some(pending) = self.pending.get(&session) {
                self.ready[pending.reason as usize].insert(session);
            }
        }
    }

    /// Ends the waits that are over. Returns whether to send a probe.
    pub(super) fn advance(&mut self, now: Moment, config: &Config) -> bool {
        if !self.refused.is_empty() && self.retry_at <= now {
            self.release_refused();
            self.refusals = self.refusals.saturating_add(1);
        }
        if self.in_flight.values().all(|batch| batch.probe_at > now) {
            return false;
        }
        if config.mutations.retry_eagerly() {
            let late = self.in_flight.extract_if(.., |_, batch| batch.is_overdue(now));
            for (request, batch) in Vec::from_iter(late) {
                self.requeue(request, &batch);
            }
            return false;
        }
        self.probes = self.probes.saturating_add(1);
        let probe_at = now.plus_ms(self.timeout_ms(config));
        for batch in self.in_flight.values_mut().filter(|batch| batch.is_overdue(now)) {
            batch.probe_at = probe_at;
        }
        true
    }

    /// Returns when [`Self::advance`] is due.
    pub(super) fn deadline(&self) -> Option<Moment> {
        let probe_at = self.in_flight.values().map(|batch| batch.probe_at).min();
        earliest(probe_at, (!self.refused.is_empty()).then_some(self.retry_at))
    }
}

impl Batch {
    fn is_overdue(&self, now: Moment) -> bool {
        self.has_failed || self.until <= now
    }
}
