//! Conversations that are waiting to be retried.

use std::collections::BTreeMap;

use crate::backoff::Backoff;
use crate::id::ConversationId;
use crate::time::Moment;

/// The maximum number of tracked conversations. Eviction only causes an earlier retry.
const CONVERSATIONS_MAX: usize = 4_096;

/// Each conversation's retry time and number of consecutive failures.
#[derive(Debug, Default)]
pub(super) struct Deferred(BTreeMap<ConversationId, (Moment, u32)>);

impl Deferred {
    /// Records a failure and returns the retry time.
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
