//! Withdrawals of access and erasures outlive a restore or a rewind. The reference model's rewinds cover the
//! withdrawals in conversations.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::raw::auth;
use crate::support::rewind::{Snapshot, accept_incomplete_log, await_scanned};
use crate::support::{TestCluster, eventually};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tempfile::TempDir;

const NAMES: [&str; 5] = ["alice", "bob", "banned", "deleted", "reset"];

/// A cluster with the accounts of [`NAMES`], and two messages from Alice to Bob.
struct Original {
    it: Administered,
    ids: Vec<String>,
    mids: [i64; 2],
    backups: TempDir,
}

impl Original {
    async fn start(nodes: usize) -> Self {
        let backups = TempDir::new().unwrap();
        let it = Box::pin(Administered::start(nodes, &section(backups.path()))).await;
        let (alice, bob) = it.cluster.friends("alice", "bob").await;
        let mut ids = vec![alice, bob];
        for name in &NAMES[2..] {
            ids.push(it.cluster.register(0, name).await);
        }
        let mut alice = it.cluster.login(0, "alice").await;
        let mids = [
            alice.says(&ids[1], "kept").await,
            alice.says(&ids[1], "erased").await,
        ];
        alice.close().await;
        Self {
            it,
            ids,
            mids,
            backups,
        }
    }

    fn back_up(&self) -> PathBuf {
        let place = self.backups.path().join("monday");
        self.it.cluster.subcommand(&["backup", "--to"], &place).unwrap();
        place
    }

    async fn change(&self, method: &str, account: usize, path: &str, body: Value) {
        let path = format!("/accounts/{}{path}", self.ids[account]);
        let (status, body) = self.it.api(method, &path, body).await;
        assert!(status < 300, "{method} {path}: {body}");
    }

    async fn withdraw(&self) {
        let mut alice = self.it.cluster.login(0, "alice").await;
        alice.revoke(&self.ids[1], self.mids[1]).await;
        alice.close().await;
        self.change("PUT", 2, "/block", json!({"seconds": 86_400})).await;
        self.change("DELETE", 3, "", Value::Null).await;
        self.change("PUT", 4, "/password", json!({"password": "another secret"}))
            .await;
    }

    async fn assert_withdrawn(&self, cluster: &TestCluster) {
        eventually("the databases open", async || {
            admits(cluster, "reset", "another secret").await
        })
        .await;
        for name in &NAMES[2..] {
            assert!(!admits(cluster, name, "secret").await, "{name}");
        }
        let mut bob = cluster.login(0, "bob").await;
        assert_eq!(bob.history_with(&self.ids[0]).await, self.mids[..1]);
    }

    /// Restores a backup into another layout, and does not approve it.
    fn restore(&self, place: &Path) -> TestCluster {
        let mut restored = TestCluster::prepare(1, &["d0", "d1"]);
        restored.extra = section(self.backups.path());
        restored.subcommand(&["restore", "--from"], place).unwrap();
        restored.approves_restore.store(false, Ordering::Relaxed);
        restored
    }

    async fn snapshots(&self) -> Vec<Snapshot> {
        let cluster = &self.it.cluster;
        let mut snapshots = Vec::new();
        for name in &cluster.databases {
            let file = cluster.directory.path().join(format!("data/{name}.db"));
            snapshots.push(Snapshot::take(&file).await);
        }
        snapshots
    }

    /// Returns the names of the objects in the log beside the backups, without the records of restores.
    fn copied(&self) -> BTreeSet<PathBuf> {
        let logs = std::fs::read_dir(self.backups.path().join(".withdrawals")).unwrap();
        let logs = logs.map(|log| log.unwrap().path());
        let logs = logs.filter(|log| log.extension().is_none());
        let objects = logs.flat_map(|log| std::fs::read_dir(log).unwrap());
        objects.map(|object| object.unwrap().path()).collect()
    }
}

fn section(backups: &Path) -> String {
    format!("[backup]\ndirectory = {backups:?}\n")
}

async fn admits(cluster: &TestCluster, name: &str, password: &str) -> bool {
    cluster.try_login(0, &auth(name, password)).await.is_ok()
}

#[tim_macros::scenario]
async fn restart_at_a_level_that_allows_a_rollback_leaves_a_gap() {
    let backups = TempDir::new().unwrap();
    let held = section(backups.path()) + "[upgrade]\nhold_feature_level = 7\n";
    let mut original = TestCluster::start_with(1, &["d0"], &held).await;
    original.register(0, "alice").await;
    let place = backups.path().join("monday");
    original.subcommand(&["backup", "--to"], &place).unwrap();
    original.terminate(0).await;
    original.advance(Duration::from_secs(60)).await;
    original.run(0).await;
    original.terminate(0).await;

    let mut restored = TestCluster::prepare(1, &["d0"]);
    restored.extra = held;
    restored.subcommand(&["restore", "--from"], &place).unwrap();
    restored.approves_restore.store(false, Ordering::Relaxed);
    restored.spawn(0);
    restored.until_text(0, "/status", "TIM-S221").await;
}

#[tim_macros::scenario]
async fn only_the_first_restore_after_a_clean_stop_needs_no_approval() {
    let mut original = Original::start(1).await;
    let place = original.back_up();
    original.withdraw().await;
    let has_logged = |_, metrics: &str| {
        let mut lines = metrics.lines();
        lines.any(|line| line.starts_with("tim_withdrawal_log_records") && !line.ends_with(" 0"))
    };
    let cluster = &mut original.it.cluster;
    cluster.until(0, "/metrics", "a logged record", has_logged).await;
    cluster.terminate(0).await;

    let mut restored = original.restore(&place);
    restored.run_all().await;
    original.assert_withdrawn(&restored).await;
    assert_eq!(restored.status(0).await["rewind"]["acknowledged"], false);

    // Its records have not reached the original's log, as under another cluster ID.
    restored.terminate(0).await;
    let mut again = original.restore(&place);
    again.spawn(0);
    again.until_text(0, "/status", "TIM-S221").await;
}

#[tim_macros::scenario]
async fn copy_beside_its_original_needs_approval_and_leaves_its_log_alone() {
    let original = Original::start(1).await;
    let place = original.back_up();
    original.withdraw().await;
    original.it.cluster.advance(Duration::from_secs(5)).await;
    original.it.cluster.pause(0);
    let before = original.copied();

    let mut copy = original.restore(&place);
    copy.spawn(0);
    copy.until_text(0, "/status", "TIM-S221").await;
    copy.ready(0).await;
    assert!(!admits(&copy, "alice", "secret").await);
    accept_incomplete_log(&copy, 0).await;
    original.assert_withdrawn(&copy).await;
    copy.terminate(0).await;
    assert_eq!(original.copied(), before);
    original.it.cluster.resume(0);
}

#[tim_macros::scenario]
async fn peer_repeats_a_dead_nodes_withdrawals_and_keeps_later_grants() {
    let mut original = Original::start(2).await;
    original
        .change("PUT", 1, "/block", json!({"seconds": 86_400}))
        .await;
    original.change("DELETE", 1, "/block", Value::Null).await;
    original
        .change("PUT", 0, "/password", json!({"password": "an earlier secret"}))
        .await;
    let mut alice = original
        .it
        .cluster
        .try_login(0, &auth("alice", "an earlier secret"))
        .await
        .unwrap();
    alice.change_password("an earlier secret", "secret").await;
    alice.close().await;
    let snapshots = original.snapshots().await;
    original.withdraw().await;

    // The admin API's node, which has logged them, ends with the databases' servers.
    original.it.cluster.kill(0);
    for snapshot in &snapshots {
        snapshot.promote().await;
    }
    let cluster = &mut original.it.cluster;
    await_scanned(cluster, 0).await;
    cluster.run(0).await;
    original.assert_withdrawn(&original.it.cluster).await;
    assert!(admits(&original.it.cluster, "alice", "secret").await);
}

#[tim_macros::scenario]
async fn node_that_was_cut_off_before_it_failed_leaves_the_log_incomplete() {
    let mut original = Original::start(3).await;
    let snapshots = original.snapshots().await;
    for peer in [1, 2] {
        original.it.cluster.cut(0, peer);
    }
    original.it.cluster.advance(Duration::from_secs(10)).await;
    original
        .change("PUT", 2, "/block", json!({"seconds": 86_400}))
        .await;
    let cluster = &mut original.it.cluster;
    cluster.kill(0);
    for peer in [1, 2] {
        cluster.heal(0, peer);
    }
    for snapshot in &snapshots {
        snapshot.promote().await;
    }
    cluster.until_text(1, "/status", "TIM-S221").await;

    cluster.run(0).await;
    let cluster = &original.it.cluster;
    eventually("the databases open", async || {
        cluster.status(0).await["rewind"]["awaitsReplay"] == false && admits(cluster, "alice", "secret").await
    })
    .await;
    assert!(!admits(cluster, "banned", "secret").await);
}
