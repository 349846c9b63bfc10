//! The control API for repartitions: its parameters, its measurements, and a split that outlives the Raft quorum.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::load::Pair;
use crate::support::{Cluster, PATIENCE, operator, replace_file};
use std::time::Duration;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{
    CancelRepartitionRequest, RecoverControlGroupRequest, Repartition, RepartitionOperation,
    RepartitionPhase, RepartitionStatusRequest, StartRepartitionRequest,
};
use tonic::transport::Channel;

type Control = NodeControlClient<Channel>;

/// A cluster with all slots in d0, an empty d1, and a control group that has a leader.
async fn cluster(n_nodes: usize) -> Cluster {
    run(Cluster::prepare(n_nodes, &["d0", "d1"])).await
}

async fn run(mut cluster: Cluster) -> Cluster {
    let n_nodes = cluster.nodes.len();
    cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    cluster.run_all().await;
    for index in 0..n_nodes {
        let has_leader = |_, body: &str| {
            let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
            let control = &status["control"];
            control["leader"].is_string() && control["voters"].as_array().map(Vec::len) == Some(n_nodes)
        };
        cluster
            .until(index, "/status", "a control group leader", has_leader)
            .await;
    }
    cluster
}

/// Moves every slot but the first.
fn split(id: &str, write_pause_max_ms: u32) -> StartRepartitionRequest {
    StartRepartitionRequest {
        operation_id: id.to_owned(),
        operation: RepartitionOperation::Split.into(),
        from: 0,
        at: 1,
        target_database: "d1".to_owned(),
        write_pause_max_ms,
    }
}

/// Returns the error code, if the request is refused.
async fn start(control: &mut Control, request: StartRepartitionRequest) -> Option<String> {
    let reply = control.start_repartition(request).await.unwrap().into_inner();
    reply.cause.map(|cause| cause.code)
}

async fn until(control: &mut Control, id: &str, wanted: impl Fn(&Repartition) -> bool) -> Repartition {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let request = RepartitionStatusRequest {
            operation_id: id.to_owned(),
        };
        let found = control
            .repartition_status(request)
            .await
            .unwrap()
            .into_inner()
            .repartition;
        match found {
            Some(repartition) if wanted(&repartition) => return repartition,
            other => assert!(tokio::time::Instant::now() < deadline, "{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a split whose cut-over cannot meet its limit of 1 ms, and waits until it reports that.
async fn start_endless_split(control: &mut Control) {
    assert_eq!(start(control, split("endless", 1)).await, None);
    let delayed = until(control, "endless", |repartition| {
        repartition
            .cause
            .as_ref()
            .is_some_and(|cause| cause.code == "TIM-R105")
    })
    .await;
    assert!(delayed.cause.unwrap().detail.contains("more than 1 ms"));
}

/// Cancels that split, which is possible only between two cut-overs, and runs one that completes.
async fn replace_endless_split(control: &mut Control) -> Repartition {
    let request = CancelRepartitionRequest {
        operation_id: "endless".to_owned(),
    };
    loop {
        until(control, "endless", |found| {
            found.phase() == RepartitionPhase::CatchingUp
        })
        .await;
        let reply = control
            .cancel_repartition(request.clone())
            .await
            .unwrap()
            .into_inner();
        if reply.cause.is_none() {
            break;
        }
    }
    until(control, "endless", |found| {
        found.phase() == RepartitionPhase::Cancelled
    })
    .await;
    assert_eq!(start(control, split("second", 60_000)).await, None);
    until(control, "second", |found| {
        found.phase() == RepartitionPhase::Succeeded
    })
    .await
}

#[tokio::test]
async fn split_honours_its_parameters_and_reports_measurements() {
    let cluster = cluster(1).await;
    cluster.friends("alice", "bob").await;
    let mut control = operator::connect(&cluster, 0).await;
    let unknown = StartRepartitionRequest {
        operation: 2,
        ..split("merge", 0)
    };
    assert_eq!(start(&mut control, unknown).await.as_deref(), Some("TIM-R110"));
    let other_range = StartRepartitionRequest {
        from: 100,
        at: 200,
        ..split("endless", 0)
    };
    assert_eq!(
        start(&mut control, other_range.clone()).await.as_deref(),
        Some("TIM-R102")
    );
    start_endless_split(&mut control).await;
    assert_eq!(
        start(&mut control, other_range).await.as_deref(),
        Some("TIM-R108")
    );

    let done = replace_endless_split(&mut control).await;
    assert_eq!(
        (done.fencing_epoch, done.write_pause_max_ms),
        (2, 2_000),
        "{done:?}"
    );
    assert!(done.n_rows_copied > 0 && done.n_cutovers > 0, "{done:?}");
    assert!(
        done.n_rows_total >= done.n_rows_copied && done.n_rows_verified > 0,
        "{done:?}"
    );
    assert!(
        0 < done.started_unix_ms && done.started_unix_ms <= done.finished_unix_ms,
        "{done:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_running_split_survives_recovery_of_the_quorum() {
    let mut cluster = cluster(3).await;
    let pair = Pair::begin(&cluster, 0, Duration::from_millis(20)).await;
    let mut control = operator::connect(&cluster, 0).await;
    start_endless_split(&mut control).await;
    for index in [1, 2] {
        cluster.kill(index);
    }
    for index in [1, 2] {
        std::fs::remove_file(cluster.nodes[index].directory.join("state").join("control.redb")).unwrap();
        cluster.spawn(index);
    }
    let is_lost = |_, body: &str| body.contains("quorum permanently lost");
    cluster.until(0, "/status", "a lost quorum", is_lost).await;
    let request = RecoverControlGroupRequest { force: false };
    let reply = control.recover_control_group(request).await.unwrap().into_inner();
    assert_eq!(reply.cause, None);

    let resumed = until(&mut control, "endless", |found| {
        found.coordinator_term > 1_000_000
    })
    .await;
    assert_eq!(resumed.write_pause_max_ms, 1);
    replace_endless_split(&mut control).await;
    pair.more(20).await;
    pair.check().await;
}

#[tokio::test]
async fn unknown_table_refuses_a_new_split_and_rolls_back_a_running_one() {
    const CREATE: &str = "CREATE TABLE tim_reaction (slot INT)";
    let server = Server::start(Kind::Postgres).unwrap();
    let source = server.create_database().unwrap();
    let cluster = Cluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d0"), &server.dsn(&source));
    let cluster = run(cluster).await;
    let mut control = operator::connect(&cluster, 0).await;
    let is_migrated = |_, body: &str| {
        let gauges = body
            .lines()
            .filter(|line| line.starts_with("tim_migration_pending"));
        gauges.filter(|line| line.ends_with(" 0")).count() == 2
    };
    cluster
        .until(0, "/metrics", "no pending migration", is_migrated)
        .await;

    server.sql_in(&source, CREATE).unwrap();
    assert_eq!(
        start(&mut control, split("refused", 0)).await.as_deref(),
        Some("TIM-R111")
    );
    server.sql_in(&source, "DROP TABLE tim_reaction").unwrap();

    start_endless_split(&mut control).await;
    server.sql_in(&source, CREATE).unwrap();
    let failed = until(&mut control, "endless", |found| {
        found.phase() == RepartitionPhase::Failed
    })
    .await;
    let cause = failed.cause.unwrap();
    assert_eq!(cause.code, "TIM-R111");
    assert!(
        cause.detail.starts_with("database d0 has table tim_reaction"),
        "{}",
        cause.detail
    );
    cluster.friends("alice", "bob").await;
}
