//! Conversations that wait before they are tried again.

use std::collections::BTreeMap;

use crate::backoff::Backoff;
use crate::id::ConversationId;
use crate::time::Moment;

/// An evicted conversation is only retried sooner.
const CONVERSATIONS_MAX: usize = 4_096;

/// The end of each conversation's pause, and its failures in a row.
#[derive(Debug, Default)]
pub(super) struct Deferred(BTreeMap<ConversationId, (Moment, u32)>);

impl Deferred {
    pub(super) fn defer(&mut self, now: Moment, conversation: ConversationId, backoff: Backoff) {
        let failures = self.0.remove(&conversation).map_or(0, |(_, failures)| failures);
        if self.0.len() >= CONVERSATIONS_MAX {
            self.0.pop_first();
        }
        let until = now.plus_ms(backoff.delay_ms(failures));
        self.0.insert(conversation, (until, failures.saturating_add(1)));
    }

    pub(super) fn is_waiting(&self, now: Moment, conversation: &ConversationId) -> bool {
        self.0.get(conversation).is_some_and(|(until, _)| *until > now)
    }

    pub(super) fn remove(&mut self, conversation: &ConversationId) {
        self.0.remove(conversation);
    }
}
