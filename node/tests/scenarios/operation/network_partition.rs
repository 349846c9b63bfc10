//! Three nodes under load, of which one loses its peers but keeps its clients and the databases.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::load::{Pair, TRICKLE, more_of_each, pace_each};
use crate::support::split_network::SplitNetwork;
use crate::support::talking_room::TalkingRoom;
use serde_json::Value;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(40);

fn pace(pairs: &[Pair], room: &TalkingRoom, pause: Duration) {
    pace_each(pairs, pause);
    room.pace(pause);
}

async fn all_continue(pairs: &[Pair], room: &TalkingRoom) {
    pace(pairs, room, PAUSE);
    tokio::join!(more_of_each(pairs, 20), room.more(20));
}

/// Logs Alice and Bob in on these nodes, and delivers a message.
async fn assert_delivery(cluster: &TestCluster, [from, to]: [usize; 2], bob: &str, text: &str) {
    let mut sender = cluster.login(from, "alice").await;
    let mut receiver = cluster.login(to, "bob").await;
    receiver.offline().await;
    sender.say(bob, text).await;
    // Earlier messages come again if their confirmations were not yet durable.
    receiver.skip_to_text(text).await;
    sender.close().await;
    receiver.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn both_sides_of_a_network_partition_serve_and_lose_nothing() {
    let name = "both_sides_of_a_network_partition_serve_and_lose_nothing";
    let Some(network) = SplitNetwork::enter(module_path!(), name) else {
        return;
    };
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    network.run(&mut cluster).await;
    let has_quorum = |status: &Value| {
        let control = &status["control"];
        control["leader"].is_string() && control["voters"].as_array().map(Vec::len) == Some(3)
    };
    for node in 0..3 {
        cluster
            .until_status(node, "three voters and a leader", has_quorum)
            .await;
    }
    let (_, bob) = cluster.friends("alice", "bob").await;
    // Pairs within each side and across the cut, and a room that gets a home on both sides.
    let mut pairs = Vec::new();
    for (number, nodes) in [[0, 0], [1, 2], [0, 1], [2, 0]].into_iter().enumerate() {
        pairs.push(Pair::bound(&cluster, nodes, number, TRICKLE).await);
    }
    let room = TalkingRoom::begin(&cluster, 0, TRICKLE).await;
    all_continue(&pairs, &room).await;

    network.cut();
    pace(&pairs, &room, TRICKLE);
    for (node, view_size) in [(0, 1), (1, 2), (2, 2)] {
        cluster.see_each_other_at(node, view_size).await;
    }
    cluster
        .until_status(0, "ready without a leader", |status| {
            status["ready"] == true && status["causes"].to_string().contains("TIM-N111")
        })
        .await;
    cluster
        .until_status(1, "a leader in the majority", |status| {
            matches!(status["control"]["leader"].as_str(), Some("chat-1" | "chat-2"))
        })
        .await;
    all_continue(&pairs, &room).await;
    pace(&pairs, &room, TRICKLE);
    assert_delivery(&cluster, [0, 0], &bob, "within the minority").await;
    assert_delivery(&cluster, [1, 2], &bob, "within the majority").await;

    pace(&pairs, &room, PAUSE);
    network.heal();
    cluster.see_each_other(3).await;
    pace(&pairs, &room, TRICKLE);
    for node in 0..3 {
        cluster
            .until_status(node, "healthy", |status| {
                has_quorum(status) && status["causes"] == Value::Array(Vec::new())
            })
            .await;
    }
    all_continue(&pairs, &room).await;
    assert_delivery(&cluster, [0, 2], &bob, "across the healed link").await;
    for pair in pairs {
        pair.check().await;
    }
    room.check().await;
}
