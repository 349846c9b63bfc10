//! A node packs old messages. Offline delivery and history continue as before.

use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::{TestCluster, sqlite};
use serde_json::json;

#[tim_macros::scenario]
async fn device_that_returns_after_months_gets_its_packed_messages() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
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

    let mut late = cluster.login(0, "bob").await;
    assert_eq!(texts(late.offline().await), sent);
    let mut history = texts(late.newest(DIRECT_HISTORY, &alice, 50).await);
    history.reverse();
    assert_eq!(history, sent);
}
