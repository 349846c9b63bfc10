//! Passes the trace contexts of sampled messages to the nodes that will ship them.

use crate::Border;
use std::collections::BTreeSet;
use tim_core::duty::Duty;
use tim_core::id::{DatabaseName, NodeName};
use tim_core::view::View;
use tim_node_runtime::trace_forwarding;
use tim_telemetry::Trace;

#[crate::boxed]
pub(super) async fn forward(border: &Border) {
    let gateways = |database: &DatabaseName, view: &View, trace: Trace| {
        let mut gateways: BTreeSet<NodeName> = BTreeSet::new();
        if trace.recorded().is_some() {
            for peer in border.data_centers.peers() {
                gateways.extend(Duty::BorderGateway(database, peer.number).owner(view).cloned());
            }
        }
        gateways
    };
    trace_forwarding::forward(&border.runtime, &gateways).await;
}
