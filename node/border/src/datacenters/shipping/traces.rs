//! Passes the trace contexts of sampled messages to the nodes that will ship them. A context that is late or
//! lost only ends its trace at the border.

use crate::Border;
use bytes::Bytes;
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::NodeName;
use tim_node_runtime::sampled::SampledMessage;
use tim_proto::peer::v1::KeepTraceRequest;
use tokio_stream::wrappers::BroadcastStream;

const MESSAGES_AT_ONCE: usize = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

#[crate::boxed]
pub(super) async fn forward(border: &Border) {
    let messages = BroadcastStream::new(border.runtime.engine.sampled.subscribe());
    let each = |message| async move {
        if let Ok(message) = message {
            let sent = to_gateways(border, message);
            let _ = tokio::time::timeout(CALL_TIMEOUT, sent).await;
        }
    };
    messages.for_each_concurrent(MESSAGES_AT_ONCE, each).await;
}

#[crate::boxed]
async fn to_gateways(border: &Border, (conversation, key, context): SampledMessage) {
    let runtime = &border.runtime;
    let map = runtime.databases.map();
    let view = runtime.view.load_full();
    let database = &map.range_of_id(&conversation.0).database;
    let mut gateways: BTreeSet<NodeName> = BTreeSet::new();
    for peer in border.data_centers.peers() {
        let gateway = Duty::BorderGateway(database, peer.number).owner(&view);
        gateways.extend(gateway.cloned());
    }
    if gateways.remove(&runtime.name) {
        runtime.engine.sampled.insert(key, context);
    }
    for gateway in gateways {
        let request = KeepTraceRequest {
            message_key: Bytes::copy_from_slice(&key.0),
            traceparent: context.traceparent(),
        };
        if let Ok(link) = runtime.peers.links().link(&gateway).await {
            drop(link.delivery().keep_trace(request).await);
        }
    }
}
