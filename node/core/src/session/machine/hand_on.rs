//! Sends entries in order and within the window, backlog before live ones, and fetches missing ones.

use std::sync::Arc;

use smallvec::smallvec;

use crate::conversation::Entry;
use crate::id::{ConversationId, Seq};
use crate::session::conversation::Channel;
use crate::session::machine::Session;
use crate::session::{Effect, Position};
use crate::time::Moment;

impl Session {
    /// Handles entries from a home.
    pub(super) fn arrived(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entries: Vec<Arc<Entry>>,
        cursor: Option<Seq>,
        effects: &mut Vec<Effect>,
    ) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        if entries.iter().any(|entry| entry.kind.may_erase()) {
            self.ahead.remove(conversation);
        }
        let mutations = self.config.mutations;
        let may_begin = self.search.was_answered();
        let channel = self.channels.entry(conversation).or_default();
        channel.wanted = channel.wanted.max(last.seq);
        if mutations.ignore_cursor() {
            channel.begin(Seq(first.seq.0 - 1));
        } else if let Some(cursor) = cursor.filter(|cursor| may_begin && channel.may_begin_at(*cursor)) {
            channel.begin(cursor);
        }
        for entry in entries {
            if mutations.live_before_backlog() && self.waits_behind_backlog(conversation, &entry) {
                self.write(now, conversation, entry, false, effects);
            } else if !self.try_hand_on(now, conversation, &entry, effects) {
                self.hold(conversation, entry);
            }
        }
        self.pump(now, conversation, effects);
    }

    pub(super) fn head(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        seq: Seq,
        effects: &mut Vec<Effect>,
    ) {
        let channel = self.channels.entry(conversation).or_default();
        if seq > channel.wanted {
            // The lost push may have been a revocation.
            self.ahead.remove(conversation);
        }
        channel.announce(seq);
        self.pump(now, conversation, effects);
    }

    /// Applies a conversation's stored state.
    pub(super) fn begin_at(&mut self, position: &Position) {
        let is_new = !self.search.was_answered();
        if let Some(channel) = self.channels.get_mut(&position.conversation) {
            channel.end_fetch();
            channel.take(position, is_new);
        }
    }

    /// Skips the range that a fetch found invisible to this account, and returns the entries to send next.
    ///
    /// A former member's revocation, or removal of its reaction, lies outside its windows, so no fetch
    /// returns it. The skip stops before one whose echo is pending, and that entry replaces the fetched ones,
    /// which are read again.
    pub(super) fn apply_skip(
        &mut self,
        conversation: ConversationId,
        skip: Option<(Seq, Seq)>,
        entries: Vec<Arc<Entry>>,
    ) -> Vec<Arc<Entry>> {
        let (Some((from, to)), Some(channel)) = (skip, self.channels.get_mut(&conversation)) else {
            return entries;
        };
        if let Some(erasure) = self.owed.first_erasure(conversation)
            && from < erasure.seq
            && erasure.seq <= to
        {
            channel.skip(from, Seq(erasure.seq.0 - 1));
            return vec![Arc::clone(erasure)];
        }
        // The range may reach the room's head, and so cover a revocation whose commit result is still in
        // flight.
        let to = if entries.is_empty() {
            to.min(channel.wanted)
        } else {
            to
        };
        channel.skip(from, to);
        entries
    }

    /// Handles the entries of a fetch.
    pub(super) fn fetched(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entries: Vec<Arc<Entry>>,
        effects: &mut Vec<Effect>,
    ) {
        let retry_at = now.plus_ms(self.config.retry_ms);
        // Skipped entries count as acknowledged.
        self.move_cursor(now, conversation, effects);
        let Some(channel) = self.channels.get_mut(&conversation) else {
            return;
        };
        if entries.is_empty() && channel.is_behind() {
            channel.retry_at = Some(retry_at);
            self.schedule(retry_at);
        }
        if self.collects(conversation) {
            self.collect(now, conversation, entries, effects);
            return;
        }
        for entry in entries {
            let past = self
                .channels
                .get(&conversation)
                .is_some_and(|channel| channel.is_past(&entry));
            if !past && !self.try_hand_on(now, conversation, &entry, effects) {
                break;
            }
        }
        self.pump(now, conversation, effects);
    }

    /// Sends the held entries that are next, and fetches missing ones.
    pub(super) fn pump(&mut self, now: Moment, conversation: ConversationId, effects: &mut Vec<Effect>) {
        let first_held = loop {
            let Some(channel) = self.channels.get_mut(&conversation) else {
                return;
            };
            let (first, dropped) = channel.first_held();
            self.held -= dropped;
            match first {
                Some(entry) if self.try_hand_on(now, conversation, &entry, effects) => {}
                other => break other,
            }
        };
        let room = self.room();
        let until = now.plus_ms(self.config.answer_timeout_ms);
        let holds_backlog = self.offline.holds_backlog();
        if self.offline.has_unsent(conversation) {
            return;
        }
        let Some(channel) = self.channels.get_mut(&conversation) else {
            return;
        };
        let in_hand = first_held.is_some_and(|entry| channel.is_next(&entry));
        let waits = channel.fetching_until.is_some() || channel.retry_at.is_some();
        if !channel.is_behind()
            || waits
            || (holds_backlog && channel.has_backlog() && channel.position.is_some())
        {
            return;
        }
        if in_hand || room == 0 {
            self.blocked = true;
            return;
        }
        channel.fetching_until = Some(until);
        let limit = self
            .config
            .fetch_limit
            .min(u32::try_from(room).unwrap_or(u32::MAX));
        effects.push(Effect::FetchEntries {
            conversation,
            after: channel.position,
            limit,
        });
        self.schedule(until);
    }

    /// Runs [`Self::pump`] for every conversation that is behind. Starts no more fetches than the window has
    /// room for, because further entries would be discarded and read again.
    pub(super) fn pump_all(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        self.blocked = false;
        self.has_deferred_fetches = false;
        let is_running = |channel: &Channel| channel.fetching_until.is_some_and(|until| until > now);
        let mut running = self
            .channels
            .values()
            .filter(|channel| is_running(channel))
            .count();
        let behind: Vec<ConversationId> = self
            .channels
            .iter()
            .filter(|(_, channel)| channel.is_behind())
            .map(|(conversation, _)| *conversation)
            .collect();
        for conversation in behind {
            let is_full = running.saturating_mul(self.fetched_bytes) >= self.config.max_unconfirmed_bytes;
            if running > 0 && (running >= self.room() || is_full) {
                self.has_deferred_fetches = true;
                return;
            }
            let before = effects.len();
            self.pump(now, conversation, effects);
            let is_fetch = |effect: &Effect| matches!(effect, Effect::FetchEntries { .. });
            running += usize::from(effects[before..].iter().any(is_fetch));
        }
    }

    /// Continues where [`Self::pump_all`] stopped.
    pub(super) fn fetch_deferred(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if self.has_deferred_fetches {
            self.pump_all(now, effects);
        }
    }

    /// Returns how many more entries may be sent.
    fn room(&self) -> usize {
        let full = self.unconfirmed.bytes() >= self.config.max_unconfirmed_bytes;
        if self.silent || self.stopped || full {
            return 0;
        }
        self.window.saturating_sub(self.unconfirmed.entries())
    }

    /// Returns whether a live entry must wait for the conversation's backlog.
    fn waits_behind_backlog(&self, conversation: ConversationId, entry: &Entry) -> bool {
        self.offline.holds_backlog()
            && self.channels.get(&conversation).is_some_and(|channel| {
                channel.has_backlog()
                    && entry.seq > channel.backlog_until
                    && channel.shows(entry, &self.account, self.login_ns, self.extensions, false)
            })
    }

    /// Returns whether an entry from before the login has arrived ahead of the search that would make it an
    /// offline message. A late push causes that.
    fn overtakes_first_search(&self, entry: &Entry) -> bool {
        self.offline.precedes_batches() && !self.search.was_answered() && entry.timestamp_ns < self.login_ns
    }

    /// Sends or skips an entry if it is next and the window allows it. Returns `true` if it did, or if the
    /// position is already past the entry.
    fn try_hand_on(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entry: &Arc<Entry>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let room = self.room();
        let holds_backlog = self.offline.holds_backlog();
        let unsent = self.offline.has_unsent(conversation);
        let answers = self.answers_client(conversation, entry);
        let is_owed = self.owed.waits_for(conversation, entry.seq);
        let is_offline_message = self.overtakes_first_search(entry) && !is_owed;
        let Some(channel) = self.channels.get_mut(&conversation) else {
            return false;
        };
        if channel.is_past(entry) {
            return true;
        }
        if is_offline_message {
            channel.backlog_until = channel.backlog_until.max(entry.seq);
        }
        let blocked = unsent || (holds_backlog && channel.has_backlog());
        if !channel.is_next(entry) || blocked || self.stopped {
            return false;
        }
        if !channel.shows(entry, &self.account, self.login_ns, self.extensions, is_owed) {
            channel.hand_on(entry, true);
            if entry.sender == self.account {
                self.owed.passed_over(conversation, entry.seq);
            }
            self.move_cursor(now, conversation, effects);
            return true;
        }
        let fits = if answers {
            self.unconfirmed.echoes() < self.config.max_unconfirmed_echoes
        } else {
            room > 0
        };
        if self.silent || !fits {
            self.blocked = true;
            return false;
        }
        channel.hand_on(entry, false);
        self.owed.shown(conversation, entry);
        self.write(now, conversation, entry.clone(), answers, effects);
        true
    }

    fn write(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entry: Arc<Entry>,
        answers: bool,
        effects: &mut Vec<Effect>,
    ) {
        if answers {
            let is_large = self.is_large(&entry);
            self.unconfirmed.add_echo(conversation, entry.seq, is_large);
            effects.push(Effect::SendEntry {
                sync_id: None,
                conversation,
                entry,
            });
            return;
        }
        let due = now.plus_ms(self.config.confirm_timeout_ms);
        let sync_id = self
            .unconfirmed
            .add(smallvec![(conversation, entry.clone())], false, due);
        self.schedule(due);
        effects.push(if self.is_echo(&entry) {
            Effect::SendCopy {
                sync_id,
                conversation,
                entry,
            }
        } else {
            Effect::SendEntry {
                sync_id: Some(sync_id),
                conversation,
                entry,
            }
        });
    }

    /// Returns whether an entry is the echo of this client's own submission. The client's next frame
    /// acknowledges such an echo, because the client resubmits anything that gets none. That does not hold
    /// for the account's other devices, which cannot know that they missed an entry.
    fn answers_client(&self, conversation: ConversationId, entry: &Entry) -> bool {
        let believes = self.config.mutations.believe_any_frame();
        self.is_echo(entry) && (believes || self.owed.waits_for(conversation, entry.seq))
    }

    /// Returns whether an entry is written without a sync ID: the account's own entries, except in rooms.
    fn is_echo(&self, entry: &Entry) -> bool {
        entry.sender == self.account && !entry.kind.is_of_room() && !entry.is_gap()
    }

    /// Keeps an out-of-order entry if it is small and there is room. Otherwise it is fetched later.
    fn hold(&mut self, conversation: ConversationId, entry: Arc<Entry>) {
        let is_small =
            entry.body.len().saturating_mul(self.config.max_held) <= self.config.max_unconfirmed_bytes;
        if is_small
            && self.held < self.config.max_held
            && let Some(channel) = self.channels.get_mut(&conversation)
            && channel.hold(entry)
        {
            self.held += 1;
        }
    }
}
