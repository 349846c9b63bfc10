//! Gauges follow the state that they describe.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;

async fn await_age(cluster: &TestCluster, what: &str, fits: fn(f64) -> bool) {
    let age = |body: &str| {
        let mut values = body
            .lines()
            .filter_map(|line| line.strip_prefix("tim_undelivered_age_seconds "));
        values.next().map(|value| value.parse::<f64>().unwrap())
    };
    cluster
        .until(0, "/metrics", what, |_, body| age(body).is_some_and(fits))
        .await;
}

#[tim_macros::scenario]
async fn undelivered_age_grows_until_the_client_confirms_or_disconnects() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut bob = cluster.login(0, "bob").await;
    bob.offline().await;

    alice.say(&bob_id, "first").await;
    let (_, sync_id) = bob.unconfirmed_message().await;
    await_age(&cluster, "a growing age", |age| age > 0.2).await;
    bob.confirm(sync_id.unwrap()).await;
    await_age(&cluster, "no age after the confirmation", |age| age == 0.0).await;

    alice.say(&bob_id, "second").await;
    await_age(&cluster, "another unconfirmed delivery", |age| age > 0.0).await;
    bob.close().await;
    await_age(&cluster, "no age after the disconnect", |age| age == 0.0).await;
}
