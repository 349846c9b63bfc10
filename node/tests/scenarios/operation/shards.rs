//! A node with several engine shards.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;

#[tim_macros::scenario]
async fn gauges_add_up_over_the_configured_shards() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).sharded();
    cluster.run_all().await;
    let log = std::fs::read_to_string(cluster.nodes[0].directory.join("log")).unwrap();
    assert!(
        log.contains("engine started") && log.contains("shards=2"),
        "{log}"
    );
    for number in 0..8 {
        cluster
            .friends(&format!("alice{number}"), &format!("bob{number}"))
            .await;
    }
    let _online = cluster.login(0, "alice0").await;
    let adds_up = |body: &str| {
        let expected = ["tim_home_count 8", "tim_presence_entry_count 1"];
        expected
            .iter()
            .all(|sample| body.lines().any(|line| line == *sample))
    };
    cluster
        .until(0, "/metrics", "eight homes and one session", |_, body| {
            adds_up(body)
        })
        .await;
}
