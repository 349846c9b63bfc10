//! Delivery in a room while one member does not read.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::people::{OPEN, People};
use std::time::Duration;
use tokio::time::Instant;

on_one_node_and_on_three!(member_that_does_not_confirm_delays_no_other);

async fn member_that_does_not_confirm_delays_no_other(nodes: usize) {
    let cluster = TestCluster::start_with(
        nodes,
        &["d0", "d1"],
        "[sessions]\nconfirm_timeout_millis = 60000\n",
    )
    .await;
    let mut people = People::online_at(cluster, &["a", "b", "c"]).await;
    let room = people.room("a", OPEN).await;
    people.join("b", &room).await;
    people.join("c", &room).await;
    // Member `a`, who sorts first, stops reading and confirming.
    let began = Instant::now();
    for number in 0..20 {
        people.say("b", &room, &number.to_string()).await;
        people.all_hear(&["b", "c"], &number.to_string()).await;
    }
    // Waiting for one confirmation would take 60 seconds.
    assert!(began.elapsed() < Duration::from_secs(50), "{:?}", began.elapsed());
    for number in 0..20 {
        people.all_hear(&["a"], &number.to_string()).await;
    }
}
