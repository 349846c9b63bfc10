//! The trace contexts of sampled messages, kept for the border gateway and the webhooks, which read messages
//! from the database. A context that is late or lost only ends its trace there.

use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use tim_core::id::{ConversationId, MessageKey};
use tim_telemetry::Trace;
use tokio::sync::broadcast;

/// Beyond this, the oldest context is evicted.
const CONTEXTS_MAX: usize = 4_096;

/// A sampled message that was submitted on this node.
pub(crate) type SampledMessage = (ConversationId, MessageKey, Trace);

#[derive(Debug)]
pub struct Sampled {
    submitted: broadcast::Sender<SampledMessage>,
    /// The contexts, and their keys from oldest to newest.
    contexts: Mutex<(HashMap<MessageKey, Trace>, VecDeque<MessageKey>)>,
}

impl Default for Sampled {
    fn default() -> Self {
        Self {
            submitted: broadcast::channel(256).0,
            contexts: Mutex::default(),
        }
    }
}

impl Sampled {
    pub(crate) fn announce(&self, message: SampledMessage) {
        // A cluster without other data centres and webhooks has no subscriber.
        let _ = self.submitted.send(message);
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<SampledMessage> {
        self.submitted.subscribe()
    }

    /// Keeps the context of a message that this node will ship or post.
    pub fn insert(&self, key: MessageKey, context: Trace) {
        let (contexts, order) = &mut *self.contexts.lock();
        if contexts.insert(key, context).is_none() {
            order.push_back(key);
        }
        if order.len() > CONTEXTS_MAX
            && let Some(oldest) = order.pop_front()
        {
            contexts.remove(&oldest);
        }
    }

    pub fn get(&self, key: &MessageKey) -> Option<Trace> {
        self.contexts.lock().0.get(key).copied()
    }
}
