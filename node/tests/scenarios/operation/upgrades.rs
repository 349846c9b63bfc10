//! Feature levels, entries from newer versions, and rolling upgrades from the last release.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod released_apps;
mod released_backend;
mod released_company;
mod released_partners;
mod released_peers;
mod released_repair;
mod released_staff;
mod released_tenants;
mod running_move;
mod staff;
mod traffic;

use crate::support::database::{Kind, Server};
use crate::support::load::Pair;
use crate::support::{TestCluster, Wait, http, operator, repartition, replace_file};
use serde_json::Value;
use staff::Staff;
use std::process::Command;
use std::time::Duration;
use tim_core::feature::FeatureLevel;
use tim_proto::control::v1::{RepartitionPhase, StartRepartitionRequest};
use tim_wire::{TimMessage, TimReq};
use tokio::time::Instant;
use traffic::Traffic;

const NEWEST: u8 = FeatureLevel::SUPPORTED.0;
/// The highest feature level that the last release supports.
const RELEASE_LEVEL: u8 = 7;
/// Whether the last release knows all migrations of the current build.
const RELEASE_KNOWS_SCHEMA: bool = false;

/// The binary that a node runs.
#[derive(Clone, Copy)]
enum Build {
    /// The last release.
    Released,
    /// The last release, holding the level below the floor.
    ReleasedBelowFloor,
    Current,
    /// The current build, holding the last release's level.
    Holding,
}

fn spawn(cluster: &mut TestCluster, index: usize, build: Build) {
    let mut command = Command::new(match build {
        Build::Released | Build::ReleasedBelowFloor => {
            std::env::var("TIM_TEST_RELEASED_NODE").expect("run `e2e/test-all.sh upgrade`")
        }
        Build::Current | Build::Holding => env!("CARGO_BIN_EXE_tim-node").to_owned(),
    });
    let hold = match build {
        Build::Released | Build::Current => None,
        Build::ReleasedBelowFloor => Some(FeatureLevel::FLOOR.0 - 1),
        Build::Holding => Some(RELEASE_LEVEL),
    };
    if let Some(level) = hold {
        command.env("TIM_UPGRADE__HOLD_FEATURE_LEVEL", level.to_string());
    }
    command
        .args(["run", "--config"])
        .arg(cluster.nodes[index].directory.join("node.toml"));
    cluster.spawn_as(index, command);
}

async fn start(cluster: &mut TestCluster, builds: &[Build]) {
    for (index, build) in builds.iter().enumerate() {
        spawn(cluster, index, *build);
    }
    for index in 0..builds.len() {
        cluster.ready(index).await;
    }
    cluster.see_each_other(builds.len()).await;
}

async fn replace(cluster: &mut TestCluster, index: usize, build: Build) {
    cluster.terminate(index).await;
    spawn(cluster, index, build);
    cluster.ready(index).await;
    cluster.see_each_other(cluster.nodes.len()).await;
}

async fn until_status(cluster: &TestCluster, index: usize, what: &str, fits: impl Fn(&Value) -> bool) {
    let fits = |_, body: &str| fits(&serde_json::from_str(body).unwrap_or_default());
    cluster.until(index, "/status", what, fits).await;
}

async fn until_level(cluster: &TestCluster, index: usize, level: u8) {
    until_status(cluster, index, "at the feature level", |status| {
        status["featureLevel"]["active"] == level
    })
    .await;
}

async fn until_level_metric(cluster: &TestCluster, level: u8) {
    let line = format!("tim_feature_level {level}\n");
    cluster
        .until(0, "/metrics", &line, |_, body| body.contains(&line))
        .await;
}

async fn until_logged(cluster: &TestCluster, text: &str) {
    let mut wait = Wait::start();
    while !(0..cluster.nodes.len()).any(|index| cluster.log(index).contains(text)) {
        assert!(wait.continues(), "no node logged: {text}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn texts(messages: Vec<TimMessage>) -> Vec<String> {
    messages
        .into_iter()
        .filter_map(|message| message.data_string)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn new_cluster_serves_at_the_newest_level_from_the_start() {
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]);
    start(&mut cluster, &[Build::Current, Build::Current]).await;
    for index in 0..2 {
        assert_eq!(cluster.status(index).await["featureLevel"]["active"], NEWEST);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn level_rises_once_no_node_holds_it_and_outlives_the_raft_state() {
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]);
    // The first node founds the control group, so the hold has to reach it from its peer.
    start(&mut cluster, &[Build::Holding]).await;
    until_status(&cluster, 0, "leader", |status| {
        status["control"]["isLeader"] == true
    })
    .await;
    spawn(&mut cluster, 1, Build::Holding);
    until_status(&cluster, 0, "followed", |status| {
        status["control"]["learners"][0] == "chat-1"
    })
    .await;
    cluster.kill(0);
    spawn(&mut cluster, 0, Build::Current);
    let held = format!("feature level stays at {RELEASE_LEVEL}: chat-1 holds it");
    until_logged(&cluster, &held).await;
    until_level_metric(&cluster, RELEASE_LEVEL).await;
    assert_eq!(cluster.status(1).await["featureLevel"]["hold"], RELEASE_LEVEL);

    replace(&mut cluster, 1, Build::Current).await;
    until_level(&cluster, 1, NEWEST).await;
    until_level_metric(&cluster, NEWEST).await;

    for index in 0..2 {
        cluster.kill(index);
        std::fs::remove_dir_all(cluster.nodes[index].directory.join("state")).unwrap();
    }
    start(&mut cluster, &[Build::Holding]).await;
    assert_eq!(cluster.status(0).await["featureLevel"]["active"], NEWEST);
    until_logged(&cluster, "cannot be lowered").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn entries_from_a_newer_version_do_not_stall_a_conversation() {
    let server = Server::start(Kind::Postgres).unwrap();
    let database = server.create_database().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    replace_file(&cluster.directory.path().join("dsn/d0"), &server.dsn(&database));
    cluster.run_all().await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut places = Vec::new();
    for text in ["before", "unknown kind", "between", "unknown version"] {
        alice.say(&bob_id, text).await;
        places.push(alice.message().await.mid.unwrap());
    }
    alice.close().await;
    for (change, seq) in [
        ("kind = 999", places[1]),
        ("sealed = set_byte(sealed, 0, 200)", places[3]),
    ] {
        let update = format!("UPDATE tim_message SET {change} WHERE seq = {seq}");
        server.sql_in(&database, &update).unwrap();
    }

    let mut bob = cluster.login(0, "bob").await;
    assert_eq!(texts(bob.offline().await), ["before", "between"]);
    // The cursor passes the last entry although Bob has nothing to confirm for it.
    let mut wait = Wait::start();
    let passed = format!("SELECT COUNT(*) FROM tim_member WHERE position < {}", places[3]);
    while server.sql_in(&database, &passed).unwrap() != "0" {
        assert!(wait.continues(), "a cursor is stuck");
        bob.ping().await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let mut alice = cluster.login(0, "alice").await;
    alice.say(&bob_id, "live").await;
    assert_eq!(bob.message().await.data_string.as_deref(), Some("live"));
    let request = TimReq {
        rtype: Some(1),
        node: Some(alice_id),
        req_int: Some(0),
        req_int2: Some(3),
        ..TimReq::default()
    };
    assert_eq!(texts(bob.pull(&request).await), ["live", "between", "before"]);
    assert!(cluster.log(0).contains("TIM-S120"));
    let (_, metrics) = http::get(cluster.nodes[0].admin_port, "/metrics").await.unwrap();
    let skipped = metrics
        .lines()
        .find_map(|line| line.strip_prefix("tim_storage_entry_skipped_total "));
    assert!(skipped.unwrap().parse::<u64>().unwrap() >= 3);
}

async fn roll(cluster: &mut TestCluster, traffic: &mut Traffic, nodes: &[usize], build: Build) {
    for index in nodes {
        replace(cluster, *index, build).await;
        traffic.more().await;
    }
}

/// Chats for longer than it takes to raise the feature level, and checks that the given nodes are still at
/// the level.
async fn level_stays(cluster: &TestCluster, traffic: &mut Traffic, nodes: &[usize], level: u8) {
    let end = Instant::now() + 2 * Duration::from_millis(tim_core::feature::upgrade::SETTLE_MS);
    while Instant::now() < end {
        traffic.more().await;
    }
    for index in nodes {
        assert_eq!(cluster.status(*index).await["featureLevel"]["active"], level);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_from_the_release_under_load() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let staff = Staff::configure(&mut cluster).await;
    cluster.write_configs();
    start(&mut cluster, &[Build::Released; 3]).await;
    repartition::await_control_group(&cluster).await;
    // The CLI reads the page of a released node in this way.
    let status: tim_status::Status = serde_json::from_value(cluster.status(0).await).unwrap();
    assert_eq!(u64::from(status.feature_level.active), u64::from(RELEASE_LEVEL));
    let mut traffic = Box::pin(Traffic::begin(&cluster, staff)).await;
    traffic.more().await;

    // A held upgrade can be rolled back.
    roll(&mut cluster, &mut traffic, &[0, 1, 2], Build::Holding).await;
    level_stays(&cluster, &mut traffic, &[0, 1, 2], RELEASE_LEVEL).await;
    roll(&mut cluster, &mut traffic, &[0, 1, 2], Build::Released).await;

    roll(&mut cluster, &mut traffic, &[0, 1], Build::Current).await;
    if RELEASE_LEVEL == NEWEST {
        mixed_cluster_splits(&mut cluster, &mut traffic).await;
    } else {
        level_rises_after_the_last_released_node(&mut cluster, &mut traffic).await;
        released_node_is_refused(&mut cluster, &mut traffic).await;
    }
    roll(&mut cluster, &mut traffic, &[2], Build::Current).await;
    Box::pin(traffic.check(&cluster)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_waits_while_the_release_holds_a_level_below_the_floor() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    cluster.write_configs();
    start(&mut cluster, &[Build::ReleasedBelowFloor; 3]).await;
    let pair = Pair::bound(&cluster, [0, 1], 0, Duration::from_millis(50)).await;
    cluster.terminate(2).await;
    spawn(&mut cluster, 2, Build::Current);
    let refused = |code, body: &str| code == 503 && body.contains("TIM-S211");
    cluster.until(2, "/readyz", "refused", refused).await;
    let raise_would_end = Instant::now() + Duration::from_millis(2 * tim_core::feature::upgrade::SETTLE_MS);
    while Instant::now() < raise_would_end {
        pair.more(10).await;
    }
    let level = &cluster.status(0).await["featureLevel"]["active"];
    assert_eq!(*level, FeatureLevel::FLOOR.0 - 1);

    // The remedy: the released nodes raise the level once they no longer hold it.
    for index in 0..2 {
        cluster.terminate(index).await;
        spawn(&mut cluster, index, Build::Released);
        cluster.ready(index).await;
    }
    cluster.ready(2).await;
    pair.more(10).await;
    pair.check().await;
}

/// Returns the error code, if the split is refused.
async fn start_split(cluster: &TestCluster, index: usize) -> Option<String> {
    let split = StartRepartitionRequest {
        operation_id: "while-mixed".to_owned(),
        at: tim_core::placement::SLOT_COUNT / 2,
        target_database: "d1".to_owned(),
        ..Default::default()
    };
    repartition::start(&mut operator::connect(cluster, index).await, split).await
}

/// Restarts the released node if it leads, which hands its leadership over.
async fn elect_current_node(cluster: &mut TestCluster, traffic: &mut Traffic) {
    if cluster.status(2).await["control"]["isLeader"] == true {
        roll(cluster, traffic, &[2], Build::Released).await;
    }
}

/// Versions with the same feature level store the same data, so they can repartition together. Only a node
/// that knows the schema accepts the request, or coordinates it.
async fn mixed_cluster_splits(cluster: &mut TestCluster, traffic: &mut Traffic) {
    repartition::await_control_group(cluster).await;
    if !RELEASE_KNOWS_SCHEMA {
        assert_eq!(start_split(cluster, 2).await.as_deref(), Some("TIM-R111"));
        elect_current_node(cluster, traffic).await;
        repartition::await_control_group(cluster).await;
    }
    assert_eq!(start_split(cluster, 0).await, None);
    let mut control = operator::connect(cluster, 0).await;
    repartition::until(&mut control, "while-mixed", |split| {
        split.phase() == RepartitionPhase::Succeeded
    })
    .await;
    traffic.more().await;
}

/// One released node keeps the level down, whether it runs or not.
async fn level_rises_after_the_last_released_node(cluster: &mut TestCluster, traffic: &mut Traffic) {
    // Only a current leader could raise the level.
    elect_current_node(cluster, traffic).await;
    until_logged(cluster, "chat-2 runs an older version").await;
    assert_eq!(start_split(cluster, 0).await.as_deref(), Some("TIM-R112"));
    level_stays(cluster, traffic, &[0, 1], RELEASE_LEVEL).await;
    cluster.kill(2);
    level_stays(cluster, traffic, &[0, 1], RELEASE_LEVEL).await;

    spawn(cluster, 2, Build::Current);
    let deadline = Instant::now() + crate::support::WAIT_TIMEOUT;
    while cluster.status(0).await["featureLevel"]["active"] != NEWEST && Instant::now() < deadline {
        traffic.more().await;
    }
    traffic.more().await;
    for index in 0..3 {
        until_level(cluster, index, NEWEST).await;
    }
    traffic.more().await;
}

/// The released node has the partition map in its Raft state, so only its peers can keep it out of the view.
async fn released_node_is_refused(cluster: &mut TestCluster, traffic: &mut Traffic) {
    cluster.terminate(2).await;
    cluster.see_each_other(2).await;
    spawn(cluster, 2, Build::Released);
    let refused = |code, body: &str| code == 503 && body.contains("TIM-S106");
    cluster.until(2, "/readyz", "refused", refused).await;
    until_logged(cluster, "TIM-N105: ignoring a node").await;
    traffic.more().await;
    for index in 0..2 {
        let status = cluster.status(index).await;
        assert_eq!(status["view"]["members"].as_array().unwrap().len(), 2, "{status}");
    }
}
