//! Databases leave the configuration of running nodes: unused ones are closed, and the cluster outlives its
//! first one.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::load::Pair;
use crate::support::person::texts;
use crate::support::repartition::{self, Control, await_control_group, until_phase};
use crate::support::{TestCluster, operator, replace_file};
use std::path::PathBuf;
use std::time::Duration;
use tim_proto::control::v1::{
    RecoverControlGroupRequest, RepartitionOperation, RepartitionPhase, StartRepartitionRequest,
    UpdateRepartitionRequest,
};

const IN_USE: &str = "TIM-S121";

fn file(cluster: &TestCluster, database: &str) -> PathBuf {
    cluster.directory.path().join(format!("data/{database}.db"))
}

/// Rewrites `storage.databases` in the configuration of every node.
fn configure(cluster: &mut TestCluster, databases: &[&str]) {
    let before = format!("databases = {:?}", cluster.databases);
    cluster.databases = databases.iter().map(ToString::to_string).collect();
    for database in databases {
        let dsn = format!("sqlite:{}", file(cluster, database).display());
        replace_file(&cluster.directory.path().join("dsn").join(database), &dsn);
    }
    for node in &cluster.nodes {
        let path = node.directory.join("node.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        replace_file(
            &path,
            &text.replace(&before, &format!("databases = {databases:?}")),
        );
    }
}

/// Waits until every node has exactly these databases, all open, and refuses no removal.
async fn await_open(cluster: &TestCluster, databases: &[&str]) {
    let fits = |code, body: &str| {
        let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
        let listed = status["databases"].as_array().cloned().unwrap_or_default();
        let is_open = |name: &&str| {
            listed
                .iter()
                .any(|one| one["name"] == *name && one["reachable"] == true)
        };
        code == 200
            && listed.len() == databases.len()
            && databases.iter().all(is_open)
            && !body.contains(IN_USE)
    };
    for index in 0..cluster.nodes.len() {
        cluster
            .until(index, "/status", "the listed databases", fits)
            .await;
    }
}

async fn await_refusal(cluster: &TestCluster, reason: &str) {
    let is_refused = |_, body: &str| body.contains(IN_USE) && body.contains(reason);
    cluster.until(0, "/status", reason, is_refused).await;
}

async fn start_move(control: &mut Control, target: &str, rollback_window_seconds: u32) {
    let request = StartRepartitionRequest {
        operation_id: format!("to-{target}"),
        operation: RepartitionOperation::Move.into(),
        target_database: target.to_owned(),
        rollback_window_seconds,
        ..Default::default()
    };
    assert_eq!(repartition::start(control, request).await, None);
}

fn lose_volume(cluster: &TestCluster, index: usize) {
    std::fs::remove_dir_all(cluster.nodes[index].directory.join("state")).unwrap();
}

#[tim_macros::scenario]
async fn unused_database_is_closed_and_one_in_use_is_kept() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    await_control_group(&cluster).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    configure(&mut cluster, &["d1"]);
    await_refusal(
        &cluster,
        "database d0 is not in storage.databases but still holds the range from slot 0",
    )
    .await;
    let mut alice = cluster.login(0, "alice").await;
    alice.say(&bob, "hello").await;
    assert_eq!(alice.text().await, "hello");
    configure(&mut cluster, &["d0", "d1"]);
    await_open(&cluster, &["d0", "d1"]).await;
    configure(&mut cluster, &["d0"]);
    await_open(&cluster, &["d0"]).await;
    assert!(file(&cluster, "d1").exists());

    // Without the database that holds the slots, the empty one must not become a new cluster.
    cluster.kill(0);
    lose_volume(&cluster, 0);
    configure(&mut cluster, &["d1"]);
    cluster.spawn(0);
    let is_refused = |code, body: &str| code != 200 && body.contains("no fence covers slot 0");
    cluster.until(0, "/readyz", "a missing range", is_refused).await;
    configure(&mut cluster, &["d1", "d0"]);
    cluster.ready(0).await;
    cluster.login(0, "alice").await.ping().await;
}

#[tim_macros::scenario]
async fn new_cluster_is_founded_once_an_unusable_database_is_removed() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d0"), "");
    cluster.spawn(0);
    let lacks_dsn = |_, body: &str| body.contains("TIM-S102");
    cluster.until(0, "/status", "a missing DSN", lacks_dsn).await;
    configure(&mut cluster, &["d1"]);
    cluster.ready(0).await;
    await_open(&cluster, &["d1"]).await;
    await_control_group(&cluster).await;
    assert!(!cluster.status(0).await.to_string().contains("TIM-S102"));
}

/// Adds d1, moves everything to it and removes d0, under load and without a restart.
async fn replace_first_database(cluster: &mut TestCluster) {
    let pair = Pair::begin(cluster, 0, Duration::from_millis(20)).await;
    configure(cluster, &["d0", "d1"]);
    await_open(cluster, &["d0", "d1"]).await;
    let mut control = operator::connect(cluster, 0).await;
    start_move(&mut control, "d1", 3_600).await;
    until_phase(&mut control, "to-d1", RepartitionPhase::Switched).await;
    configure(cluster, &["d1"]);
    await_refusal(cluster, "is used by repartition to-d1").await;
    let close_window = UpdateRepartitionRequest {
        operation_id: "to-d1".to_owned(),
        ..Default::default()
    };
    let reply = control.update_repartition(close_window).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    await_open(cluster, &["d1"]).await;
    pair.more(20).await;
    pair.check_stored(cluster, 0).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_cluster_survives_the_removal_of_its_first_database() {
    let mut cluster = TestCluster::prepare(3, &["d0"]);
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    alice.say(&bob, "stored in d0").await;
    alice.message().await;
    alice.close().await;
    replace_first_database(&mut cluster).await;

    // A full restart without d0, in which two of three volumes are lost.
    let dsn = cluster.directory.path().join("dsn/d0");
    std::fs::remove_file(dsn).unwrap();
    (0..3).for_each(|index| cluster.kill(index));
    (1..3).for_each(|index| lose_volume(&cluster, index));
    cluster.run_all().await;
    let is_lost = |_, body: &str| body.contains("quorum permanently lost");
    cluster.until(0, "/status", "a lost quorum", is_lost).await;
    let mut control = operator::connect(&cluster, 0).await;
    let request = RecoverControlGroupRequest { force: false };
    let reply = control.recover_control_group(request).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    await_control_group(&cluster).await;
    let backlog = cluster.login(2, "bob").await.offline().await;
    let texts = texts(backlog);
    assert_eq!(texts, ["stored in d0"]);

    // d0 returns with the bootstrap record of the old control group, and takes the range back.
    let pair = Pair::begin(&cluster, 1, Duration::from_millis(20)).await;
    configure(&mut cluster, &["d0", "d1"]);
    await_open(&cluster, &["d0", "d1"]).await;
    start_move(&mut control, "d0", 0).await;
    until_phase(&mut control, "to-d0", RepartitionPhase::Succeeded).await;
    configure(&mut cluster, &["d0"]);
    await_open(&cluster, &["d0"]).await;
    pair.more(20).await;
    pair.check_stored(&cluster, 1).await;
    await_control_group(&cluster).await;
    assert!(cluster.status(0).await["control"]["term"].as_u64() > Some(1_000_000));
}
