//! Retention deletes old messages during a chat. History and offline delivery continue with the remaining
//! ones.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::people::to_room;
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually, sqlite};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::Command;
use tim_wire::structs::{message_kind, operation};

#[tim_macros::scenario]
async fn entries_beyond_the_limit_are_deleted_and_chat_continues() {
    let cluster = TestCluster::start_with(
        3,
        &["d0", "d1"],
        "[storage.retention]\nentries_per_conversation_max = 5\ninterval_seconds = 1\n",
    )
    .await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    sender.offline().await;
    for number in 0..20 {
        sender.say(&bob, &number.to_string()).await;
        sender.message().await;
    }
    eventually("five messages remain", async || {
        texts(sender.newest(DIRECT_HISTORY, &bob, 50).await) == ["19", "18", "17", "16", "15"]
    })
    .await;
    // Bob has received none of them. He gets the remaining ones in order, and the deleted ones block nothing.
    let mut late = cluster.login(1, "bob").await;
    let missed = texts(late.offline().await);
    assert_eq!(missed, ["15", "16", "17", "18", "19"]);
    sender.say(&bob, "now").await;
    assert_eq!(late.text().await, "now");
    late.say(&alice, "thank you").await;
    sender.skip_to_text("thank you").await;
    let all = cluster.metrics(0).await + &cluster.metrics(1).await + &cluster.metrics(2).await;
    assert!(
        all.contains("tim_retention_removed") && all.contains("tim_retention_ended"),
        "{all}"
    );
}

/// The kinds of conversation, each with the key of its retention period.
const KINDS: [(&str, &str); 3] = [
    ("direct", "direct_seconds"),
    ("room", "room_seconds"),
    ("system", "system_seconds"),
];

/// Whether a page of history still has the message.
async fn page(it: &Administered, path: &str) -> bool {
    let (code, page) = it.api("GET", path, Value::Null).await;
    assert_eq!(code, 200, "{page}");
    let messages = page["messages"].as_array().unwrap();
    messages.iter().any(|message| message["text"] == "said")
}

/// Whether the system message is still among Alice's offline messages. Confirms it.
async fn system_message_waits(it: &Administered) -> bool {
    let mut device = Raw::connect(it.cluster.port(0)).await;
    device.login("alice", "secret").await;
    let waited = device.offline().await;
    waited.iter().any(|message| {
        message.ms_type == message_kind::SYSTEM && message.data_string.as_deref() == Some("said")
    })
}

async fn only_one_kind_expires(server: Option<&Server>, kind: &str, key: &str) {
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    if let Some(server) = server {
        cluster.use_server(server);
    }
    let more = format!(
        "[storage.retention]\n{key} = 2\ninterval_seconds = 1\npause_millis = 0\n[sessions]\nper_account_max = 100\n"
    );
    let it = Administered::start_on(cluster, &more).await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let founding = json!({"founder": alice, "topic": "the topic", "private": false});
    let (_, made) = it.call(0, &it.operate, ("POST", "/rooms"), founding).await;
    let room = made["room"].as_str().unwrap().to_owned();
    let mut sender = it.cluster.login(0, "alice").await;
    sender.offline().await;
    sender.say(&bob, "said").await;
    sender.message().await;
    let message = to_room(&room, operation::NORMAL, "said");
    sender.send_struct(Command::Message, &message).await;
    sender.message().await;
    // The system message must stay undelivered.
    sender.close().await;
    let telling = json!({"accounts": [alice], "text": "said"});
    let (code, told) = it
        .call(0, &it.operate, ("POST", "/system-messages"), telling)
        .await;
    assert_eq!(code, 200, "{told}");
    let said = tim_environment::clock::unix_time().as_secs_f64();
    // Waits for a scan that began after the messages expired, and for one more.
    tokio::time::sleep(Duration::from_secs(6)).await;
    eventually(key, async || last_scan_ended(&it).await >= said + 6.0).await;
    let found = [
        page(&it, &format!("/accounts/{alice}/history/{bob}")).await,
        page(&it, &format!("/rooms/{room}/history")).await,
        system_message_waits(&it).await,
    ];
    let left = KINDS.iter().zip(found).filter(|(_, is_left)| *is_left);
    let left: Vec<&str> = left.map(|((kind, _), _)| *kind).collect();
    let others = KINDS.iter().map(|(other, _)| *other);
    let wanted: Vec<&str> = others.filter(|other| *other != kind).collect();
    assert_eq!(left, wanted, "{key}");
}

/// Returns the time by which every database had finished its latest retention scan, in Unix seconds.
async fn last_scan_ended(it: &Administered) -> f64 {
    let metrics = it.cluster.metrics(0).await;
    let ended = metrics
        .lines()
        .filter(|line| line.starts_with("tim_retention_ended"));
    let seconds = ended.filter_map(|line| line.split_whitespace().next_back()?.parse::<f64>().ok());
    let seconds: Vec<f64> = seconds.collect();
    match seconds.len() {
        2 => seconds.into_iter().fold(f64::INFINITY, f64::min),
        _ => 0.0,
    }
}

async fn each_kind_has_its_own_retention(engine: Option<Kind>) {
    let server = engine.map(|kind| Server::start(kind).unwrap());
    let kinds = KINDS.map(|(kind, key)| Box::pin(only_one_kind_expires(server.as_ref(), kind, key)));
    futures::future::join_all(kinds).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn each_kind_has_its_own_retention_on_sqlite() {
    each_kind_has_its_own_retention(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_each_kind_has_its_own_retention_on_postgresql() {
    each_kind_has_its_own_retention(Some(Kind::Postgres)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_each_kind_has_its_own_retention_on_mariadb() {
    each_kind_has_its_own_retention(Some(Kind::MariaDb)).await;
}

#[tim_macros::scenario]
async fn skipped_conversation_shows_in_the_status_and_the_metrics() {
    let retention = "[storage.retention]\nentries_per_conversation_max = 1\ninterval_seconds = 1\n";
    let cluster = TestCluster::start_with(1, &["d0"], retention).await;
    let sql = |text| sqlite::query(&cluster.directory.path().join("data").join("d0.db"), text);
    let (_, bob) = cluster.friends("alice", "bob").await;
    sql("CREATE TRIGGER broken BEFORE DELETE ON tim_message BEGIN SELECT RAISE(ABORT, 'broken'); END");
    cluster.login(0, "alice").await.send_text(&bob, "kept").await;
    cluster.until_text(0, "/status", "skipped a conversation").await;
    let status = cluster.status(0).await;
    assert_eq!(
        (&status["jobs"][0]["name"], &status["causes"]),
        (&json!("retention"), &json!([]))
    );
    cluster
        .until_text(0, "/metrics", "tim_job_skipped{tim_job_name=\"retention\"} 1")
        .await;
}
