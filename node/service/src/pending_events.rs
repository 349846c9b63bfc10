//! The state behind `read` and `typing` events.

use crate::chat::Chat;
use std::time::Duration;
use tim_core::id::{AccountId, ConversationId, Mid};
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::expiring::ExpiringCache;

/// A node sends at most one `typing` event per account and conversation in this time.
const TYPING_INTERVAL: Duration = Duration::from_secs(2);
const TYPISTS_MAX: u64 = 100_000;

/// The events that this node has yet to send, or has just sent.
#[derive(Debug)]
pub(crate) struct PendingEvents {
    pub(crate) reads: CoalescingQueue<(AccountId, Chat), Mid>,
    pub(crate) typists: ExpiringCache<(AccountId, ConversationId), ()>,
}

impl Default for PendingEvents {
    fn default() -> Self {
        Self {
            reads: CoalescingQueue::default(),
            typists: ExpiringCache::new(TYPISTS_MAX, TYPING_INTERVAL),
        }
    }
}
