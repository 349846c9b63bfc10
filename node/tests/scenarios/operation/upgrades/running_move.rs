//! A repartition that the released nodes have begun outlasts their upgrade.

use super::staff::Staff;
use super::traffic::Traffic;
use super::{Build, NEWEST, roll, start, until_level};
use crate::support::repartition::{self, await_control_group, split_request, until, until_phase};
use crate::support::{TestCluster, operator};
use tim_proto::control::v1::{RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_lets_a_split_of_the_release_complete() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let staff = Staff::configure(&mut cluster).await;
    cluster.write_configs();
    start(&mut cluster, &[Build::Released; 3]).await;
    await_control_group(&cluster).await;
    let mut traffic = Box::pin(Traffic::begin(&cluster, staff)).await;
    traffic.more().await;
    // It is copying when the upgrade begins, and cannot end before it.
    let split = StartRepartitionRequest {
        rows_per_second: 1,
        manual_cutover: true,
        ..split_request("split", 1, 2_000)
    };
    let mut control = operator::connect(&cluster, 0).await;
    assert_eq!(repartition::start(&mut control, split).await, None);
    until(&mut control, "split", |found| found.n_rows_copied > 0).await;

    roll(&mut cluster, &mut traffic, &[2, 1, 0], Build::Current).await;
    until_level(&cluster, 0, NEWEST).await;
    await_control_group(&cluster).await;
    let approval = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        approved: true,
        ..Default::default()
    };
    let mut control = operator::connect(&cluster, 0).await;
    let reply = control.update_repartition(approval).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    let done = until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    assert_eq!(
        (done.serving_database.as_str(), done.n_rows_mismatched),
        ("d1", 0)
    );
    traffic.more().await;
    Box::pin(traffic.check(&cluster)).await;
}
