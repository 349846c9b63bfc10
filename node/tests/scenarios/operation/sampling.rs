//! The measurements that the leader gives the operator for a balanced layout.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::{TestCluster, eventually, operator, sqlite};
use std::time::Duration;
use tim_proto::control::v1::{BalanceReply, BalanceRequest};

async fn await_reply(cluster: &TestCluster, what: &str, is_wanted: fn(&BalanceReply) -> bool) {
    let mut control = operator::connect(cluster, 0).await;
    eventually(what, async || {
        cluster.advance(Duration::from_secs(1)).await;
        let reply = control.balance(BalanceRequest::default()).await.unwrap();
        is_wanted(reply.get_ref())
    })
    .await;
}

#[tim_macros::scenario]
async fn failed_sample_withdraws_the_measurements_until_the_next_one_succeeds() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let file = cluster.directory.path().join("data/d1.db");
    let is_measured = |reply: &BalanceReply| reply.usage.is_some() && reply.cause.is_none();
    await_reply(&cluster, "the first sample", is_measured).await;

    sqlite::query(&file, "ALTER TABLE tim_trimmed RENAME TO renamed");
    let has_failed = |reply: &BalanceReply| reply.usage.is_none() && reply.cause.is_some();
    await_reply(&cluster, "a failed sample", has_failed).await;

    sqlite::query(&file, "ALTER TABLE renamed RENAME TO tim_trimmed");
    await_reply(&cluster, "a further sample", is_measured).await;
}

#[tim_macros::scenario]
async fn new_key_causes_a_sample_before_the_pause_is_over() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let mut control = operator::connect(&cluster, 0).await;
    let mut times = Vec::new();
    for key in ["first", "second"] {
        eventually("a sample with the key", async || {
            let request = BalanceRequest {
                sample_key: key.to_owned(),
                ..BalanceRequest::default()
            };
            let usage = control.balance(request).await.unwrap().into_inner().usage;
            let usage = usage.filter(|usage| usage.sample_key.as_deref() == Some(key));
            times.extend(usage.as_ref().map(|usage| usage.sampled_unix_ms));
            usage.is_some()
        })
        .await;
    }
    assert!((0..10_000).contains(&(times[1] - times[0])), "{times:?}");
}
