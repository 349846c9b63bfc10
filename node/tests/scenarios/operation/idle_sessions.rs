//! Connected sessions read only the conversations in which they have missed a push.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::people::OPEN;
use std::time::Duration;
use tim_wire::Command;
use tim_wire::structs::business;

/// Longer than a new session waits for a request of offline messages, and than a repair takes.
const SETTLE: Duration = Duration::from_secs(4);
const SEARCHES: &str = "tim_session_searches_total";
const READS: &str = "tim_read_cause=";
const REPAIRS: &str = "tim_read_cause=\"repair\"";

/// Sums the matching series of the first nodes.
async fn total(cluster: &TestCluster, nodes: usize, series: &str) -> u64 {
    let mut total = 0;
    for node in 0..nodes {
        for line in cluster.metrics(node).await.lines() {
            if line.contains(series) && !line.starts_with('#') {
                total += line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
            }
        }
    }
    total
}

#[tim_macros::scenario]
async fn lost_push_is_repaired_and_a_dead_node_causes_no_search() {
    let mut cluster = TestCluster::start_with(2, &["d0"], "[sessions]\nundelivered_check_seconds = 2").await;
    let mut alice = cluster.person(0, "alice").await;
    let mut bob = cluster.person(1, "bob").await;
    alice.befriend(&mut bob).await;
    let bob_id = bob.id.clone();
    alice.says(&bob_id, "pushed").await;
    bob.skip_to_text("pushed").await;
    cluster.advance(SETTLE).await;
    let searches = [
        total(&cluster, 1, SEARCHES).await,
        total(&cluster, 2, SEARCHES).await,
    ];
    let repairs = total(&cluster, 2, REPAIRS).await;

    cluster.cut(0, 1);
    for node in 0..2 {
        cluster.see_each_other_at(node, 1).await;
    }
    alice.says(&bob_id, "lost").await;
    bob.skip_to_text("lost").await;
    assert_eq!(total(&cluster, 2, REPAIRS).await, repairs + 1);
    assert_eq!(total(&cluster, 2, SEARCHES).await, searches[1]);

    cluster.kill(1);
    cluster.advance(SETTLE).await;
    assert_eq!(total(&cluster, 1, SEARCHES).await, searches[0]);
}

#[tim_macros::scenario]
async fn idle_sessions_stay_registered_without_being_listed_or_read() {
    let config = "[sessions]\nper_account_max = 2\nper_device_class_max = 2";
    let cluster = TestCluster::start_with(2, &["d0"], config).await;
    // One of two sessions of an account is on another node than its primary.
    let _first = cluster.person(0, "alice").await;
    let _second = cluster.login(1, "alice").await;
    cluster.advance(SETTLE).await;
    let counts = async || {
        let mut counts = Vec::new();
        for series in [
            "tim_presence_entry_count",
            "tim_presence_registrations_total",
            "tim_presence_renewals_total",
            SEARCHES,
        ] {
            counts.push(total(&cluster, 2, series).await);
        }
        counts
    };
    let before = counts().await;
    assert!(before[0] == 4 && before[1] > 0, "{before:?}");
    // Longer than an entry lasts without a renewal, and a sweep.
    cluster.advance(Duration::from_secs(21)).await;
    assert_eq!(counts().await, before);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn large_room_reaches_its_members_without_a_read_and_no_removed_one() {
    let cluster = TestCluster::start(2, &["d0"]).await;
    let mut alice = cluster.person(0, "alice").await;
    let mut bob = cluster.person(1, "bob").await;
    let mut carol = cluster.person(1, "carol").await;
    let mut members = vec![bob.id.clone(), carol.id.clone()];
    for number in 0..100 {
        members.push(cluster.register(0, &format!("offline{number}")).await);
    }
    let members: Vec<&str> = members.iter().map(String::as_str).collect();
    let room = alice.new_room(OPEN, &members).await;
    let mut reads = Vec::new();
    for text in ["after the joins", "steady"] {
        alice.says_in(&room, text).await;
        bob.skip_to_text(text).await;
        carol.skip_to_text(text).await;
        cluster.advance(SETTLE).await;
        reads.push(total(&cluster, 2, READS).await);
    }
    assert!(reads[0] > 0 && reads[0] == reads[1], "{reads:?}");

    alice.performs(business::KICK_ROOM, &room, Some(members[1])).await;
    alice.says_in(&room, "without carol").await;
    bob.skip_to_text("without carol").await;
    assert_eq!(carol.message().await.bn_type, Some(business::KICK_ROOM));
    cluster.advance(SETTLE).await;
    carol.has_nothing_of(Command::Message).await;
}
