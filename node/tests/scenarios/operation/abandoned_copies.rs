//! Erasure reaches the copies that repartitions keep, and is complete only then.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::{TestCluster, eventually, operator, sqlite};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use tim_proto::control::v1::{
    CancelRepartitionRequest, RepartitionHold, RepartitionOperation, RepartitionPhase,
    StartRepartitionRequest, UpdateRepartitionRequest,
};

const SETTINGS: &str = "[accounts.deletion]\nsettle_seconds = 1\n\
    [partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
const REFUSE_DELETIONS: &str =
    "CREATE TRIGGER refuse BEFORE DELETE ON tim_message BEGIN SELECT RAISE(ABORT, 'refused'); END";
const REFUSE_UNLISTING: &str = "CREATE TRIGGER refuse BEFORE DELETE ON tim_account_conversation BEGIN SELECT RAISE(ABORT, 'refused'); END";
const WINDOW_SECONDS: u32 = 86_400;

#[tim_macros::scenario]
async fn erasure_is_complete_only_once_the_nodes_have_deleted_an_abandoned_copy() {
    let mut it = Administered::start_on(TestCluster::prepare(1, &["d0", "d1"]), SETTINGS).await;
    await_control_group(&it.cluster).await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let mut sender = it.cluster.login(0, "alice").await;
    sender.send_text(&bob, "secret").await;
    sender.close().await;
    let mut control = operator::connect(&it.cluster, 0).await;
    let manual = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, manual).await, None);
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    let target = it.cluster.directory.path().join("data/d1.db");
    let count = |table: &str| sqlite::query(&target, &format!("SELECT 1 FROM {table}")).len();
    sqlite::query(&target, REFUSE_DELETIONS);
    let cancel = CancelRepartitionRequest {
        operation_id: "split".to_owned(),
    };
    let reply = control.cancel_repartition(cancel).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    until_phase(&mut control, "split", RepartitionPhase::Cancelled).await;

    // The node's memory must not be the only record.
    it.cluster.kill(0);
    it.cluster.run(0).await;
    let (code, body) = it.api("DELETE", &format!("/accounts/{alice}"), Value::Null).await;
    assert!(code < 300, "{body}");
    it.cluster.advance(Duration::from_secs(30)).await;
    assert_ne!(count("tim_message"), 0);
    let (_, listed) = it.get(0, "/deletions").await;
    assert_eq!(listed["deletions"].as_array().unwrap().len(), 1, "{listed}");
    it.cluster.until_text(0, "/status", "TIM-R136").await;

    sqlite::query(&target, "DROP TRIGGER refuse");
    it.await_deletions(0).await;
    for table in ["tim_message", "tim_account", "tim_fence", "tim_copy"] {
        assert_eq!(count(table), 0, "{table}");
    }
    let is_resolved = |_, body: &str| !body.contains("TIM-R136");
    it.cluster.until(0, "/status", "no copy", is_resolved).await;
}

#[tim_macros::scenario]
async fn erasure_reaches_the_copy_of_a_waiting_move_and_of_a_rollback_window() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0", "d1"]), SETTINGS).await;
    await_control_group(&it.cluster).await;
    let mut pairs = Vec::new();
    for (one, other) in [("alice", "bob"), ("carol", "dave")] {
        let pair = it.cluster.friends(one, other).await;
        let mut sender = it.cluster.login(0, one).await;
        sender.send_text(&pair.1, "secret").await;
        sender.close().await;
        pairs.push(pair);
    }
    let mut control = operator::connect(&it.cluster, 0).await;
    let manual = StartRepartitionRequest {
        manual_cutover: true,
        rollback_window_seconds: WINDOW_SECONDS,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, manual).await, None);
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    let [source, target] =
        ["d0", "d1"].map(|name| it.cluster.directory.path().join(format!("data/{name}.db")));
    let count = |file: &Path| sqlite::query(file, "SELECT 1 FROM tim_account_conversation").len();
    let before = count(&source);
    assert_eq!(count(&target), before);

    // The source's rows go at once, but a copy that keeps them keeps the deletion pending.
    sqlite::query(&target, REFUSE_UNLISTING);
    let (code, body) = it
        .api("DELETE", &format!("/accounts/{}", pairs[0].0), Value::Null)
        .await;
    assert!(code < 300, "{body}");
    it.cluster.advance(Duration::from_secs(10)).await;
    assert!(count(&source) < before);
    assert_eq!(count(&target), before);
    let (_, listed) = it.get(0, "/deletions").await;
    assert_eq!(listed["deletions"].as_array().unwrap().len(), 1, "{listed}");
    sqlite::query(&target, "DROP TRIGGER refuse");
    it.await_deletions(0).await;
    let before = count(&source);
    eventually("the copy follows", async || count(&target) == before).await;

    let approval = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        approved: true,
        rollback_window_seconds: WINDOW_SECONDS,
        ..Default::default()
    };
    let reply = control.update_repartition(approval).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    until_phase(&mut control, "split", RepartitionPhase::Switched).await;
    let (code, body) = it
        .api("DELETE", &format!("/accounts/{}", pairs[1].0), Value::Null)
        .await;
    assert!(code < 300, "{body}");
    it.await_deletions(0).await;
    assert!(count(&source) < before);
    eventually("the reverse copy follows", async || {
        count(&source) == count(&target)
    })
    .await;
}

#[tim_macros::scenario]
async fn erasure_resumes_a_held_cleanup_and_is_complete_only_after_it() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0", "d1"]), SETTINGS).await;
    await_control_group(&it.cluster).await;
    let (alice, _) = it.cluster.friends("alice", "bob").await;
    let mut control = operator::connect(&it.cluster, 0).await;
    let reversible = StartRepartitionRequest {
        rollback_window_seconds: WINDOW_SECONDS,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, reversible).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Switched).await;
    let close_and_hold = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        hold: RepartitionHold::Copy.into(),
        ..Default::default()
    };
    let reply = control.update_repartition(close_and_hold).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    until_phase(&mut control, "split", RepartitionPhase::Cleaning).await;
    let source = it.cluster.directory.path().join("data/d0.db");
    let accounts = || sqlite::query(&source, "SELECT 1 FROM tim_account WHERE slot > 0").len();
    it.cluster.advance(Duration::from_secs(20)).await;
    assert_eq!(accounts(), 2);

    let (code, body) = it.api("DELETE", &format!("/accounts/{alice}"), Value::Null).await;
    assert!(code < 300, "{body}");
    it.await_deletions(0).await;
    assert_eq!(accounts(), 0);
}

#[tim_macros::scenario]
async fn removing_a_lost_source_ends_its_cleanup_and_the_deletions_that_wait() {
    let mut it = Administered::start_on(TestCluster::prepare(1, &["d0", "d1"]), SETTINGS).await;
    await_control_group(&it.cluster).await;
    let (alice, _) = it.cluster.friends("alice", "bob").await;
    sqlite::query(&it.cluster.directory.path().join("data/d0.db"), REFUSE_UNLISTING);
    let mut control = operator::connect(&it.cluster, 0).await;
    let everything = StartRepartitionRequest {
        operation: RepartitionOperation::Move.into(),
        ..split_request("move", 0, 0)
    };
    assert_eq!(start(&mut control, everything).await, None);
    until_phase(&mut control, "move", RepartitionPhase::Cleaning).await;
    let (code, body) = it.api("DELETE", &format!("/accounts/{alice}"), Value::Null).await;
    assert!(code < 300, "{body}");
    it.cluster.advance(Duration::from_secs(10)).await;
    let (_, listed) = it.get(0, "/deletions").await;
    assert_eq!(listed["deletions"].as_array().unwrap().len(), 1, "{listed}");

    it.cluster.kill(0);
    it.cluster.databases.remove(0);
    it.cluster.extra = it.cluster.extra.replace("\"d0\"", "\"d1\"");
    it.cluster.run(0).await;
    let mut control = operator::connect(&it.cluster, 0).await;
    until_phase(&mut control, "move", RepartitionPhase::Succeeded).await;
    it.await_deletions(0).await;
}
