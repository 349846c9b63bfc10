//! A range arrives at a MariaDB server that acknowledges commits before it flushes them.

#![allow(clippy::unwrap_used, reason = "tests")]

use super::lost_commits::RARE_FLUSHES;
use super::refills::lose;
use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{Control, await_control_group, split_request, start, until, until_phase};
use crate::support::rewind::{acknowledge, await_scanned};
use crate::support::{TestCluster, eventually, operator, replace_file};
use serde_json::json;
use tim_proto::control::v1::{
    Repartition, RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest,
};

struct Setup {
    cluster: TestCluster,
    server: Server,
    control: Control,
    bob: String,
}

impl Setup {
    /// Starts a node with all slots and one message in d0. `name` is on MariaDB, and the other on SQLite.
    async fn new(name: &str) -> Self {
        let mut server = Server::start_on_disk(Kind::MariaDb).unwrap();
        server.restart_with(&RARE_FLUSHES).unwrap();
        let dsn = server.dsn(&server.create_database().unwrap());
        let mut cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
        replace_file(&cluster.directory.path().join("dsn").join(name), &dsn);
        cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
        cluster.run_all().await;
        await_control_group(&cluster).await;
        let is_migrated = |_, body: &str| {
            let is_done = |line: &&str| line.starts_with("tim_migration_pending") && line.ends_with(" 0");
            body.lines().filter(is_done).count() == 2
        };
        cluster
            .until(0, "/metrics", "no pending migration", is_migrated)
            .await;
        let (_, bob) = cluster.friends("alice", "bob").await;
        let control = operator::connect(&cluster, 0).await;
        let it = Self {
            cluster,
            server,
            control,
            bob,
        };
        // This disables the reserve, whose release would flush the log.
        it.set("innodb_file_per_table = 0");
        it.send("old").await;
        it
    }

    /// Sends a text from alice to bob. Returns their history, newest first.
    async fn send(&self, text: &str) -> Vec<String> {
        let mut alice = Box::pin(self.cluster.login(0, "alice")).await;
        alice.offline().await;
        alice.send_text(&self.bob, text).await;
        let history = texts(alice.newest(DIRECT_HISTORY, &self.bob, 10).await);
        alice.close().await;
        history
    }

    fn set(&self, setting: &str) {
        self.server.sql(&format!("SET GLOBAL {setting}")).unwrap();
    }

    /// Lets the server flush until a split is ready to cut over, and approves that.
    async fn cut_over_without_a_flush(&mut self, flush_setting: u8) {
        self.set(&format!("innodb_flush_log_at_trx_commit = {flush_setting}"));
        let split = StartRepartitionRequest {
            manual_cutover: true,
            ..split_request("split", 1, 2_000)
        };
        let refusal = start(&mut self.control, split.clone()).await;
        assert!(format!("{refusal:?}").contains("TIM-S248"), "{refusal:?}");
        self.cluster.accept_commit_loss("d1");
        assert_eq!(start(&mut self.control, split).await, None);
        assert_eq!(self.reach_flush().await.phase(), RepartitionPhase::Preparing);
        self.set("innodb_flush_log_at_timeout = 1");
        until_phase(&mut self.control, "split", RepartitionPhase::ReadyToCutOver).await;
        self.set("innodb_flush_log_at_timeout = 2700");
        let approval = UpdateRepartitionRequest {
            operation_id: "split".to_owned(),
            approved: true,
            ..Default::default()
        };
        let reply = self.control.update_repartition(approval).await.unwrap();
        assert_eq!(reply.into_inner().cause, None);
    }

    /// Waits until the repartition waits for a flush, or has ended.
    async fn reach_flush(&mut self) -> Repartition {
        let has_reached = |found: &Repartition| {
            found.finished_unix_ms > 0 || found.cause.iter().any(|cause| cause.code == "TIM-R135")
        };
        until(&mut self.control, "split", has_reached).await
    }

    /// Kills the server, and checks that no message from before the move is lost.
    async fn crash(mut self) {
        self.server.crash().unwrap();
        self.server.restart().unwrap();
        let epoch = await_scanned(&self.cluster, 0).await;
        let ended = until(&mut self.control, "split", |found| found.finished_unix_ms > 0).await;
        assert_eq!(ended.phase(), RepartitionPhase::Failed, "{ended:?}");
        acknowledge(&self.cluster, epoch).await;
        assert_eq!(self.send("new").await, ["new", "old"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn source_takes_the_range_back_from_a_target_that_crashes_before_its_flush() {
    let mut it = Box::pin(Setup::new("d1")).await;
    it.cut_over_without_a_flush(0).await;
    it.reach_flush().await;
    Box::pin(it.crash()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn target_keeps_the_range_if_the_source_crashes_before_it_has_flushed_a_rollback() {
    let mut it = Box::pin(Setup::new("d0")).await;
    let split = StartRepartitionRequest {
        rollback_window_seconds: 3_600,
        ..split_request("split", 1, 2_000)
    };
    assert_eq!(start(&mut it.control, split).await, None);
    until_phase(&mut it.control, "split", RepartitionPhase::Switched).await;
    it.set("innodb_flush_log_at_trx_commit = 0");
    let rollback = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        rollback_window_seconds: 3_600,
        rollback: true,
        ..Default::default()
    };
    let reply = it.control.update_repartition(rollback).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    it.reach_flush().await;
    Box::pin(it.crash()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn cleanup_begins_once_the_target_has_flushed() {
    let mut it = Box::pin(Setup::new("d1")).await;
    it.cut_over_without_a_flush(2).await;
    assert_eq!(it.reach_flush().await.phase(), RepartitionPhase::Cleaning);
    it.set("innodb_flush_log_at_timeout = 1");
    until_phase(&mut it.control, "split", RepartitionPhase::Succeeded).await;
    assert_eq!(it.send("new").await, ["new", "old"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn server_that_does_not_flush_is_refilled_only_once_that_is_accepted() {
    let server = Server::start(Kind::MariaDb).unwrap();
    server
        .sql("SET GLOBAL innodb_flush_log_at_trx_commit = 2")
        .unwrap();
    let dsn = server.dsn(&server.create_database().unwrap());
    let cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
    let site = Box::pin(Administered::start_on(cluster, "")).await;
    Box::pin(lose(&site.cluster, 1)).await;
    replace_file(&site.cluster.directory.path().join("dsn/d1"), &dsn);
    let path = "/cluster/refill";
    let request = json!({"database": "d1", "acceptLoss": true, "dryRun": true});
    eventually("the refusal", async || {
        site.api("POST", path, request.clone()).await.1["code"] == "TIM-S248"
    })
    .await;
    site.cluster.accept_commit_loss("d1");
    eventually("the plan", async || {
        site.api("POST", path, request.clone()).await.1["state"] == "planned"
    })
    .await;
}
