//! A repartition is cancelled while its target cannot delete the copy.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::{TestCluster, operator, sqlite};
use serde_json::Value;
use std::time::Duration;
use tim_proto::control::v1::{CancelRepartitionRequest, RepartitionPhase, StartRepartitionRequest};

const SETTINGS: &str = "[accounts.deletion]\nsettle_seconds = 1\n\
    [partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
const REFUSE_DELETIONS: &str =
    "CREATE TRIGGER refuse BEFORE DELETE ON tim_message BEGIN SELECT RAISE(ABORT, 'refused'); END";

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
