//! A node packs old messages. Offline delivery and history continue as before.

use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{self, split_request};
use crate::support::{TestCluster, operator, sqlite};
use serde_json::json;

#[tim_macros::scenario]
async fn device_that_returns_after_months_gets_its_packed_messages() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    cluster.storage = "pack_after_days = 30\n";
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    sender.offline().await;
    let sent = Vec::from_iter((0..20).map(|number| number.to_string()));
    for text in &sent {
        sender.say(&bob, text).await;
        sender.message().await;
    }
    sender.close().await;

    cluster.terminate(0).await;
    // Two notices and the first ten messages become two months old.
    let age = "UPDATE tim_message SET timestamp_ns = timestamp_ns - 60 * 86400000000000 WHERE seq <= 12";
    sqlite::query(&cluster.directory.path().join("data/d0.db"), age);
    cluster.run(0).await;
    let expected = json!({"packed": 12, "unpacked": 10, "afterDays": 30, "obstacle": ""});
    cluster
        .until_status(0, "the end of the scan", |status| {
            status["databases"][0]["history"] == expected
        })
        .await;
    assert!(cluster.metrics(0).await.contains("tim_history_packed"));

    repartition::await_control_group(&cluster).await;
    let mut control = operator::connect(&cluster, 0).await;
    assert_eq!(
        repartition::start(&mut control, split_request("split", 1, 1_000)).await,
        None
    );
    cluster
        .until_status(0, "the counts follow the split", |status| {
            status["databases"][0]["history"]["packed"] == 0 && status["databases"][1]["history"] == expected
        })
        .await;

    let mut late = cluster.login(0, "bob").await;
    assert_eq!(texts(late.offline().await), sent);
    let mut history = texts(late.newest(DIRECT_HISTORY, &alice, 50).await);
    history.reverse();
    assert_eq!(history, sent);
}
