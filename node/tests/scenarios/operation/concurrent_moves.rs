//! Repartitions between disjoint pairs of databases run at once, and neither disturbs the other.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::load::{Pair, more_of_each};
use crate::support::repartition::{Control, await_control_group, start, until, until_phase};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned, await_writers};
use crate::support::{TestCluster, Wait, operator};
use std::time::Duration;
use tim_proto::control::v1::RepartitionPhase::{Failed, ReadyToCutOver, RolledBack, Succeeded, Switched};
use tim_proto::control::v1::{RepartitionOperation, StartRepartitionRequest, UpdateRepartitionRequest};

const HALF: u32 = 524_288;

/// `d0` and `d1` hold half of the slots each, and `d2` and `d3` are empty.
async fn cluster(n_nodes: usize) -> (TestCluster, Control) {
    let mut cluster = TestCluster::prepare(n_nodes, &["d0", "d1", "d2", "d3"]);
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }, \
                      { from = 524288, database = \"d1\" }]\n";
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let control = operator::connect(&cluster, 0).await;
    (cluster, control)
}

/// A move that waits for approval.
fn request(id: &str, from: u32, target: &str) -> StartRepartitionRequest {
    StartRepartitionRequest {
        operation_id: id.to_owned(),
        operation: RepartitionOperation::Move.into(),
        from,
        target_database: target.to_owned(),
        manual_cutover: true,
        concurrent_max: 2,
        ..Default::default()
    }
}

async fn approve(control: &mut Control, id: &str, rollback_window_seconds: u32, rollback: bool) {
    let request = UpdateRepartitionRequest {
        operation_id: id.to_owned(),
        approved: true,
        rollback_window_seconds,
        rollback,
        ..Default::default()
    };
    let reply = control.update_repartition(request).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
}

#[tim_macros::scenario]
async fn moves_overlap_under_chat_and_a_rollback_window_holds_up_only_its_databases() {
    let (cluster, mut control) = cluster(2).await;
    let pairs = (0..4).map(|number| Pair::begin(&cluster, number, Duration::from_millis(200)));
    let pairs = futures::future::join_all(pairs).await;
    more_of_each(&pairs, 2).await;
    let reversible = StartRepartitionRequest {
        rollback_window_seconds: 3_600,
        ..request("lower", 0, "d2")
    };
    assert_eq!(start(&mut control, reversible).await, None);
    let alone = StartRepartitionRequest {
        concurrent_max: 0,
        ..request("upper", HALF, "d3")
    };
    for queued in [alone, request("upper", HALF, "d2")] {
        assert_eq!(start(&mut control, queued).await.as_deref(), Some("TIM-R103"));
    }
    assert_eq!(start(&mut control, request("upper", HALF, "d3")).await, None);
    for id in ["lower", "upper"] {
        until(&mut control, id, |found| {
            found.phase() == ReadyToCutOver && found.n_rows_copied > 0
        })
        .await;
    }
    let lists_both = |status: &serde_json::Value| {
        status["repartition"]["operationId"] == "lower"
            && status["concurrentRepartitions"][0]["operationId"] == "upper"
    };
    cluster.until_status(1, "both repartitions", lists_both).await;

    approve(&mut control, "lower", 3_600, false).await;
    until_phase(&mut control, "lower", Switched).await;
    approve(&mut control, "upper", 0, false).await;
    until_phase(&mut control, "upper", Succeeded).await;
    more_of_each(&pairs, 2).await;
    assert_eq!(start(&mut control, request("back", HALF, "d1")).await, None);
    approve(&mut control, "back", 0, false).await;
    approve(&mut control, "lower", 3_600, true).await;
    assert_eq!(
        until_phase(&mut control, "back", Succeeded)
            .await
            .serving_database,
        "d1"
    );
    assert_eq!(
        until_phase(&mut control, "lower", RolledBack)
            .await
            .serving_database,
        "d0"
    );
    more_of_each(&pairs, 2).await;
    for (number, pair) in pairs.into_iter().enumerate() {
        pair.check_stored(&cluster, number).await;
    }
}

#[tim_macros::scenario]
async fn rewind_ends_only_the_move_that_it_involves_and_keeps_the_copy_of_the_other() {
    let (cluster, mut control) = cluster(1).await;
    for number in 0..4 {
        cluster
            .friends(&format!("a{number}"), &format!("b{number}"))
            .await;
    }
    let file = |name: &str| cluster.directory.path().join(format!("data/{name}.db"));
    let accounts = |name| crate::support::sqlite::query(&file(name), "SELECT 1 FROM tim_account").len();
    let upper_accounts = accounts("d1");
    await_writers(&file("d0"), 1).await;
    let snapshot = Snapshot::take(&file("d0")).await;
    for (id, from, target) in [("lower", 0, "d2"), ("upper", HALF, "d3")] {
        assert_eq!(start(&mut control, request(id, from, target)).await, None);
        until_phase(&mut control, id, ReadyToCutOver).await;
    }

    snapshot.promote().await;
    acknowledge(&cluster, await_scanned(&cluster, 0).await).await;
    let failed = until_phase(&mut control, "lower", Failed).await;
    assert_eq!(failed.cause.unwrap().code, "TIM-R129");
    approve(&mut control, "upper", 0, false).await;
    until_phase(&mut control, "upper", Succeeded).await;
    assert!(upper_accounts > 0 && accounts("d3") == upper_accounts);

    // New repartitions wait for the cleanup, which has waited for the other move.
    let mut wait = Wait::start();
    while let Some(code) = start(&mut control, request("again", 0, "d2")).await {
        assert!(wait.continues(), "{code}");
    }
    approve(&mut control, "again", 0, false).await;
    until_phase(&mut control, "again", Succeeded).await;
}
