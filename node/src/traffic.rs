//! Combines the nodes' message rates and latencies of the last hour.

use crate::layers::Layers;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tim_core::id::NodeName;
use tim_node_admin::overview::{Traffic, TrafficPoint};
use tim_node_runtime::clock;
use tim_node_runtime::last_hour::{INTERVAL_SECONDS, window};
use tim_proto::peer::v1::{TrafficInterval, TrafficReply, TrafficRequest};
use tokio::time::timeout;

pub(crate) fn own(node: &Layers) -> TrafficReply {
    let now_ms = clock::wall_ms();
    let uptime_ms = i64::try_from(node.started.elapsed().as_millis()).unwrap_or(now_ms);
    TrafficReply {
        first: window(now_ms - uptime_ms).end,
        intervals: node.metrics.last_hour.lock().intervals(now_ms),
    }
}

#[tim_macros::boxed]
pub(crate) async fn collect(node: &Layers, peer_timeout: Duration) -> Traffic {
    // The second allows for a peer whose clock is behind, and whose last interval is still open.
    let hour = window(clock::wall_ms() - 1_000);
    let members = node.members.borrow().clone();
    let names: BTreeSet<&NodeName> = members.nodes().keys().chain([&node.name]).collect();
    let mut queries = Vec::new();
    for &name in &names {
        queries.push(timeout(peer_timeout, query(node, name)));
    }
    let results = join_all(queries).await;
    let mut replies = Vec::new();
    let mut missing_nodes = Vec::new();
    for (name, result) in names.into_iter().zip(results) {
        match result {
            Ok(Some(reply)) => replies.push(reply),
            _ => missing_nodes.push(name.to_string()),
        }
    }
    Traffic {
        interval_seconds: INTERVAL_SECONDS,
        points: combine(&replies, hour),
        missing_nodes,
    }
}

#[tim_macros::boxed]
async fn query(node: &Layers, name: &NodeName) -> Option<TrafficReply> {
    if *name == node.name {
        return Some(own(node));
    }
    let mut client = node.peers.links().link(name).await.ok()?.overview();
    Some(client.traffic(TrafficRequest {}).await.ok()?.into_inner())
}

fn combine(replies: &[TrafficReply], hour: Range<i64>) -> Vec<TrafficPoint> {
    let first = replies.iter().map(|reply| reply.first).min().unwrap_or(hour.end);
    let millis = |micros: Option<u64>| micros.map(|micros| micros as f64 / 1_000.0);
    let points = (first.max(hour.start)..hour.end).map(|number| {
        let parts = replies.iter().filter_map(|reply| {
            let index = reply
                .intervals
                .binary_search_by_key(&number, |one| one.number)
                .ok()?;
            reply.intervals.get(index).copied()
        });
        let parts: Vec<TrafficInterval> = parts.collect();
        let messages: u64 = parts.iter().map(|part| part.n_messages).sum();
        TrafficPoint {
            unix_seconds: number * INTERVAL_SECONDS,
            messages_per_second: messages as f64 / INTERVAL_SECONDS as f64,
            median_millis: millis(parts.iter().map(|part| part.median_micros).max()),
            p99_millis: millis(parts.iter().map(|part| part.p99_micros).max()),
        }
    });
    points.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_add_up_and_latency_is_that_of_the_slowest_node() {
        let reply = |first, n_messages, p99_micros| TrafficReply {
            first,
            intervals: vec![TrafficInterval {
                number: 8,
                n_messages,
                median_micros: 500,
                p99_micros,
            }],
        };
        let points = combine(&[reply(7, 20, 9_000), reply(8, 5, 2_000)], 0..9);
        let found = points
            .iter()
            .map(|point| (point.unix_seconds, point.messages_per_second, point.p99_millis));
        assert_eq!(Vec::from_iter(found), [(70, 0.0, None), (80, 2.5, Some(9.0))]);
    }
}
