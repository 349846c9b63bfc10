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
    /// Returns the end of the pause.
    pub(super) fn defer(&mut self, now: Moment, conversation: ConversationId, backoff: Backoff) -> Moment {
        let failures = self.0.remove(&conversation).map_or(0, |(_, failures)| failures);
        if self.0.len() >= CONVERSATIONS_MAX {
            self.0.pop_first();
        }
        let until = now.plus_ms(backoff.delay_ms(failures));
        self.0.insert(conversation, (until, failures.saturating_add(1)));
        until
    }

    pub(super) fn waits_until(&self, now: Moment, conversation: &ConversationId) -> Option<Moment> {
        let until = self.0.get(conversation).map(|(until, _)| *until);
        until.filter(|until| *until > now)
    }

    pub(super) fn remove(&mut self, conversation: &ConversationId) {
        self.0.remove(conversation);
    }
}
