//! Echoes: each stored submission of the session is acknowledged by sending its entry back, in order.
//!
//! Usually the echo is delivered like any other entry of its conversation. But the entry may lie before this
//! session's starting position, because the account has already acknowledged it: on an earlier connection of
//! this client that lost the echo, or on another device of its class. It may also have been skipped because
//! it was erased. In these cases the echo is sent separately, and moves no cursor.

use std::sync::Arc;

use crate::conversation::{Entry, EntryKind};
use crate::id::{ConversationId, Seq};
use crate::session::Effect;
use crate::session::machine::Session;
use crate::time::Moment;

impl Session {
    /// Handles a submission of this session that a home has stored or recognised as a duplicate.
    pub(super) fn accepted(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entry: Arc<Entry>,
        cursor: Option<Seq>,
        repeated: bool,
        effects: &mut Vec<Effect>,
    ) {
        let channel = self.channels.get(&conversation);
        let past = channel.is_some_and(|channel| channel.is_past(&entry));
        let next = channel.is_some_and(|channel| channel.is_next(&entry));
        let shown = entry.shown_to(&self.account);
        if !past && !next && !shown {
            // There is nothing to wait for: a room that the account is not in would never deliver it.
        } else if past && self.is_collected(conversation, &entry) {
            // The next offline batch contains it.
        } else if past {
            let handed_on = channel.is_some_and(|channel| channel.has_handed_on(&entry))
                && !self.owed.take_passed_over(conversation, entry.seq);
            if shown && (repeated || !handed_on) {
                effects.push(echo(conversation, entry));
            }
        } else {
            if shown && self.owed.waiting.len() >= self.config.max_owed_echoes {
                // Too many echoes are waiting, so this one goes out of order.
                effects.push(echo(conversation, entry.clone()));
            } else if shown && !self.config.mutations.forget_echoes() {
                self.owed.waiting.push((conversation, entry.clone()));
            }
            self.arrived(now, conversation, vec![entry], cursor, effects);
        }
    }

    /// Sends the waiting echoes that the position has passed without writing them.
    pub(super) fn answer_owed(&mut self, effects: &mut Vec<Effect>) {
        let channels = &self.channels;
        let is_past = |(conversation, entry): &mut (ConversationId, Arc<Entry>)| {
            channels
                .get(conversation)
                .is_some_and(|channel| channel.is_past(entry))
        };
        let past = self.owed.waiting.extract_if(.., is_past);
        effects.extend(past.map(|(conversation, entry)| echo(conversation, entry)));
        self.owed.tidy();
    }
}

/// The maximum number of the account's own skipped entries that are remembered. Only those whose home's
/// response is still in flight matter.
const PASSED_OVER_MAX: usize = 64;

/// The session's stored submissions whose echoes have not been written. Each gets an echo, whatever happens
/// to its entry.
#[derive(Debug, Default)]
pub(super) struct PendingEchoes {
    waiting: Vec<(ConversationId, Arc<Entry>)>,
    /// Own entries that were skipped because they were already erased, possibly before the home's response
    /// arrived.
    passed_over: Vec<(ConversationId, Seq)>,
}

impl PendingEchoes {
    /// Returns whether the client is waiting for an entry's echo.
    pub(super) fn waits_for(&self, conversation: ConversationId, seq: Seq) -> bool {
        let mut waiting = self.waiting.iter();
        waiting.any(|(of, entry)| *of == conversation && entry.seq == seq)
    }

    pub(super) fn bytes(&self) -> usize {
        self.waiting.iter().map(|(_, entry)| entry.body.len()).sum()
    }

    /// Returns the earliest revocation or reaction in a room whose echo the client is waiting for.
    pub(super) fn first_erasure(&self, conversation: ConversationId) -> Option<&Arc<Entry>> {
        self.waiting
            .iter()
            .filter(|(of, entry)| {
                *of == conversation && matches!(entry.kind, EntryKind::RoomRevoke | EntryKind::RoomReaction)
            })
            .map(|(_, entry)| entry)
            .min_by_key(|entry| entry.seq)
    }

    /// Records that an entry was written or added to a batch, which serves as its echo.
    pub(super) fn shown(&mut self, conversation: ConversationId, sent: &Entry) {
        self.waiting
            .retain(|(of, entry)| *of != conversation || entry.seq != sent.seq || sent.is_gap());
        self.tidy();
    }

    /// Records that one of the account's own entries was skipped.
    pub(super) fn passed_over(&mut self, conversation: ConversationId, seq: Seq) {
        if self.passed_over.len() >= PASSED_OVER_MAX {
            self.passed_over.remove(0);
        }
        self.passed_over.push((conversation, seq));
    }

    fn take_passed_over(&mut self, conversation: ConversationId, seq: Seq) -> bool {
        let place = self
            .passed_over
            .iter()
            .position(|passed| *passed == (conversation, seq));
        place.map(|place| self.passed_over.remove(place)).is_some()
    }

    /// Frees the buffer when it is empty, so that an idle session holds none.
    fn tidy(&mut self) {
        if self.waiting.is_empty() {
            self.waiting = Vec::new();
        }
    }
}

/// Returns an echo. It has no sync ID, because it moves no cursor.
fn echo(conversation: ConversationId, entry: Arc<Entry>) -> Effect {
    Effect::SendEntry {
        sync_id: None,
        conversation,
        entry,
    }
}
