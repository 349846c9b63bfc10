//! A DSN leads to an empty database, an older copy or another server.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{Control, await_control_group, split_request, start, until_phase};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, eventually, operator, replace_file, sqlite, virtual_time};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_core::placement::SLOT_COUNT;
use tim_proto::control::v1::{
    AnnounceSwitchoverRequest, RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest,
};

pub(super) const ALL_IN_D0: &str = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";

pub(super) fn file(cluster: &TestCluster, name: &str) -> PathBuf {
    cluster.directory.path().join(format!("data/{name}.db"))
}

pub(super) fn copy_of(cluster: &TestCluster, name: &str) -> PathBuf {
    let copy = cluster.directory.path().join("copy.db");
    virtual_time::settle();
    sqlite::query(&file(cluster, name), &format!("VACUUM INTO '{}'", copy.display()));
    copy
}

fn has_messages(file: &Path) -> bool {
    !sqlite::query(file, "SELECT slot FROM tim_message LIMIT 1").is_empty()
}

/// Sends a text from alice to bob on a node. Returns their history, newest first.
pub(super) async fn send(cluster: &TestCluster, index: usize, bob: &str, text: &str) -> Vec<String> {
    let mut alice = Box::pin(cluster.login(index, "alice")).await;
    alice.offline().await;
    alice.send_text(bob, text).await;
    let history = texts(alice.newest(DIRECT_HISTORY, bob, 10).await);
    alice.close().await;
    history
}

/// Waits until a node keeps its previous DSN, for a cause with this code and text.
pub(super) async fn until_refused(cluster: &TestCluster, index: usize, code: &str, text: &str) {
    let is_refused = |status: &Value| {
        let input = &status["inputs"][0];
        input["previousInUse"] == true && input["code"] == code && input["cause"].to_string().contains(text)
    };
    cluster.until_status(index, text, is_refused).await;
}

pub(super) async fn announce_switchover(control: &mut Control, database: &str) {
    let request = AnnounceSwitchoverRequest {
        database: database.to_owned(),
        seconds: 600,
    };
    assert_eq!(
        control
            .announce_switchover(request)
            .await
            .unwrap()
            .into_inner()
            .cause,
        None
    );
}

/// Moves nearly all slots of d0 to d1, and leaves the rollback window open.
pub(super) async fn split_reversibly(cluster: &TestCluster) -> Control {
    Box::pin(await_control_group(cluster)).await;
    let mut control = Box::pin(operator::connect(cluster, 0)).await;
    let request = StartRepartitionRequest {
        rollback_window_seconds: 3_600,
        ..split_request("split", 1, 2_000)
    };
    assert_eq!(start(&mut control, request).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Switched).await;
    control
}

pub(super) async fn roll_back(control: &mut Control) {
    let request = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        rollback_window_seconds: 3_600,
        rollback: true,
        ..Default::default()
    };
    assert_eq!(
        control
            .update_repartition(request)
            .await
            .unwrap()
            .into_inner()
            .cause,
        None
    );
    until_phase(control, "split", RepartitionPhase::RolledBack).await;
}

#[tim_macros::scenario]
async fn working_pool_is_kept_until_the_new_dsn_passes_its_checks() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let empty = file(&cluster, "empty");
    let partial = copy_of(&cluster, "d1");
    sqlite::query(&partial, "DROP TABLE tim_trimmed");
    let dsn = |file: &Path| format!("sqlite:{}", file.display());
    for (wrong, code, text) in [
        ("postgre://tim@db/d1".to_owned(), "TIM-S101", "postgre"),
        (dsn(cluster.directory.path()), "TIM-S103", "unreachable"),
        (
            dsn(&file(&cluster, "d0")),
            "TIM-S113",
            "d1's DSN leads to d0's data",
        ),
        (dsn(&empty), "TIM-S173", "is empty"),
        (dsn(&partial), "TIM-S173", "tim_trimmed"),
    ] {
        replace_file(&cluster.directory.path().join("dsn/d1"), &wrong);
        until_refused(&cluster, 0, code, text).await;
        assert_eq!(cluster.status(0).await["databases"][1]["reachable"], true);
        assert_eq!(send(&cluster, 0, &bob, text).await[0], text);
    }
    assert!(!empty.exists());
    cluster.point_dsn("d1", &file(&cluster, "../data/d1"));
    eventually("the new DSN is in use", async || {
        cluster.log(0).contains("database reopened")
    })
    .await;
    let status = cluster.status(0).await;
    assert!(
        status["rewind"].is_null() && status["inputs"] == json!([]),
        "{status}"
    );
}

#[tim_macros::scenario]
async fn empty_database_is_not_written_after_a_restart_of_all_nodes() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    await_control_group(&cluster).await;
    let empty = file(&cluster, "empty");
    cluster.point_dsn("d1", &empty);
    for loses_its_volume in [false, true] {
        cluster.terminate(0).await;
        if loses_its_volume {
            std::fs::remove_dir_all(cluster.nodes[0].directory.join("state")).unwrap();
        }
        cluster.spawn(0);
        cluster.until_text(0, "/status", "TIM-S173").await;
        cluster.advance(Duration::from_secs(12)).await;
        assert!(!empty.exists());
    }
    cluster.point_dsn("d1", &file(&cluster, "d1"));
    cluster
        .until_status(0, "d1", |status| status["databases"][1]["reachable"] == true)
        .await;
    assert_eq!(send(&cluster, 0, &bob, "back").await, ["back"]);
    assert!(cluster.status(0).await["rewind"].is_null());
}

#[tim_macros::scenario]
async fn emptied_database_is_not_new_in_a_cluster_without_a_control_group() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    cluster.terminate(0).await;
    std::fs::remove_dir_all(cluster.nodes[0].directory.join("state")).unwrap();
    virtual_time::settle();
    sqlite::query(&file(&cluster, "d0"), "DELETE FROM tim_bootstrap");
    // The second database keeps its tables, but loses its fence and the records of the founding.
    for table in ["tim_bootstrap", "tim_fence", "tim_founding"] {
        sqlite::query(&file(&cluster, "d1"), &format!("DELETE FROM {table}"));
    }
    cluster.spawn(0);
    cluster
        .until_text(0, "/readyz", "the fences do not cover all slots")
        .await;

    cluster.kill(0);
    let empty = file(&cluster, "empty");
    cluster.point_dsn("d1", &empty);
    cluster.spawn(0);
    cluster
        .until_text(0, "/status", "no other database holds slot")
        .await;
    assert!(!empty.exists());
}

#[tim_macros::scenario]
async fn database_that_a_peer_fills_during_its_check_is_not_reported_as_empty() {
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]);
    // Without d0, the second node cannot decide whether the empty d1 is new.
    let own = cluster.nodes[1].directory.join("dsn");
    std::fs::create_dir(&own).unwrap();
    replace_file(
        &own.join("d1"),
        &format!("sqlite:{}", file(&cluster, "d1").display()),
    );
    cluster.spawn(1);
    cluster.until_text(1, "/status", "cannot read the DSN").await;
    cluster.run(0).await;
    replace_file(
        &own.join("d0"),
        &format!("sqlite:{}", file(&cluster, "d0").display()),
    );
    cluster.see_each_other(2).await;
    cluster
        .until_status(1, "d1", |status| status["databases"][1]["reachable"] == true)
        .await;
    assert!(!cluster.log(1).contains("TIM-S173"), "{}", cluster.log(1));
}

#[tim_macros::scenario]
async fn nodes_change_to_a_copy_and_back_only_together() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    let real = file(&cluster, "d0");
    let own = cluster.nodes[1].directory.join("dsn");
    let point_second = |file: &Path| replace_file(&own.join("d0"), &format!("sqlite:{}", file.display()));
    std::fs::create_dir(&own).unwrap();
    point_second(&real);
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let copy = copy_of(&cluster, "d0");
    point_second(&copy);
    until_refused(&cluster, 1, "TIM-S174", "chat-0 uses").await;
    assert_eq!(send(&cluster, 1, &bob, "real").await, ["real"]);
    // A restarted node has no pool to keep.
    cluster.advance(Duration::from_secs(12)).await;
    cluster.kill(1);
    cluster.spawn(1);
    cluster.until_text(1, "/status", "TIM-S174").await;
    assert!(cluster.status(0).await["rewind"].is_null());

    cluster.point_dsn("d0", &copy);
    let epoch = await_scanned(&cluster, 0).await;
    assert_eq!(cluster.status(0).await["rewind"]["state"], "unconfirmed");
    // Only the control group then remembers the rewind.
    (0..2).for_each(|index| cluster.kill(index));
    cluster.point_dsn("d0", &real);
    point_second(&real);
    cluster.run_all().await;
    await_scanned(&cluster, epoch).await;
    assert_eq!(cluster.status(1).await["rewind"]["state"], "undone");
    assert_eq!(send(&cluster, 0, &bob, "back").await, ["back", "real"]);
}

#[tim_macros::scenario]
async fn target_that_returns_gets_its_range_again_and_the_stand_in_keeps_its_rows() {
    let cluster = TestCluster::start_with(1, &["d0", "d1"], ALL_IN_D0).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    send(&cluster, 0, &bob, "old").await;
    let copy = copy_of(&cluster, "d1");
    sqlite::query(&copy, "UPDATE tim_timeline SET server = 'restored'");
    let mut control = Box::pin(split_reversibly(&cluster)).await;
    send(&cluster, 0, &bob, "moved").await;

    cluster.point_dsn("d1", &copy);
    let epoch = await_scanned(&cluster, 0).await;
    until_phase(&mut control, "split", RepartitionPhase::Failed).await;
    assert_eq!(send(&cluster, 0, &bob, "stand-in").await[0], "stand-in");

    cluster.point_dsn("d1", &file(&cluster, "d1"));
    let epoch = await_scanned(&cluster, epoch).await;
    assert_eq!(send(&cluster, 0, &bob, "back").await, ["back", "moved", "old"]);
    assert_eq!(cluster.status(0).await["rewind"]["diverged"], true);
    let next = StartRepartitionRequest {
        from: 1,
        target_database: "d0".to_owned(),
        ..split_request("next", 2, 2_000)
    };
    assert_eq!(start(&mut control, next).await.as_deref(), Some("TIM-S175"));
    assert!(has_messages(&file(&cluster, "d0")));
    acknowledge(&cluster, epoch).await;
    eventually("the cleanup", async || !has_messages(&file(&cluster, "d0"))).await;
}

#[tim_macros::scenario]
async fn rollback_window_survives_a_switchover_and_a_rewind_of_another_database() {
    let last = SLOT_COUNT - 1;
    let layout = format!(
        "[partitioning]\nlayout = [{{ from = 0, database = \"d0\" }}, {{ from = {last}, database = \"d2\" }}]\n"
    );
    let cluster = TestCluster::start_with(1, &["d0", "d1", "d2"], &layout).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut control = Box::pin(split_reversibly(&cluster)).await;
    announce_switchover(&mut control, "d1").await;
    virtual_time::settle();
    sqlite::query(
        &file(&cluster, "d1"),
        "BEGIN; DELETE FROM tim_writer; UPDATE tim_timeline SET server = 'standby'; COMMIT",
    );
    cluster.advance(Duration::from_secs(5)).await;
    send(&cluster, 0, &bob, "switched").await;
    assert!(cluster.status(0).await["rewind"].is_null());

    Snapshot::take(&file(&cluster, "d2")).await.promote().await;
    await_scanned(&cluster, 0).await;
    send(&cluster, 0, &bob, "rewound").await;
    roll_back(&mut control).await;
    assert_eq!(
        send(&cluster, 0, &bob, "back").await,
        ["back", "rewound", "switched"]
    );
}

#[tim_macros::scenario]
async fn rewind_is_confirmed_when_its_grace_period_ends() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.storage = "rewind_grace_days = 1\n";
    cluster.run_all().await;
    Snapshot::take(&file(&cluster, "d0")).await.promote().await;
    await_scanned(&cluster, 0).await;
    cluster.advance(Duration::from_secs(11)).await;
    // At first, the node does not believe a step of its clock.
    for (doubt, hours, state) in [
        (86_400, 24, "unconfirmed"),
        (0, 23, "unconfirmed"),
        (0, 24, "confirmed"),
    ] {
        cluster.extra = format!("[storage.retention]\nclock_grace_seconds = {doubt}\n");
        cluster.kill(0);
        cluster.nodes[0]
            .clock_step
            .store(hours * 3_600, Ordering::Relaxed);
        cluster.run(0).await;
        cluster.advance(Duration::from_secs(11)).await;
        assert_eq!(cluster.status(0).await["rewind"]["state"], state);
    }
}

#[tim_macros::scenario]
async fn restored_backup_is_refused_until_every_dsn_leads_to_it() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let epoch = 1_000;
    let mark = tim_core::rewind::HighWaterMark::first(1_000).0;
    let restore = format!(
        "UPDATE tim_timeline SET mark = {mark}, rewind_epoch = {epoch}, rewind_cause = 1, repaired_epoch = {epoch}"
    );
    let [first, second] = ["d0", "d1"].map(|name| {
        let restored = cluster.directory.path().join(format!("restored-{name}.db"));
        std::fs::rename(copy_of(&cluster, name), &restored).unwrap();
        sqlite::query(&restored, &restore);
        restored
    });
    cluster.point_dsn("d1", &second);
    until_refused(&cluster, 0, "TIM-S174", "restored backup").await;
    assert_eq!(send(&cluster, 0, &bob, "real").await, ["real"]);
    cluster.kill(0);
    cluster.spawn(0);
    cluster.until_text(0, "/status", "TIM-S174").await;
    assert!(cluster.status(0).await["rewind"].is_null());

    cluster.kill(0);
    cluster.point_dsn("d0", &first);
    cluster.run(0).await;
    assert_eq!(await_scanned(&cluster, 0).await, epoch);
    assert_eq!(cluster.status(0).await["rewind"]["state"], "confirmed");
}

#[tim_macros::scenario]
async fn slow_clock_does_not_shorten_the_grace_period() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.storage = "rewind_grace_days = 1\n";
    cluster
        .extra
        .push_str("[storage.retention]\nclock_grace_seconds = 0\n");
    cluster.run_all().await;
    cluster.advance(Duration::from_secs(11)).await;
    Snapshot::take(&file(&cluster, "d0")).await.promote().await;
    await_scanned(&cluster, 0).await;
    // The clock was two days behind, and is corrected.
    cluster.nodes[0].clock_step.store(48 * 3_600, Ordering::Relaxed);
    cluster.advance(Duration::from_secs(21)).await;
    assert_eq!(cluster.status(0).await["rewind"]["state"], "unconfirmed");
}

#[tim_macros::scenario]
async fn conversation_with_an_outdated_head_is_repaired_and_reported_by_a_ready_node() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    send(&cluster, 0, &bob, "before").await;
    cluster.kill(0);
    sqlite::query(
        &file(&cluster, "d0"),
        "UPDATE tim_conversation SET head = head - 1",
    );

    cluster.run_all().await;
    assert_eq!(send(&cluster, 0, &bob, "after").await, ["after", "before"]);
    cluster.advance(Duration::from_secs(60)).await;
    let status = cluster.until_text(0, "/status", "TIM-S207").await;
    assert!(status.contains("conversation=0x"), "{status}");
    let readiness = crate::support::http::get(cluster.nodes[0].admin_port, "/readyz").await;
    assert_eq!(readiness.unwrap().0, 200);
}
