//! What idle databases cost a node.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use std::time::Duration;

/// Longer than a journal takes to count as quiet.
const QUIET: Duration = Duration::from_secs(15);

/// Sums the first node's series whose name begins with `metric`.
async fn total(cluster: &TestCluster, metric: &str) -> u64 {
    let metrics = cluster.metrics(0).await;
    let series = metrics.lines().filter(|line| line.starts_with(metric));
    series
        .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
        .sum()
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn idle_databases_share_their_polls_and_still_repair_a_lost_push() {
    Box::pin(check(24)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_sixty_four_idle_databases_share_their_polls() {
    Box::pin(check(64)).await;
}

/// Without sharing, each of the `databases` would be polled at least once a second.
async fn check(databases: u64) {
    const SECONDS: u64 = 20;
    let names: Vec<String> = (0..databases).map(|number| format!("d{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let cluster = TestCluster::start(2, &names).await;
    let mut alice = cluster.person(0, "alice").await;
    let mut bob = cluster.person(1, "bob").await;
    alice.befriend(&mut bob).await;
    cluster.advance(QUIET).await;

    let counts = async || {
        [
            total(&cluster, "tim_journal_reads_total").await,
            total(&cluster, "tim_database_wait_duration_seconds_count").await,
        ]
    };
    let before = counts().await;
    cluster.advance(Duration::from_secs(SECONDS)).await;
    let after = counts().await;
    let [polls, leases] = [0, 1].map(|index| after[index] - before[index]);
    assert!((1..=16 * SECONDS + databases).contains(&polls), "{polls} polls");
    assert!(
        (polls..=16 * SECONDS + databases * SECONDS * 5 / 4).contains(&leases),
        "{leases} leases"
    );

    cluster.cut(0, 1);
    for node in 0..2 {
        cluster.see_each_other_at(node, 1).await;
    }
    let bob_id = bob.id.clone();
    alice.says(&bob_id, "lost").await;
    bob.skip_to_text("lost").await;
}
