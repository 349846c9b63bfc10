//! The current build finishes a repair that a release has begun.

use super::super::lost_accounts::{QUICK_DELETION, can_register, next_owner_starts_afresh, person_in_d1};
use super::{Build, LAST_RELEASE, RELEASE_0_4, RELEASE_0_5, RELEASE_0_6, Release, start};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, sqlite};
use serde_json::Value;
use tim_core::feature::Feature;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_in_the_middle_of_a_repair() {
    upgrade_during_repair(LAST_RELEASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_from_0_6_in_the_middle_of_a_repair() {
    upgrade_during_repair(RELEASE_0_6).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_from_0_5_in_the_middle_of_a_repair() {
    upgrade_during_repair(RELEASE_0_5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_from_0_4_in_the_middle_of_a_repair() {
    upgrade_during_repair(RELEASE_0_4).await;
}

async fn upgrade_during_repair(release: Release) {
    // After the scan, the lost account is reserved. With 0.4.0, it is between the two passes of its deletion.
    for is_scanned in [false, true] {
        let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
        start(&mut cluster, &[Build::Released(release)]).await;
        let mut friend = cluster.person(0, "friend").await;
        let data = cluster.directory.path().join("data");
        let snapshot = Snapshot::take(&data.join("d1.db")).await;
        let (name, mut lost) = person_in_d1(&cluster, "lost", &friend.id).await;
        lost.befriend(&mut friend).await;
        friend.send_text(&lost.id, "private").await;
        snapshot.promote().await;
        let is_reached = |status: &Value| status["rewind"]["repaired"] == is_scanned;
        cluster.until_status(0, "the repair", is_reached).await;
        cluster.kill(0);
        let has_task = sqlite::sum(&data, "SELECT COUNT(*) FROM tim_account_deletion") > 0;
        assert_eq!(has_task, is_scanned);
        let is_deleting = has_task && !release.enables(Feature::RewindRecords);

        QUICK_DELETION.clone_into(&mut cluster.extra);
        cluster.write_configs();
        start(&mut cluster, &[Build::Current]).await;
        let epoch = await_scanned(&cluster, 0).await;
        if !is_deleting {
            assert_eq!(cluster.status(0).await["rewind"]["lostAccounts"], 1);
            assert!(!can_register(&cluster, &name).await);
            acknowledge(&cluster, epoch).await;
        }
        let mut friend = cluster.person_with_id(0, "friend", &friend.id).await;
        next_owner_starts_afresh(&cluster, &name, &mut friend, &lost.id).await;
    }
}
