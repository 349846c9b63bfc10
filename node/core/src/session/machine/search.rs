//! Searches for undelivered messages: at registration, on request and daily. Without a journal, also at every
//! check.

use std::sync::Arc;

use crate::backoff::Backoff;
use crate::id::{ConversationId, Seq};
use crate::placement;
use crate::session::backlog::Offline;
use crate::session::machine::Session;
use crate::session::{Config, Effect, Position};
use crate::slots::Slots;
use crate::time::Moment;

/// After this many consecutive incomplete searches, a client that requested offline messages gets the known
/// ones.
const FAILURES_BEFORE_PARTIAL: u32 = 3;

/// The schedule and state of a session's searches.
#[derive(Debug)]
pub(super) struct Search {
    due: Moment,
    /// The next search has a cause, and cannot be skipped like a periodic one.
    is_wanted: bool,
    /// The slots of the wanted search and of the last one. `None` means all.
    next_scope: Option<Arc<Slots>>,
    scope: Option<Arc<Slots>>,
    /// When the last search of all slots began.
    began: Moment,
    /// Whether homes can find the session in the presence registry.
    is_registered: bool,
    running_until: Option<Moment>,
    /// Whether any search has completed.
    answered: bool,
    /// Failures since the last complete search.
    failures: u32,
}

impl Search {
    pub(super) fn new(due: Moment) -> Self {
        Self {
            due,
            is_wanted: true,
            began: due,
            next_scope: None,
            scope: None,
            is_registered: false,
            running_until: None,
            answered: false,
            failures: 0,
        }
    }

    /// Requests a search that begins by `at`. A search that is already running does not count.
    pub(super) fn want(&mut self, at: Moment) {
        self.want_in(at, None);
    }

    fn want_in(&mut self, at: Moment, scope: Option<Arc<Slots>>) {
        self.next_scope = match (self.next_scope.take(), scope) {
            (_, scope) if !self.is_wanted => scope,
            (Some(earlier), Some(scope)) => Some(Arc::new(earlier.union(&scope))),
            _ => None,
        };
        self.due = self.due.min(at);
        self.is_wanted = true;
    }

    /// Like [`Self::want`], for the position of every conversation.
    pub(super) fn start_over(&mut self, at: Moment) {
        self.answered = false;
        self.want(at);
    }

    /// Schedules a retry of a failed or incomplete search, with exponential backoff.
    pub(super) fn failed(&mut self, now: Moment, config: &Config) {
        self.running_until = None;
        let wait = Backoff::from_millis(config.retry_ms, config.search_retry_max_ms).delay_ms(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.want_in(now.plus_ms(wait), self.scope.clone());
    }

    /// Returns whether a waiting client should get a partial result. A database that was only busy would have
    /// responded by then.
    fn has_failed_often(&self) -> bool {
        self.failures >= FAILURES_BEFORE_PARTIAL
    }

    fn completed(&mut self) {
        self.running_until = None;
        self.answered = true;
        self.failures = 0;
    }

    /// Returns whether a search has completed, so that every listed conversation has a position.
    pub(super) fn was_answered(&self) -> bool {
        self.answered
    }

    pub(super) fn is_running(&self) -> bool {
        self.running_until.is_some()
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.running_until.or(Some(self.due))
    }
}

impl Session {
    /// Returns the slots to which the last [`Effect::FetchUndelivered`] is limited, if any.
    #[must_use]
    pub fn search_scope(&self) -> Option<Arc<Slots>> {
        self.search.scope.clone()
    }

    /// Returns whether the client waits for the search, because it has just logged in or requested its
    /// offline messages.
    #[must_use]
    pub fn is_logging_in(&self) -> bool {
        !self.search.answered || self.offline.holds_backlog()
    }

    pub(super) fn registered(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let was_registered = std::mem::replace(&mut self.search.is_registered, true);
        if !was_registered {
            self.search.want(now);
            self.search_if_due(now, effects);
        }
    }

    pub(super) fn search_in(&mut self, now: Moment, slots: Arc<Slots>, effects: &mut Vec<Effect>) {
        // A search that is already scheduled keeps its delay, which is a backoff or staggers the sessions.
        let at = if self.search.is_wanted {
            self.search.due
        } else {
            now
        };
        self.search.want_in(at, Some(slots));
        self.search_if_due(now, effects);
    }

    pub(super) fn search_for(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        seq: Seq,
        effects: &mut Vec<Effect>,
    ) {
        if self
            .channels
            .get(&conversation)
            .is_none_or(|channel| channel.wanted < seq)
        {
            let slots = Slots::from_iter([placement::slot(&conversation.0)]);
            self.search_in(now, Arc::new(slots), effects);
        }
    }

    pub(super) fn search_if_due(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let search = &mut self.search;
        if search.deadline().is_some_and(|deadline| deadline > now) {
            return;
        }
        // After a timeout the first request may still be answered, so its start counts, and a search wanted
        // since then follows.
        if !search.is_running() {
            let needs_all = now.since_ms(search.began) >= self.config.search_ms;
            if !std::mem::take(&mut search.is_wanted) && !needs_all {
                search.due = now.plus_ms(self.config.check_ms);
                self.silent = false;
                self.save_deferred(now, effects);
                return self.pump_all(now, effects);
            }
            search.scope = search.next_scope.take().filter(|_| search.answered && !needs_all);
            if search.scope.is_none() {
                search.began = now;
            }
        }
        if !search.is_wanted {
            search.due = now.plus_ms(self.config.check_ms);
        }
        let until = now.plus_ms(self.config.answer_timeout_ms);
        search.running_until = Some(until);
        self.schedule(until);
        self.save_deferred(now, effects);
        effects.push(Effect::FetchUndelivered {
            all: !self.search.answered,
        });
    }

    pub(super) fn found_early(&mut self, now: Moment, positions: &[Position], effects: &mut Vec<Effect>) {
        self.take_positions(positions, !self.search.answered);
        let behind = positions
            .iter()
            .filter(|position| position.cursor < position.head);
        let next = self.next_of(behind.map(|position| position.conversation));
        self.prefetch(now, next, self.room_ahead(), effects);
    }

    fn take_positions(&mut self, positions: &[Position], first: bool) {
        let before_sending = self.offline.precedes_batches();
        for position in positions {
            let is_empty = position.head <= position.floor.min(position.cursor);
            if !first && is_empty && !self.channels.contains_key(&position.conversation) {
                continue;
            }
            let channel = self.channels.entry(position.conversation).or_default();
            channel.take(position, first);
            if before_sending && channel.is_behind() {
                channel.backlog_until = channel.backlog_until.max(position.head);
            }
        }
    }

    pub(super) fn undelivered(
        &mut self,
        now: Moment,
        positions: &[Position],
        complete: bool,
        effects: &mut Vec<Effect>,
    ) {
        let first = !self.search.answered;
        if complete {
            self.search.completed();
        } else {
            self.search.failed(now, &self.config);
        }
        self.silent = false;
        self.take_positions(positions, first);
        if matches!(self.offline, Offline::Searching(_)) && (complete || self.search.has_failed_often()) {
            self.offline_begin(now, effects);
        }
        self.pump_all(now, effects);
        self.search_if_due(now, effects);
    }
}
