//! Passes the [contexts of sampled messages](crate::sampled) to the nodes that will read those messages.

use crate::Runtime;
use bytes::Bytes;
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_core::id::{ConversationId, DatabaseName, MessageKey, NodeName};
use tim_core::view::View;
use tim_proto::peer::v1::KeepTraceRequest;
use tim_telemetry::Trace;
use tokio_stream::wrappers::BroadcastStream;

const MESSAGES_AT_ONCE: usize = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the nodes that will read a traced message from its database.
pub type Readers<'a> = &'a (dyn Fn(&DatabaseName, &View, Trace) -> BTreeSet<NodeName> + Sync);

/// Passes the contexts of the messages that are submitted on this node to their readers. Never returns.
pub async fn forward(runtime: &Runtime, readers: Readers<'_>) {
    let messages = BroadcastStream::new(runtime.engine.sampled.subscribe());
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
            tracestate: trace.context().tracestate(),
        };
        if let Ok(link) = runtime.peers.links().link(&node).await {
            drop(link.delivery().keep_trace(request).await);
        }
    }
}
