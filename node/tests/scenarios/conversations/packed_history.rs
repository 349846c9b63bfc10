//! A node packs old messages. Offline delivery and history continue as before.

use crate::support::administered::Administered;
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{self, split_request};
use crate::support::{TestCluster, operator, sqlite};
use serde_json::{Value, json};
use std::path::Path;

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

/// Starts the node, waits for this status of its history, and stops it.
#[tim_macros::boxed]
async fn expect_history(cluster: &mut TestCluster, after_days: u32, packed: u64) {
    cluster.run(0).await;
    cluster
        .until_status(0, "the effective age", |status| {
            let history = &status["databases"][0]["history"];
            history["afterDays"] == after_days && history["packed"] == packed
        })
        .await;
    cluster.terminate(0).await;
}

#[tim_macros::scenario]
async fn only_a_new_cluster_packs_by_default() {
    const UNSET: &str = "# pack_after_days is unset\n";
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.storage = UNSET;
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    sender.offline().await;
    for number in 0..6 {
        sender.say(&bob, &number.to_string()).await;
        sender.message().await;
    }
    sender.close().await;
    cluster.terminate(0).await;
    expect_history(&mut cluster, 30, 0).await;

    // An upgraded cluster has no founding record.
    let file = cluster.directory.path().join("data/d0.db");
    sqlite::query(&file, "DELETE FROM tim_founding");
    let age = "UPDATE tim_message SET timestamp_ns = timestamp_ns - 60 * 86400000000000 WHERE seq <= 4";
    sqlite::query(&file, age);
    expect_history(&mut cluster, 0, 0).await;
    assert!(sqlite::query(&file, "SELECT 1 FROM tim_message_block").is_empty());

    cluster.storage = "pack_after_days = 45\n";
    expect_history(&mut cluster, 45, 4).await;
}

#[tim_macros::scenario]
async fn deletion_passes_over_a_damaged_message_and_ends_after_its_repair() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let mut it = Administered::start_on(cluster, "[accounts.deletion]\nsettle_seconds = 8\n").await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let mut sender = it.cluster.login(0, "alice").await;
    for text in ["before", "damaged", "after"] {
        sender.send_text(&bob, text).await;
    }
    let file = it.cluster.directory.path().join("data/d0.db");
    sqlite::query(
        &file,
        "UPDATE tim_message SET sealed = substr(sealed, 1, 40) WHERE seq = 4",
    );

    assert_eq!(
        it.api("DELETE", &format!("/accounts/{alice}"), Value::Null)
            .await
            .0,
        202
    );
    it.cluster
        .until_status(0, "the report of the damage", |status| {
            status["jobs"].to_string().contains("TIM-S114")
        })
        .await;
    let intact = "SELECT 1 FROM tim_message WHERE kind = 1 AND seq <> 4";
    assert!(sqlite::query(&file, intact).is_empty());

    it.cluster.terminate(0).await;
    it.cluster.subcommand(&[], Path::new("repair")).unwrap();
    it.cluster.run(0).await;
    it.await_deletions(0).await;
    assert!(sqlite::query(&file, "SELECT 1 FROM tim_message WHERE kind = 1").is_empty());
}
