//! The current build finishes a repair that a release has begun.

use super::super::lost_accounts::{
    QUICK_DELETION, can_register, is_in_d1_with_chat_in_d0, next_owner_starts_afresh, person_in_d1,
};
use super::released_apps::prepare_archive;
use super::{Build, start};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, sqlite};
use serde_json::Value;
use tim_test_support::fixture;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the released node; run `e2e/test-all.sh upgrade`"]
async fn full_rolling_upgrade_in_the_middle_of_a_repair() {
    // After the scan, the lost account is reserved.
    for is_scanned in [false, true] {
        let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
        start(&mut cluster, &[Build::Released]).await;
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

        QUICK_DELETION.clone_into(&mut cluster.extra);
        cluster.write_configs();
        start(&mut cluster, &[Build::Current]).await;
        let epoch = await_scanned(&cluster, 0).await;
        assert_eq!(cluster.status(0).await["rewind"]["lostAccounts"], 1);
        assert!(!can_register(&cluster, &name).await);
        acknowledge(&cluster, epoch).await;
        let mut friend = cluster.person_with_id(0, "friend", &friend.id).await;
        next_owner_starts_afresh(&cluster, &name, &mut friend, &lost.id).await;
    }
}

/// `e2e/fixtures/generator/interrupted.py` has the scenario. These rewinds have no record, and their scan
/// leaves a tombstone for each lost account.
#[tim_macros::scenario]
async fn released_repair_completes_before_and_after_its_scan() {
    for (archive, is_scanned) in [("repair-begun", false), ("repair-scanned", true)] {
        for release in fixture::releases_with(archive).unwrap() {
            let (mut cluster, facts) = prepare_archive(&release, archive, &["d0", "d1"]);
            let data = cluster.directory.path().join("data");
            let has_task = sqlite::sum(&data, "SELECT COUNT(*) FROM tim_account_deletion") > 0;
            assert_eq!(has_task, is_scanned);
            let friend_id = &facts["friend"];
            let (name, id) = facts
                .iter()
                .find(|(name, id)| name.starts_with("user") && is_in_d1_with_chat_in_d0(id, friend_id))
                .unwrap();

            QUICK_DELETION.clone_into(&mut cluster.extra);
            cluster.run_all().await;
            let epoch = await_scanned(&cluster, 0).await;
            assert_eq!(epoch.to_string(), facts["rewind_epoch"]);
            assert!(!can_register(&cluster, name).await);
            acknowledge(&cluster, epoch).await;
            let mut friend = cluster.person_with_id(0, "friend", friend_id).await;
            next_owner_starts_afresh(&cluster, name, &mut friend, id).await;
        }
    }
}
