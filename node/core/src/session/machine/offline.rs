//! Offline messages on request: each batch follows the acknowledgement of the previous one, and an end marker
//! follows the last.

use std::sync::Arc;

use crate::conversation::Entry;
use crate::id::{ConversationId, Seq};
use crate::session::Effect;
use crate::session::backlog::{Offline, Sending};
use crate::session::machine::Session;
use crate::time::Moment;

impl Session {
    pub(super) fn offline_requested(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if matches!(self.offline, Offline::Waiting(_) | Offline::Idle) {
            let until = now.plus_ms(self.config.offline_search_ms);
            self.offline = Offline::Searching(until);
            self.schedule(until);
            self.silent = false;
            for channel in self.channels.values_mut() {
                channel.retry_abandoned();
            }
            if !self.search.is_running() {
                self.search.want(now);
                self.search_if_due(now, effects);
            }
        }
    }

    /// Handles the timeouts. If the client sent no request, its backlog is pushed. If the search is
    /// incomplete, the known entries are sent.
    pub(super) fn offline_wait_over(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        match self.offline {
            Offline::Waiting(until) if until <= now => {}
            Offline::Searching(until) if until <= now => return self.offline_begin(now, effects),
            _ => return,
        }
        self.offline = Offline::Idle;
        self.pump_all(now, effects);
    }

    /// Removes an unreadable conversation from the queue, so that it delays no other. Its entries are pushed
    /// after the end marker.
    pub(super) fn offline_without(&mut self, conversation: ConversationId) {
        if let Offline::Sending(sending) = &mut self.offline {
            sending.queue.retain(|other| *other != conversation);
        }
    }

    /// Starts collecting the first batch after the search.
    pub(super) fn offline_begin(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let behind = self.channels.iter().filter(|(_, channel)| channel.has_backlog());
        let queue = behind.map(|(conversation, _)| *conversation).collect();
        self.offline = Offline::Sending(Box::new(Sending {
            queue,
            ..Sending::default()
        }));
        self.offline_step(now, effects);
    }

    /// Fetches entries for the batch, sends it when it is full or nothing is left, and finally sends the end
    /// marker.
    pub(super) fn offline_step(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let until = now.plus_ms(self.config.answer_timeout_ms);
        let Offline::Sending(sending) = &mut self.offline else {
            return;
        };
        if sending.awaiting || self.stopped {
            return;
        }
        let has_backlog = |id: &ConversationId| self.channels.get(id).is_some_and(|one| one.has_backlog());
        while sending.queue.front().is_some_and(|front| !has_backlog(front)) {
            sending.queue.pop_front();
        }
        let mut room = self.config.offline_batch.saturating_sub(sending.batch.len()) as u64;
        if !sending.is_full && room > 0 && !sending.queue.is_empty() {
            // All conversations that the batch has room for are fetched together, so that one statement can
            // read them.
            let mut expected_bytes = 0;
            for &conversation in &sending.queue {
                let channel = self.channels.get_mut(&conversation);
                let Some(channel) = channel.filter(|channel| channel.has_backlog()) else {
                    continue;
                };
                if channel.fetching_until.is_none() && channel.retry_at.is_none() {
                    channel.fetching_until = Some(until);
                    effects.push(Effect::FetchEntries {
                        conversation,
                        after: channel.position,
                        limit: u32::try_from(room).unwrap_or(u32::MAX),
                    });
                }
                let backlog = |position: Seq| channel.backlog_until.0 - position.0;
                room = room.saturating_sub(channel.position.map_or(room, backlog));
                expected_bytes += self.fetched_bytes;
                if room == 0 || expected_bytes >= self.config.max_unconfirmed_bytes {
                    break;
                }
            }
            return self.schedule(until);
        }
        if sending.batch.is_empty() {
            self.offline = Offline::Idle;
            effects.push(Effect::SendOfflineEnd);
            self.pump_all(now, effects);
            return;
        }
        sending.awaiting = true;
        sending.is_full = false;
        let mut entries = std::mem::take(&mut sending.batch);
        // The sort is stable and timestamps never decrease within a conversation, so each keeps its order.
        entries.sort_by_key(|(_, entry)| entry.timestamp_ns);
        let due = now.plus_ms(self.config.confirm_timeout_ms);
        let sync_id = self.unconfirmed.add(entries.clone(), true, due);
        effects.push(Effect::SendOffline {
            sync_id,
            entries: entries.into_vec(),
        });
        self.schedule(due);
        // Live entries that waited for the batch may follow it.
        self.pump_all(now, effects);
    }

    /// Whether a conversation's fetched entries belong to the batch being collected.
    pub(super) fn collects(&self, conversation: ConversationId) -> bool {
        matches!(&self.offline, Offline::Sending(sending)
            if !sending.awaiting && sending.queue.contains(&conversation))
    }

    /// Returns whether an entry counts as sent only because it is in the batch being collected.
    pub(super) fn is_collected(&self, conversation: ConversationId, entry: &Entry) -> bool {
        matches!(&self.offline, Offline::Sending(sending)
            if sending.batch.iter().any(|(of, other)| *of == conversation && other.seq == entry.seq && !other.is_gap()))
    }

    /// Adds fetched entries to the batch.
    pub(super) fn collect(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entries: Vec<Arc<Entry>>,
        effects: &mut Vec<Effect>,
    ) {
        let limit = self.config.offline_batch;
        let max_bytes = self.config.offline_batch_bytes;
        let (Offline::Sending(sending), Some(channel)) =
            (&mut self.offline, self.channels.get_mut(&conversation))
        else {
            return;
        };
        let mut passed_over = false;
        for entry in entries {
            let fits = sending.batch.len() < limit && entry.seq <= channel.backlog_until;
            if !channel.is_next(&entry) || !fits {
                break;
            }
            let is_owed = self.owed.waits_for(conversation, entry.seq);
            let shown = channel.shows(&entry, &self.account, self.login_ns, self.extensions, is_owed);
            if shown && !sending.has_room_for(&entry, max_bytes) {
                sending.is_full = true;
                break;
            }
            passed_over |= !shown;
            channel.hand_on(&entry, !shown);
            if shown {
                self.owed.shown(conversation, &entry);
                // Reading the next entry only to find that it does not fit would double the cost of large
                // ones.
                sending.is_full |= entry.body.len() >= self.config.max_unconfirmed_bytes;
                sending.batch.push((conversation, entry));
            } else if entry.sender == self.account {
                self.owed.passed_over(conversation, entry.seq);
            }
        }
        if passed_over {
            self.move_cursor(now, conversation, effects);
        }
        self.offline_step(now, effects);
    }

    pub(super) fn offline_confirmed(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if let Offline::Sending(sending) = &mut self.offline {
            sending.awaiting = false;
            self.offline_step(now, effects);
        }
    }

    /// Ends offline delivery for a client that does not acknowledge. Its entries stay undelivered.
    pub(super) fn offline_failed(&mut self, effects: &mut Vec<Effect>) {
        if matches!(self.offline, Offline::Sending(_) | Offline::Searching(_)) {
            self.offline = Offline::Idle;
            effects.push(Effect::SendOfflineEnd);
        }
    }
}
