//! A database loses everything, and the admin API refills it.

#![allow(clippy::unwrap_used, reason = "tests")]

use super::wrong_databases::{ALL_IN_D0, file, send, split_reversibly};
use crate::support::administered::Administered;
use crate::support::authority::base64_key;
use crate::support::load::Pair;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::rewind::{accept_incomplete_log, acknowledge, await_scanned};
use crate::support::{TestCluster, Wait, operator, replace_file, sqlite, virtual_time};
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::placement::{self, SLOT_COUNT};
use tim_proto::control::v1::{Backup, BackupPhase, BackupRequest, RepartitionPhase};
use tokio::time::{sleep, timeout};

const PATH: &str = "/cluster/refill";
/// The first slot that moves to d1.
const SPLIT: u32 = SLOT_COUNT / 4 * 3;
const PAUSE: Duration = Duration::from_millis(250);

async fn site(mut cluster: TestCluster) -> Administered {
    let backups = cluster.directory.path().join("backups");
    std::fs::create_dir(&backups).unwrap();
    cluster.storage = "pack_after_days = 30\n";
    Administered::start_on(cluster, &format!("{ALL_IN_D0}[backup]\ndirectory = {backups:?}")).await
}

pub(super) async fn back_up(cluster: &TestCluster, name: &str) -> Backup {
    let mut control = Box::pin(operator::connect(cluster, 0)).await;
    let request = BackupRequest {
        name: name.to_owned(),
        ..BackupRequest::default()
    };
    let mut reply = control.start_backup(request.clone()).await.unwrap().into_inner();
    while reply.backup.as_ref().unwrap().phase() == BackupPhase::Running {
        sleep(Duration::from_millis(20)).await;
        reply = control.backup_status(request.clone()).await.unwrap().into_inner();
    }
    let backup = reply.backup.unwrap();
    assert_eq!(backup.phase(), BackupPhase::Complete, "{backup:?}");
    backup
}

/// Empties a database under the running nodes, and waits until all of them report that.
pub(super) async fn lose(cluster: &TestCluster, index: usize) {
    let file = file(cluster, &format!("d{index}"));
    virtual_time::settle();
    let tables = sqlite::query(
        &file,
        "SELECT name FROM sqlite_master WHERE type = 'table' AND name LIKE 'tim%'",
    );
    let drops = Vec::from_iter(tables.iter().map(|row| format!("DROP TABLE {};", row[0].text())));
    sqlite::query(&file, &format!("BEGIN IMMEDIATE; {} COMMIT", drops.concat()));
    until_lost(cluster, index).await;
}

async fn until_lost(cluster: &TestCluster, index: usize) {
    for node in 0..cluster.nodes.len() {
        let is_lost = |status: &Value| {
            let database = &status["databases"][index];
            database["lost"] == true && database["cause"]["code"] == "TIM-S173"
        };
        cluster.until_status(node, "the loss", is_lost).await;
    }
}

/// Returns the refill's last state.
pub(super) async fn refill(site: &Administered, request: Value) -> Value {
    let (code, mut progress) = site.api("POST", PATH, request).await;
    assert_eq!(code, 200, "{progress}");
    let mut wait = Wait::start();
    while progress["state"] == "running" {
        assert!(wait.continues(), "{progress}");
        sleep(Duration::from_millis(200)).await;
        progress = site.get(0, PATH).await.1;
    }
    assert!(progress["failure"].is_null(), "{progress}");
    progress
}

/// Returns whether each of two accounts, and their conversation, is in d1 after the split.
fn in_d1((one, other): &(String, String)) -> [bool; 3] {
    let [one, other] = [one, other].map(|id| AccountId::new(id).unwrap());
    let conversation = placement::direct_conversation(&one, &other);
    [one.as_bytes(), other.as_bytes(), &conversation.0[..]].map(|id| placement::slot(id).0 >= SPLIT)
}

async fn pair_in_d0(cluster: &TestCluster) -> (usize, Pair) {
    for number in 0..100 {
        let pair = Box::pin(Pair::begin(cluster, number, PAUSE)).await;
        if in_d1(&pair.accounts) == [false; 3] {
            return (number, pair);
        }
        pair.check().await;
    }
    unreachable!("two in five pairs fit");
}

/// Returns a friend of alice whose conversation with her is in d1.
async fn friend_with_chat_in_d1(cluster: &TestCluster) -> String {
    let mut alice = Box::pin(cluster.person(0, "alice")).await;
    for name in (0..100).map(|number| format!("bob{number}")) {
        let id = cluster.register(0, &name).await;
        if in_d1(&(alice.id.clone(), id.clone()))[2] {
            let mut bob = Box::pin(cluster.person_with_id(0, &name, &id)).await;
            alice.befriend(&mut bob).await;
            alice.close().await;
            bob.close().await;
            return id;
        }
    }
    unreachable!("a quarter of all names fit");
}

/// Fails if the pair's messages stop for a second.
async fn without_pause<T>(pair: &Pair, work: impl Future<Output = T>) -> T {
    let watch = async {
        while timeout(PAUSE + Duration::from_secs(1), pair.more(1))
            .await
            .is_ok()
        {}
    };
    tokio::select! {
        result = Box::pin(work) => result,
        () = watch => unreachable!("chat has paused in the intact database"),
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn lost_database_is_refilled_after_a_split_and_a_rotation_while_the_other_serves() {
    let site = Box::pin(site(TestCluster::prepare(2, &["d0", "d1"]))).await;
    let cluster = &site.cluster;
    let bob = Box::pin(friend_with_chat_in_d1(cluster)).await;
    send(cluster, 0, &bob, "kept").await;
    Box::pin(await_control_group(cluster)).await;
    let (number, pair) = Box::pin(pair_in_d0(cluster)).await;
    let whole = back_up(cluster, "whole").await;
    let mut control = Box::pin(operator::connect(cluster, 0)).await;
    assert_eq!(
        start(&mut control, split_request("split", SPLIT, 2_000)).await,
        None
    );
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    replace_file(
        &cluster.directory.path().join("storage.key"),
        &[7, 8].map(base64_key).join("\n"),
    );
    let is_rotated = |status: &Value| status["storageKey"]["completed"] == 2;
    cluster.until_status(0, "the rotation", is_rotated).await;
    send(cluster, 0, &bob, "lost").await;

    without_pause(&pair, lose(cluster, 1)).await;
    let partial = without_pause(&pair, back_up(cluster, "partial")).await;
    assert_eq!(partial.loss.unwrap().n_lost_slots, u64::from(SLOT_COUNT - SPLIT));
    let (code, refusal) = site
        .api("POST", PATH, json!({"database": "d1", "from": "partial"}))
        .await;
    assert_eq!((code, &refusal["code"]), (409, &json!("TIM-S229")), "{refusal}");
    let intact = refill(&site, json!({"database": "d0", "acceptLoss": true})).await;
    assert_eq!(intact["state"], "notLost");
    let done = without_pause(&pair, refill(&site, json!({"database": "d1"}))).await;
    assert_eq!(
        (&done["state"], &done["backup"]),
        (&json!("done"), &json!(whole.place))
    );
    let epoch = without_pause(&pair, await_scanned(cluster, 0)).await;
    let status = cluster.status(1).await;
    assert_eq!(status["rewind"]["state"], "unconfirmed", "{status}");
    assert_eq!(send(cluster, 1, &bob, "new").await, ["new", "kept"]);
    assert_eq!(refill(&site, json!({"database": "d1"})).await["state"], "notLost");
    cluster
        .until_status(0, "the rotation of the old rows", is_rotated)
        .await;
    acknowledge(cluster, epoch).await;
    assert_eq!(back_up(cluster, "again").await.loss.unwrap().n_lost_slots, 0);

    without_pause(&pair, lose(cluster, 1)).await;
    let done = without_pause(
        &pair,
        refill(&site, json!({"database": "d1", "acceptLoss": true})),
    )
    .await;
    assert_eq!((&done["state"], &done["rows"]), (&json!("done"), &json!(0)));
    cluster.until_text(0, "/status", "TIM-S221").await;
    Box::pin(accept_incomplete_log(cluster, 0)).await;
    await_scanned(cluster, epoch).await;
    assert!(sqlite::query(&file(cluster, "d1"), "SELECT 1 FROM tim_message").is_empty());
    Box::pin(pair.check_stored(cluster, number)).await;
    assert!(
        !cluster.log(0).contains("d1 is not configured"),
        "{}",
        cluster.log(0)
    );
}

#[tim_macros::scenario]
async fn moved_file_is_closed_until_it_is_put_back() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    send(&cluster, 0, &bob, "kept").await;
    let original = file(&cluster, "d0");
    let moved = cluster.directory.path().join("moved");
    std::fs::rename(&original, &moved).unwrap();
    cluster.until_text(0, "/status", "TIM-S255").await;
    assert!(!original.exists());
    std::fs::rename(&moved, &original).unwrap();
    // The cause ends with the connection, and the engine is known only once the database is in use again.
    let is_open = |status: &Value| {
        let database = &status["databases"][0];
        database["cause"].is_null() && database["kind"] != ""
    };
    cluster.until_status(0, "the reopening", is_open).await;
    assert_eq!(send(&cluster, 0, &bob, "new").await, ["new", "kept"]);
}

#[tim_macros::scenario]
async fn lost_target_of_a_move_leaves_the_range_to_its_source_which_has_the_newer_rows() {
    let site = Box::pin(site(TestCluster::prepare(1, &["d0", "d1"]))).await;
    let cluster = &site.cluster;
    let (_, bob) = cluster.friends("alice", "bob").await;
    back_up(cluster, "early").await;
    send(cluster, 0, &bob, "after the backup").await;
    let mut control = Box::pin(split_reversibly(cluster)).await;
    lose(cluster, 1).await;
    assert_eq!(refill(&site, json!({"database": "d1"})).await["slots"], 0);
    await_scanned(cluster, 0).await;
    until_phase(&mut control, "split", RepartitionPhase::Failed).await;
    assert_eq!(send(cluster, 0, &bob, "new").await, ["new", "after the backup"]);
}

#[tim_macros::scenario]
async fn source_of_a_running_move_gets_its_packed_history_back_after_a_kill() {
    let mut site = Box::pin(site(TestCluster::prepare(1, &["d0", "d1"]))).await;
    let (_, bob) = site.cluster.friends("alice", "bob").await;
    for number in 0..9 {
        send(&site.cluster, 0, &bob, &number.to_string()).await;
    }
    site.cluster.terminate(0).await;
    let source = file(&site.cluster, "d0");
    let age = "UPDATE tim_message SET timestamp_ns = timestamp_ns - 60 * 86400000000000 WHERE seq <= 7";
    sqlite::query(&source, age);
    site.cluster.run(0).await;
    let is_packed = |status: &Value| status["databases"][0]["history"]["packed"] == 7;
    site.cluster.until_status(0, "the packing", is_packed).await;
    back_up(&site.cluster, "packed").await;
    Box::pin(await_control_group(&site.cluster)).await;
    let mut control = Box::pin(operator::connect(&site.cluster, 0)).await;
    // The copy cannot end.
    let stall = "CREATE TRIGGER stall BEFORE INSERT ON tim_message BEGIN SELECT RAISE(ABORT, 'stalled'); END";
    sqlite::query(&file(&site.cluster, "d1"), stall);
    assert_eq!(start(&mut control, split_request("split", 1, 2_000)).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Copying).await;

    site.cluster.kill(0);
    site.cluster.point_dsn("d0", &file(&site.cluster, "new volume"));
    site.cluster.spawn(0);
    until_lost(&site.cluster, 0).await;
    site.cluster
        .until_status(0, "the start", |status| status["state"] == "serving")
        .await;
    assert_eq!(
        site.api("POST", PATH, json!({"database": "d0"})).await.1["state"],
        "running"
    );
    site.cluster.kill(0);
    site.cluster.spawn(0);
    site.cluster
        .until_status(0, "the start", |status| status["state"] == "serving")
        .await;
    refill(&site, json!({"database": "d0"})).await;
    await_scanned(&site.cluster, 0).await;
    let mut control = Box::pin(operator::connect(&site.cluster, 0)).await;
    until_phase(&mut control, "split", RepartitionPhase::Failed).await;
    let history = send(&site.cluster, 0, &bob, "9").await;
    assert_eq!(
        history,
        Vec::from_iter((0..10).rev().map(|number| number.to_string()))
    );
}

#[tim_macros::scenario]
async fn node_without_a_control_group_advises_a_whole_restore() {
    let mut site = Box::pin(Administered::start(1, "")).await;
    let cluster = &mut site.cluster;
    Box::pin(await_control_group(cluster)).await;
    cluster.kill(0);
    let volume = cluster.nodes[0].directory.join("state");
    std::fs::remove_dir_all(&volume).unwrap();
    std::fs::create_dir(volume).unwrap();
    cluster.point_dsn("d0", &file(cluster, "new volume"));
    cluster.spawn(0);
    until_lost(cluster, 0).await;
    let (code, refusal) = site.api("POST", PATH, json!({"database": "d0"})).await;
    assert_eq!((code, &refusal["code"]), (409, &json!("TIM-S270")), "{refusal}");
}

#[tim_macros::scenario]
async fn start_without_a_database_leaves_a_gap_once_its_level_allows_a_rollback() {
    let backups = tempfile::tempdir().unwrap();
    let sections = format!(
        "[backup]\ndirectory = {:?}\n[upgrade]\nhold_feature_level = 7\n",
        backups.path()
    );
    let mut site = Box::pin(Administered::start_on(
        TestCluster::prepare(1, &["d0"]),
        &sections,
    ))
    .await;
    let cluster = &mut site.cluster;
    Box::pin(await_control_group(cluster)).await;
    // The backup must be newer than the gap of the first start.
    cluster.advance(Duration::from_secs(10)).await;
    cluster.register(0, "alice").await;
    back_up(cluster, "monday").await;
    cluster.terminate(0).await;
    cluster.advance(Duration::from_secs(60)).await;
    cluster.point_dsn("d0", &file(cluster, "new volume"));
    cluster.spawn(0);
    until_lost(cluster, 0).await;
    cluster
        .until_status(0, "the start", |status| status["state"] == "serving")
        .await;
    refill(&site, json!({"database": "d0"})).await;
    site.cluster.until_text(0, "/status", "TIM-S221").await;
}
