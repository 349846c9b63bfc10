//! The trace contexts of sampled messages, kept for the border gateway, which reads messages from the
//! database.

use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use tim_core::id::{ConversationId, MessageKey};
use tim_telemetry::TraceContext;
use tokio::sync::broadcast;

/// Beyond this, the oldest trace ends at the border.
const CONTEXTS_MAX: usize = 4_096;

/// A sampled message that was submitted on this node.
pub type SampledMessage = (ConversationId, MessageKey, TraceContext);

#[derive(Debug)]
pub struct Sampled {
    submitted: broadcast::Sender<SampledMessage>,
    /// The contexts, and their keys from oldest to newest.
    contexts: Mutex<(HashMap<MessageKey, TraceContext>, VecDeque<MessageKey>)>,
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
        // A cluster without other data centres has no subscriber.
        let _ = self.submitted.send(message);
    }

    /// Returns the sampled messages that are submitted on this node from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<SampledMessage> {
        self.submitted.subscribe()
    }

    /// Keeps the context of a message that this node will ship.
    pub fn insert(&self, key: MessageKey, context: TraceContext) {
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

    pub fn get(&self, key: &MessageKey) -> Option<TraceContext> {
        self.contexts.lock().0.get(key).copied()
    }
}
