//! Idle sessions leave the database alone unless a delivery may have been lost.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use std::time::Duration;

/// Returns the number of searches on node 0 during the next five checks.
async fn searches(cluster: &TestCluster) -> u64 {
    let total = || async {
        let body = cluster
            .until(0, "/metrics", "metrics", |code, _| code == 200)
            .await;
        let mut lines = body.lines();
        let value = lines.find_map(|line| line.strip_prefix("tim_session_searches_total "));
        value.unwrap().parse::<u64>().unwrap()
    };
    let before = total().await;
    cluster.advance(Duration::from_secs(10)).await;
    total().await - before
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn idle_sessions_search_only_while_a_node_is_missing() {
    let mut cluster = TestCluster::start_with(2, &["d0"], "[sessions]\nundelivered_check_seconds = 2").await;
    cluster.friends("alice", "bob").await;
    let mut bob = cluster.login(0, "bob").await;
    bob.offline().await;
    cluster.advance(Duration::from_secs(40)).await;
    assert!(searches(&cluster).await <= 1);

    cluster.kill(1);
    cluster.advance(Duration::from_secs(50)).await;
    assert!(searches(&cluster).await >= 4);
}
