//! A staging cluster that was made from copies of production's databases.

#![allow(clippy::unwrap_used, reason = "tests")]

use super::inputs::keep_copy;
use super::wrong_databases::{copy_of, file, send, until_refused};
use crate::support::repartition::await_control_group;
use crate::support::rewind::await_scanned;
use crate::support::{TestCluster, sqlite, virtual_time};
use std::path::Path;

const RUN_AS_STAGING: &str =
    "UPDATE tim_timeline SET mark = (9 << 31) + 1, rewind_epoch = 9, rewind_cause = 1, repair_since_ms = 0";
const DECLARE_RESTORE: &str = "UPDATE tim_timeline SET server = 'restored'";

#[tim_macros::scenario]
async fn staging_copy_with_the_same_cluster_id_is_refused_also_after_a_restart() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    Box::pin(await_control_group(&cluster)).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let copy = copy_of(&cluster, "d1");
    sqlite::query(&copy, RUN_AS_STAGING);
    keep_copy(&cluster, &cluster.directory.path().join("dsn/d1"));
    cluster.point_dsn("d1", &copy);
    until_refused(
        &cluster,
        0,
        "TIM-S174",
        "a rewind that this cluster has never had",
    )
    .await;

    virtual_time::settle();
    sqlite::query(&copy, "UPDATE tim_bootstrap SET raft_id = raft_id + 1");
    cluster.restart(0).await;
    until_refused(
        &cluster,
        0,
        "TIM-S174",
        "a control group that this cluster has never had",
    )
    .await;
    assert_eq!(send(&cluster, 0, &bob, "meanwhile").await, ["meanwhile"]);
    assert!(cluster.status(0).await["rewind"].is_null());
    assert!(!cluster.log(0).contains("control group was replaced"));
}

#[tim_macros::scenario]
async fn node_that_starts_without_the_operator_refuses_a_staging_copy() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    Box::pin(await_control_group(&cluster)).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    cluster.terminate(0).await;
    let copy = copy_of(&cluster, "d1");
    sqlite::query(&copy, RUN_AS_STAGING);
    sqlite::query(&copy, "UPDATE tim_bootstrap SET raft_id = raft_id + 1");
    cluster.point_dsn("d1", &copy);
    cluster.spawn(0);
    cluster
        .until_text(0, "/readyz", "that this cluster has never had")
        .await;

    cluster.point_dsn("d1", &file(&cluster, "d1"));
    cluster
        .until(0, "/readyz", "the original", |code, body| {
            code == 200 && !body.contains("TIM-S")
        })
        .await;
    assert_eq!(send(&cluster, 0, &bob, "after").await, ["after"]);
    let log = cluster.log(0);
    assert!(cluster.status(0).await["rewind"].is_null(), "{log}");
    assert!(!log.contains("control group was replaced"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn clone_command_binds_only_copies_and_can_be_repeated() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    send(&cluster, 0, &bob, "old").await;
    cluster.terminate(0).await;
    let files = ["d0", "d1"].map(|name| file(&cluster, name));
    let owner = |file: &Path| {
        sqlite::query(file, "SELECT cluster FROM tim_binding")[0][0]
            .text()
            .to_owned()
    };
    let own = owner(&files[0]);
    for file in &files {
        sqlite::query(file, "UPDATE tim_binding SET cluster = 'production'");
    }
    let clone = |original: &str| cluster.subcommand(&["clone", "--from-cluster"], Path::new(original));
    sqlite::query(&files[0], DECLARE_RESTORE);
    for (original, cause) in [
        (own.as_str(), "the original's cluster ID"),
        ("other", "production"),
        ("production", "may be the original"),
    ] {
        let error = clone(original).unwrap_err();
        assert!(error.contains(cause), "{error}");
        assert_eq!(owner(&files[0]), "production");
    }
    sqlite::query(&files[1], DECLARE_RESTORE);
    for _ in 0..2 {
        clone("production").unwrap();
    }
    for file in &files {
        assert_eq!(owner(file), own);
        assert!(sqlite::query(file, "SELECT id FROM tim_bootstrap").is_empty());
    }
    cluster.run(0).await;
    await_scanned(&cluster, 0).await;
    assert_eq!(send(&cluster, 0, &bob, "new").await, ["new", "old"]);
}
