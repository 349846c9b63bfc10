//! The trace contexts of sampled messages, kept for the border gateway and the webhooks, which read messages
//! from the database. A context that is late or lost only ends its trace there.

use crate::Runtime;
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;
use tim_core::id::{ConversationId, DatabaseName, MessageKey, NodeName};
use tim_core::view::View;
use tim_proto::peer::v1::KeepTraceRequest;
use tim_telemetry::Trace;
use tokio::sync::broadcast;
use tokio_stream::wrappers::BroadcastStream;

/// Beyond this, the oldest context is evicted.
const CONTEXTS_MAX: usize = 4_096;
const MESSAGES_AT_ONCE: usize = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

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

/// Returns the nodes that will read a traced message from its database.
pub type Readers<'a> = &'a (dyn Fn(&DatabaseName, &View, Trace) -> BTreeSet<NodeName> + Sync);

/// Passes the contexts of the messages that are submitted on this node to their readers. Never returns.
pub async fn forward(runtime: &Runtime, readers: Readers<'_>) {
    let messages = BroadcastStream::new(runtime.engine.sampled.submitted.subscribe());
    let each = |message| async move {
        if let Ok((conversation, key, trace)) = message {
            let nodes = nodes_of(runtime, readers, conversation, trace);
            let _ = tokio::time::timeout(CALL_TIMEOUT, keep_at(runtime, nodes, key, trace)).await;
        }
    };
    messages.for_each_concurrent(MESSAGES_AT_ONCE, each).await;
}

fn nodes_of(
    runtime: &Runtime,
    readers: Readers<'_>,
    conversation: ConversationId,
    trace: Trace,
) -> BTreeSet<NodeName> {
    let map = runtime.databases.map();
    let database = &map.range_of_id(&conversation.0).database;
    readers(database, &runtime.view.load(), trace)
}

#[crate::boxed]
async fn keep_at(runtime: &Runtime, mut nodes: BTreeSet<NodeName>, key: MessageKey, trace: Trace) {
    if nodes.remove(&runtime.name) {
        runtime.engine.sampled.insert(key, trace);
    }
    for node in nodes {
        let request = KeepTraceRequest {
            message_key: Bytes::copy_from_slice(&key.0),
            traceparent: trace.encode(),
        };
        if let Ok(link) = runtime.peers.links().link(&node).await {
            drop(link.delivery().keep_trace(request).await);
        }
    }
}
