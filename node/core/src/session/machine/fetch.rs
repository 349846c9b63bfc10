//! Reads ahead of the client: enlarges the fetches of a backlog, and serves the following ones from memory.

use std::sync::Arc;

use crate::conversation::Entry;
use crate::id::{ConversationId, Seq};
use crate::session::backlog::Offline;
use crate::session::machine::Session;
use crate::session::read_ahead::{Page, first_run};
use crate::session::{Effect, Position};
use crate::time::{Moment, earliest};

/// The most conversations that are read before a batch needs them.
const CONVERSATIONS_AHEAD_MAX: usize = 64;

impl Session {
    /// Handles [`Event::Fetched`](crate::session::Event::Fetched).
    pub(super) fn page_read(
        &mut self,
        now: Moment,
        position: &Position,
        skip: Option<(Seq, Seq)>,
        entries: Vec<Arc<Entry>>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(first) = entries.first() {
            let after = Seq(first.seq.0.saturating_sub(1));
            self.keep(now, position.conversation, after, first_run(&entries));
        }
        let bytes: usize = entries.iter().map(|entry| entry.body.len()).sum();
        self.fetched_bytes = bytes.max(self.fetched_bytes - self.fetched_bytes / 8);
        self.begin_at(position);
        let entries = self.apply_skip(position.conversation, skip, entries);
        self.fetched(now, position.conversation, entries, effects);
        self.fetch_deferred(now, effects);
    }

    /// Handles [`Event::Abridged`](crate::session::Event::Abridged).
    pub(super) fn abridged(
        &mut self,
        now: Moment,
        position: &Position,
        after: Seq,
        entries: Vec<Arc<Entry>>,
        effects: &mut Vec<Effect>,
    ) {
        self.keep(now, position.conversation, after, entries);
        self.begin_at(position);
        self.pump(now, position.conversation, effects);
        self.offline_step(now, effects);
        self.fetch_deferred(now, effects);
    }

    fn keep(&mut self, now: Moment, conversation: ConversationId, after: Seq, entries: Vec<Arc<Entry>>) {
        self.ahead.insert(Page {
            conversation,
            after,
            gap: entries.iter().find(|entry| entry.is_gap()).map(|entry| entry.seq),
            entries: entries.into(),
            expires: now.plus_ms(self.config.read_ahead_ms),
        });
    }

    /// Serves the fetches among `effects[first..]` from memory, and enlarges those that need the database.
    pub(super) fn read_ahead(&mut self, now: Moment, first: usize, effects: &mut Vec<Effect>) {
        self.drop_outdated(now);
        let mut served = Vec::new();
        let mut index = first;
        while let Some(effect) = effects.get(index) {
            // A fetch that repeats without progress goes to the database, so this loop ends.
            if let Effect::FetchEntries { conversation, .. } = *effect
                && let Some(page) = self.ahead.get(conversation)
                && !served.contains(&(conversation, page.after))
            {
                served.push((conversation, page.after));
                effects.remove(index);
                self.serve(now, conversation, effects);
                self.drop_outdated(now);
            } else {
                index += 1;
            }
        }
        self.ahead
            .truncate(self.config.read_ahead, self.config.read_ahead_bytes);
        self.scan_at = earliest(self.scan_at, self.ahead.deadline());
        if effects[first..]
            .iter()
            .any(|effect| matches!(effect, Effect::FetchEntries { .. }))
        {
            let room = self.enlarge(&mut effects[first..]);
            if let Offline::Sending(sending) = &self.offline {
                let next = self.next_of(sending.queue.iter().copied());
                self.prefetch(now, next, room, effects);
            }
        }
    }

    fn drop_outdated(&mut self, now: Moment) {
        self.ahead.retain(|page| {
            let Some(channel) = self.channels.get(&page.conversation) else {
                return false;
            };
            now < page.expires
                && channel
                    .position
                    .is_some_and(|position| page.advance(position, channel.gap))
        });
    }

    fn serve(&mut self, now: Moment, conversation: ConversationId, effects: &mut Vec<Effect>) {
        let (Some(page), Some(channel)) =
            (self.ahead.get(conversation), self.channels.get_mut(&conversation))
        else {
            return;
        };
        let entries = first_run(&page.entries);
        channel.fetching_until = None;
        if let Some(first) = entries.first() {
            channel.leave_out(Seq(first.seq.0 - 1));
        }
        self.fetched(now, conversation, entries, effects);
        self.fetch_deferred(now, effects);
    }

    /// Returns how many more entries may be read ahead.
    pub(super) fn room_ahead(&self) -> u32 {
        // A client earns the full amount by acknowledging something, and loses all of it by falling silent.
        let count = if self.window < self.config.first_unconfirmed {
            0
        } else if self.confirmed.is_some() {
            self.config.read_ahead
        } else {
            self.config.read_ahead / 4
        };

        u32::try_from(self.ahead.room(count, self.config.read_ahead_bytes)).unwrap_or(u32::MAX)
    }

    /// Raises the limits of fetches to their backlogs. Returns for how many entries there is still room.
    fn enlarge(&self, effects: &mut [Effect]) -> u32 {
        let mut room = self.room_ahead();
        for effect in effects {
            if let Effect::FetchEntries {
                conversation, limit, ..
            } = effect
                && let Some(channel) = self.channels.get(conversation)
            {
                let share = channel.unsent().min(room);
                *limit = share.max(*limit);
                room -= share;
            }
        }
        room
    }

    /// Returns the conversations that may be read at once.
    pub(super) fn next_of(&self, queue: impl Iterator<Item = ConversationId>) -> Vec<ConversationId> {
        queue.take(self.window.min(CONVERSATIONS_AHEAD_MAX)).collect()
    }

    /// Fetches up to `room` entries of conversations that later offline batches need.
    pub(super) fn prefetch(
        &mut self,
        now: Moment,
        conversations: Vec<ConversationId>,
        mut room: u32,
        effects: &mut Vec<Effect>,
    ) {
        let until = now.plus_ms(self.config.answer_timeout_ms);
        for conversation in conversations {
            let Some(channel) = self.channels.get_mut(&conversation) else {
                continue;
            };
            let limit = channel.unsent().min(room);
            let waits = channel.fetching_until.is_some() || channel.retry_at.is_some();
            if limit > 0 && !waits && channel.has_backlog() && self.ahead.get(conversation).is_none() {
                room -= limit;
                channel.fetching_until = Some(until);
                effects.push(Effect::FetchEntries {
                    conversation,
                    after: channel.position,
                    limit,
                });
            }
        }
        self.schedule(until);
    }
}
