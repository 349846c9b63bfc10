//! The session's state machine and its event handling.

mod accepted;
mod fetch;
mod hand_on;
mod lost_commits;
mod offline;
mod search;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::conversation::Entry;
use crate::id::{AccountId, ConversationId, Mid, Seq};
use crate::session::backlog::Offline;
use crate::session::conversation::Channel;
use crate::session::machine::accepted::PendingEchoes;
use crate::session::machine::search::Search;
use crate::session::read_ahead::ReadAhead;
use crate::session::unconfirmed::Unconfirmed;
use crate::session::{Config, Effect, Event, offline_frame_bytes};
use crate::time::{Moment, earliest};

/// Delivery to one session.
#[derive(Debug)]
pub struct Session {
    /// Shared, because a node has very many sessions.
    config: Arc<Config>,
    account: AccountId,
    /// The Unix time of the login.
    login_ns: i64,
    /// The client has opted in to edits and reactions.
    extensions: bool,
    /// Boxed, because a tree node allocates room for eleven values and most sessions have one or two.
    channels: BTreeMap<ConversationId, Box<Channel>>,
    unconfirmed: Unconfirmed,
    offline: Offline,
    ahead: ReadAhead,
    search: Search,
    /// The number of out-of-order entries held in all conversations.
    held: usize,
    owed: PendingEchoes,
    /// Whether the client has exhausted a frame's retries without acknowledging any other. Nothing is sent
    /// until a later event clears this.
    silent: bool,
    /// When the client last sent a frame, and when it last sent an acknowledgement.
    heard: Moment,
    confirmed: Option<Moment>,
    /// Whether an entry could not be sent because the window was full.
    blocked: bool,
    /// Whether some conversations' fetches wait for others to complete.
    has_deferred_fetches: bool,
    /// The expected body bytes of a fetch. It rises at once and falls slowly.
    fetched_bytes: usize,
    /// The number of entries that may be unacknowledged. It starts small and grows with each acknowledgement,
    /// so that many clients with large backlogs use memory only as fast as they read. It restarts at 1 after
    /// the client was silent.
    window: usize,
    /// Whether the node is draining.
    stopped: bool,
    scan_at: Option<Moment>,
}

impl Session {
    /// Creates a session of `account` that has just logged in, at the Unix time `login_ns`.
    #[must_use]
    pub fn new(config: impl Into<Arc<Config>>, account: AccountId, now: Moment, login_ns: i64) -> Self {
        let config = config.into();
        let offline_until = now.plus_ms(config.offline_wait_ms);
        let window = config.first_unconfirmed.min(config.max_unconfirmed);
        let search = Search::new(now.plus_ms(config.register_wait_ms));
        let scan_at = earliest(Some(offline_until), search.deadline());
        Self {
            config,
            account,
            login_ns,
            extensions: false,
            channels: BTreeMap::new(),
            unconfirmed: Unconfirmed::default(),
            offline: Offline::Waiting(offline_until),
            ahead: ReadAhead::default(),
            search,
            held: 0,
            owed: PendingEchoes::default(),
            silent: false,
            heard: now,
            confirmed: None,
            blocked: false,
            has_deferred_fetches: false,
            fetched_bytes: 0,
            window,
            stopped: false,
            scan_at,
        }
    }

    /// Sets whether the client receives edits and reactions. Otherwise its cursor skips them, and it gets
    /// only the echoes of its own.
    #[must_use]
    pub fn with_extensions(self, extensions: bool) -> Self {
        Self { extensions, ..self }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        let first = effects.len();
        self.apply(now, event, effects);
        self.read_ahead(now, first, effects);
        self.answer_owed(effects);
        self.scan_at = earliest(self.scan_at, self.search.deadline());
    }

    fn apply(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Registered => self.registered(now, effects),
            Event::Head { conversation, seq } => self.head(now, conversation, seq, effects),
            Event::UncheckedHead { conversation, seq } => self.search_for(now, conversation, seq, effects),
            Event::Pushed {
                conversation,
                entries,
                cursor,
            } => {
                if let Some(first) = entries.first() {
                    self.reset_if_reused(conversation, first, effects);
                    self.recheck_if_unseen(now, conversation, first, effects);
                }
                self.arrived(now, conversation, entries, cursor, effects);
            }
            Event::Accepted {
                conversation,
                entry,
                cursor,
                repeated,
            } => {
                self.reset_if_reused(conversation, &entry, effects);
                self.accepted(now, conversation, Arc::clone(&entry), cursor, repeated, effects);
                if !repeated {
                    self.recheck_if_unseen(now, conversation, &entry, effects);
                }
            }
            Event::Fetched {
                position,
                entries,
                skip,
            } => self.page_read(now, &position, skip, entries, effects),
            Event::Abridged {
                position,
                after,
                entries,
            } => self.abridged(now, &position, after, entries, effects),
            Event::FetchFailed(conversation) => self.fetch_failed(now, conversation, effects),
            Event::Undelivered { positions, complete } => {
                self.undelivered(now, &positions, complete, effects);
            }
            Event::FoundEarly(positions) => self.found_early(now, &positions, effects),
            Event::UndeliveredFailed => self.search.failed(now, &self.config),
            Event::Frame => self.frame(now, false, effects),
            Event::FrameUnderLoad => self.frame(now, !self.stopped, effects),
            Event::Confirmed(sync_id) => self.confirmed(now, sync_id, effects),
            Event::Unwritten(sync_id) => {
                let due = now.plus_ms(self.config.confirm_timeout_ms);
                self.unconfirmed.postpone(sync_id, due);
            }
            Event::InputUnread => self.unconfirmed.postpone_all(now.plus_ms(self.config.retry_ms)),
            Event::Erased { conversation, mid } => self.erased(now, conversation, mid, effects),
            Event::TooLarge => self.pass_over_large(),
            Event::OfflineRequested => self.offline_requested(now, effects),
            Event::Search(slots) => self.search_in(now, slots, effects),
            Event::CursorMoved { conversation, cursor } => {
                self.cursor_moved(now, conversation, cursor, effects);
            }
            Event::CursorFailed(conversation) => self.later(now, conversation, |channel| {
                channel.moving_until = None;
            }),
            Event::CommitsLost(conversation) => self.commits_lost(now, conversation, effects),
            Event::Rewound { check_after_ms } => self.rewound(now.plus_ms(check_after_ms)),
            Event::StopDelivery => self.stop(now, effects),
            Event::ResumeDelivery => self.resume_delivery(now, effects),
            Event::Timer => self.timer(now, effects),
        }
    }

    fn resume_delivery(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        self.stopped = false;
        self.offline_step(now, effects);
        self.pump_all(now, effects);
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        self.scan_at
    }

    /// Returns when the oldest unacknowledged delivery was first sent.
    #[must_use]
    pub fn oldest_unconfirmed(&self) -> Option<Moment> {
        let due = self.unconfirmed.first_due()?;
        Some(Moment(due.0.saturating_sub(self.config.confirm_timeout_ms)))
    }

    /// Returns whether no acknowledgement is outstanding and all received ones are durable.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.unconfirmed.entries() == 0 && self.channels.values().all(|channel| channel.is_durable())
    }

    /// Returns the conversations whose acknowledgements are not durable yet, for a session that is ending.
    /// Each comes with its last known cursor and the `seq` that the client has acknowledged.
    pub fn unsaved(&self) -> impl Iterator<Item = (ConversationId, Seq, Seq)> {
        self.channels
            .iter()
            .filter(|(_, channel)| channel.confirmed > channel.cursor)
            .map(|(conversation, channel)| (*conversation, channel.cursor, channel.confirmed))
    }

    /// Returns the number of unacknowledged, held and prefetched entries, which the configuration bounds.
    /// Waiting echoes have their own limit.
    #[must_use]
    pub fn entries_in_memory(&self) -> usize {
        self.unconfirmed.entries() + self.held + self.ahead.entries()
    }

    /// Returns how many of the entries in memory are prefetched.
    #[must_use]
    pub fn prefetched_entries(&self) -> usize {
        self.ahead.entries()
    }

    /// Returns the body bytes of the unacknowledged and prefetched entries and the waiting echoes. The client
    /// decides how long they are kept.
    #[must_use]
    pub fn retained_bytes(&self) -> usize {
        self.unconfirmed.bytes() + self.owed.bytes() + self.ahead.bytes()
    }

    /// Returns a conversation's position, or `None` if delivery has not started.
    #[must_use]
    pub fn position(&self, conversation: &ConversationId) -> Option<Seq> {
        self.channels
            .get(conversation)
            .and_then(|channel| channel.position)
    }

    /// Returns whether only an [`Event::Head`] makes the session read a conversation.
    #[must_use]
    pub fn is_repairing(&self, conversation: &ConversationId) -> bool {
        self.channels
            .get(conversation)
            .is_some_and(|channel| channel.is_repairing())
    }

    /// Returns the conversations in which the client has acknowledged everything, in order, each with its
    /// last entry. A search need not report one of them unless it has grown.
    pub fn caught_up(&self) -> impl Iterator<Item = (ConversationId, Seq)> {
        let channels = self.channels.iter();
        channels.filter_map(|(conversation, channel)| Some((*conversation, channel.caught_up_at()?)))
    }

    fn fetch_failed(&mut self, now: Moment, conversation: ConversationId, effects: &mut Vec<Effect>) {
        self.later(now, conversation, |channel| channel.fetching_until = None);
        self.offline_without(conversation);
        self.offline_step(now, effects);
        self.fetch_deferred(now, effects);
    }

    fn stop(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        self.stopped = true;
        self.save_deferred(now, effects);
    }

    fn save_deferred(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let channels = self.channels.iter_mut();
        let deferred = channels.filter_map(|(id, channel)| channel.end_deferral().then_some(*id));
        for conversation in deferred.collect::<Vec<_>>() {
            self.move_cursor(now, conversation, effects);
        }
    }

    fn frame(&mut self, now: Moment, defers: bool, effects: &mut Vec<Effect>) {
        let was_away = now.since_ms(self.heard) >= self.patience_ms();
        self.heard = now;
        if self.silent && was_away {
            // A phone that was asleep acknowledges again. A client that keeps sending frames without
            // acknowledging must wait.
            self.silent = false;
            self.pump_all(now, effects);
        }
        let echoes = self.unconfirmed.take_echoes();
        let mut touched: Vec<ConversationId> = Vec::new();
        for echo in echoes {
            if let Some(channel) = self.channels.get_mut(&echo.conversation) {
                if defers {
                    channel.confirm_deferred(echo.seq);
                } else {
                    channel.confirm(echo.seq);
                }
                touched.push(echo.conversation);
            }
        }
        touched.sort_unstable();
        touched.dedup();
        for conversation in touched {
            self.move_cursor(now, conversation, effects);
            if self.blocked {
                self.pump(now, conversation, effects);
            }
        }
    }

    fn confirmed(&mut self, now: Moment, sync_id: u32, effects: &mut Vec<Effect>) {
        let revived = std::mem::take(&mut self.silent);
        if let Some(frame) = self.unconfirmed.confirm(sync_id) {
            self.confirmed = Some(now);
            let grown = self.window.saturating_add(frame.entries.len());
            self.window = grown.min(self.config.max_unconfirmed);
            let mut last = None;
            for (conversation, entry) in &frame.entries {
                if let Some(channel) = self.channels.get_mut(conversation) {
                    channel.confirm(entry.seq);
                }
                last = Some(*conversation);
            }
            for (conversation, _) in frame.entries.iter().filter(|_| frame.offline) {
                self.move_cursor(now, *conversation, effects);
            }
            if frame.offline {
                self.offline_confirmed(now, effects);
            } else if let Some(conversation) = last {
                self.move_cursor(now, conversation, effects);
            }
        }
        if revived || (self.blocked && self.unconfirmed.entries() <= self.window / 2) {
            self.pump_all(now, effects);
        }
    }

    /// Treats an erased entry as acknowledged, whether or not the client has it.
    fn erased(&mut self, now: Moment, conversation: ConversationId, mid: Mid, effects: &mut Vec<Effect>) {
        let Some(seq) = mid
            .as_seq()
            .or_else(|| self.unconfirmed.place_of(&conversation, mid))
        else {
            return;
        };
        // A gap notice only has the erased entry's place.
        if self
            .channels
            .get(&conversation)
            .is_some_and(|channel| channel.gap == Some(seq))
        {
            return;
        }
        let was_waiting = self.unconfirmed.forget(&conversation, seq);
        if let Some(channel) = self.channels.get_mut(&conversation) {
            channel.confirm(seq);
        }
        self.move_cursor(now, conversation, effects);
        if was_waiting && self.blocked {
            self.pump_all(now, effects);
        }
    }

    /// Returns whether an entry's frame exceeds the size limit of some clients.
    fn is_large(&self, entry: &Entry) -> bool {
        offline_frame_bytes([entry]) > self.config.offline_batch_bytes
    }

    /// Skips the first large unacknowledged entry. Otherwise it would end every connection, and no later
    /// entry would arrive.
    fn pass_over_large(&mut self) {
        let large = self.unconfirmed.first_large(|entry| self.is_large(entry));
        for (conversation, seq) in large {
            if let Some(channel) = self.channels.get_mut(&conversation) {
                channel.confirm(seq);
            }
        }
    }

    /// Moves the durable cursor to the acknowledged position, with one update in flight at a time.
    fn move_cursor(&mut self, now: Moment, conversation: ConversationId, effects: &mut Vec<Effect>) {
        let until = now.plus_ms(self.config.answer_timeout_ms);
        let Some(channel) = self.channels.get_mut(&conversation) else {
            return;
        };
        if channel.moving_until.is_none() && channel.retry_at.is_none() && channel.has_unsaved() {
            channel.moving_until = Some(until);
            effects.push(Effect::MoveCursor {
                conversation,
                from: channel.cursor,
                to: channel.confirmed,
            });
            self.schedule(until);
        }
    }

    /// Records the durable cursor, and moves it again if more has been acknowledged since.
    fn cursor_moved(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        cursor: Seq,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(channel) = self.channels.get_mut(&conversation) {
            channel.moving_until = None;
            channel.cursor = channel.cursor.max(cursor);
        }
        self.move_cursor(now, conversation, effects);
    }

    /// Schedules a retry after a conversation's request has failed.
    fn later(&mut self, now: Moment, conversation: ConversationId, change: impl FnOnce(&mut Channel)) {
        let retry_at = now.plus_ms(self.config.retry_ms);
        if let Some(channel) = self.channels.get_mut(&conversation) {
            change(channel);
            channel.retry_at = Some(retry_at);
            self.schedule(retry_at);
        }
    }

    fn timer(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if self.scan_at.is_none_or(|at| at > now) {
            return;
        }
        self.scan_at = None;
        self.search_if_due(now, effects);
        self.offline_wait_over(now, effects);
        self.send_again(now, effects);
        // Before overdue fetches are repeated, so that a database that hangs does not hold up the others.
        self.fetch_deferred(now, effects);
        let overdue = |moment: Option<Moment>| moment.is_some_and(|moment| moment <= now);
        let mut unread = Vec::new();
        let due: Vec<ConversationId> = self
            .channels
            .iter_mut()
            .filter(|(_, channel)| {
                overdue(channel.fetching_until) || overdue(channel.moving_until) || overdue(channel.retry_at)
            })
            .map(|(conversation, channel)| {
                if overdue(channel.fetching_until) {
                    unread.push(*conversation);
                }
                channel.retry_at = None;
                channel.fetching_until = channel.fetching_until.filter(|until| *until > now);
                channel.moving_until = channel.moving_until.filter(|until| *until > now);
                *conversation
            })
            .collect();
        unread
            .into_iter()
            .for_each(|conversation| self.offline_without(conversation));
        for conversation in due {
            self.move_cursor(now, conversation, effects);
            self.pump(now, conversation, effects);
        }
        self.offline_step(now, effects);
        let channels = self.channels.values();
        let waits = channels.filter_map(|channel| {
            earliest(
                earliest(channel.fetching_until, channel.moving_until),
                channel.retry_at,
            )
        });
        let waits = earliest(waits.min(), self.unconfirmed.due());
        self.scan_at = earliest(self.scan_at, earliest(waits, self.offline.deadline()));
    }

    /// Returns the total time for which a frame is retried.
    fn patience_ms(&self) -> u64 {
        self.config.confirm_timeout_ms * u64::from(self.config.max_sends)
    }

    /// Resends the frames whose acknowledgement is overdue. A frame that has exhausted its retries is
    /// abandoned until the next login if the client acknowledges others. If it acknowledges none, the session
    /// becomes silent.
    fn send_again(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let patience_ms = self.patience_ms();
        let confirms_others = self
            .confirmed
            .is_some_and(|last| now.since_ms(last) < patience_ms);
        // With a window of 1, an unacknowledged entry would block all others, so it is abandoned too.
        if confirms_others || self.window == 1 {
            let given_up = self.unconfirmed.give_up(now, self.config.max_sends);
            for (conversation, seq) in &given_up {
                if let Some(channel) = self.channels.get_mut(conversation) {
                    channel.give_up(*seq);
                }
            }
            if !given_up.is_empty() && self.blocked {
                self.pump_all(now, effects);
            }
        }
        if self.unconfirmed.is_hopeless(now, self.config.max_sends) {
            self.unconfirmed.clear();
            self.silent = true;
            self.window = 1;
            for channel in self.channels.values_mut() {
                channel.roll_back();
                self.held -= channel.drop_held();
            }
            self.offline_failed(effects);
            return;
        }
        let next_due = now.plus_ms(self.config.confirm_timeout_ms);
        self.unconfirmed.send_again(now, next_due, |sync_id, frame| {
            effects.push(if frame.offline {
                Effect::SendOffline {
                    sync_id,
                    entries: frame.entries.to_vec(),
                }
            } else if let Some((conversation, entry)) = frame.entries.first() {
                Effect::SendEntry {
                    sync_id: Some(sync_id),
                    conversation: *conversation,
                    entry: entry.clone(),
                }
            } else {
                return;
            });
        });
    }

    fn schedule(&mut self, at: Moment) {
        self.scan_at = earliest(self.scan_at, Some(at));
    }
}
