//! The restore drills, as far as nodes decide them. The test does the operator's part, and makes all changes
//! in each drill.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use super::refills::{back_up, lose, refill};
use super::wrong_databases::{ALL_IN_D0, file};
use crate::support::administered::Administered;
use crate::support::raw::auth;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::rewind::{acknowledge, await_scanned};
use crate::support::{TestCluster, eventually, operator, replace_file};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tempfile::TempDir;
use tim_core::placement::SLOT_COUNT;
use tim_proto::control::v1::{RepartitionPhase, StartRepartitionRequest};
use tim_test_support::drill::{CHANGES, Change, Door, Drill, Lost, People, Shape, Step, Way};
use tim_wire::TimAuth;

const DATABASES: [&str; 2] = ["d0", "d1"];
/// Longer than a node takes to copy its withdrawal log beside the backups.
const LOG_COPIED: Duration = Duration::from_secs(5);

impl Door for Administered {
    async fn call(
        &self,
        token: Option<&str>,
        request: (&str, &str),
        body: Value,
    ) -> anyhow::Result<(u16, Value)> {
        let token = token.unwrap_or(&self.admin);
        Ok(self.cluster.admin_call(0, token, request, body).await)
    }

    async fn admits(&self, name: &str, password: &str) -> anyhow::Result<bool> {
        let login = TimAuth {
            domain: None,
            ..auth(name, password)
        };
        let Ok(session) = self.cluster.try_login(0, &login).await else {
            return Ok(false);
        };
        session.close().await;
        Ok(true)
    }
}

fn sections(drill: Drill, backups: &Path) -> String {
    let is_one = matches!(drill.shape, Shape::Grown | Shape::Moving);
    let layout = if is_one { ALL_IN_D0 } else { "" };
    format!("{layout}[backup]\ndirectory = {backups:?}\n")
}

/// Moves half of d0 to d1, as far as a phase.
async fn split(cluster: &TestCluster, phase: RepartitionPhase) {
    let mut control = Box::pin(operator::connect(cluster, 0)).await;
    let request = StartRepartitionRequest {
        manual_cutover: phase == RepartitionPhase::ReadyToCutOver,
        ..split_request("split", SLOT_COUNT / 2, 2_000)
    };
    assert_eq!(start(&mut control, request).await, None);
    until_phase(&mut control, "split", phase).await;
}

async fn pack(cluster: &mut TestCluster) {
    cluster.storage = "pack_after_days = 30\n";
    cluster.terminate(0).await;
    cluster.run(0).await;
    let has_packed =
        |index: usize, status: &Value| status["databases"][index]["history"]["packed"].as_u64() > Some(0);
    let is_packed = |status: &Value| has_packed(0, status) || has_packed(1, status);
    cluster.until_status(0, "the packing", is_packed).await;
}

/// Waits until the status names a copy as such, or no longer does.
async fn until_copy(it: &Administered, is_copy: bool) {
    eventually("the advice about a copy", async || {
        let (_, advised) = it.api("GET", "/cluster", Value::Null).await;
        let status = it.cluster.status(0).await;
        format!("{advised}{status}").contains("TIM-N285") == is_copy
    })
    .await;
}

async fn until_replayed(cluster: &TestCluster) {
    let is_open = |status: &Value| {
        let is_lost = (0..DATABASES.len()).any(|index| status["databases"][index]["lost"] == true);
        status["ready"] == true && status["rewind"]["awaitsReplay"] != true && !is_lost
    };
    cluster.until_status(0, "open databases", is_open).await;
}

struct Run {
    drill: Drill,
    it: Administered,
    people: People,
    backups: TempDir,
    place: PathBuf,
    restores: usize,
    /// The latest rewind's epoch, or 0.
    epoch: u64,
}

impl Run {
    async fn before_the_loss(drill: Drill) -> Self {
        let backups = TempDir::new().unwrap();
        let mut it = Box::pin(Administered::start(1, &sections(drill, backups.path()))).await;
        let people = Box::pin(People::create(&it)).await.unwrap();
        // It keeps the partition map, which a restarted node cannot read from a lost database.
        Box::pin(await_control_group(&it.cluster)).await;
        match drill.shape {
            Shape::Grown => Box::pin(split(&it.cluster, RepartitionPhase::Succeeded)).await,
            Shape::Packed => Box::pin(pack(&mut it.cluster)).await,
            Shape::Own | Shape::Managed | Shape::Moving => {}
        }
        let place = Box::pin(back_up(&it.cluster, "monday")).await.place.into();
        Box::pin(people.withdraw(&it, &CHANGES)).await.unwrap();
        if drill.shape == Shape::Moving {
            Box::pin(split(&it.cluster, RepartitionPhase::ReadyToCutOver)).await;
        }
        Self {
            drill,
            it,
            people,
            backups,
            place,
            restores: 0,
            epoch: 0,
        }
    }

    async fn copy(&self) {
        self.it.cluster.advance(LOG_COPIED).await;
        let copy = TestCluster::prepare(1, &DATABASES);
        copy.subcommand(&["restore", "--from"], &self.place).unwrap();
        // It shares the original's place for backups, and with it that of the withdrawal log.
        let shared = format!("[backup]\ndirectory = {:?}\n", self.backups.path());
        let copy = Box::pin(Administered::start_on(copy, &shared)).await;
        await_scanned(&copy.cluster, 0).await;
        until_replayed(&copy.cluster).await;
        until_copy(&copy, true).await;
        Box::pin(self.people.check(&copy, &CHANGES)).await.unwrap();
        Box::pin(self.people.ruin(&copy, &CHANGES)).await.unwrap();
        copy.cluster.advance(LOG_COPIED).await;
    }

    async fn lose(&mut self) {
        let cluster = &mut self.it.cluster;
        match self.drill.lost {
            Lost::Database => lose(cluster, 0).await,
            // The restore gets new databases, and the node stops in order for it.
            Lost::Databases | Lost::Secret | Lost::TimCluster => cluster.terminate(0).await,
            Lost::Namespace => {
                cluster.advance(LOG_COPIED).await;
                cluster.kill(0);
                let volume = cluster.nodes[0].directory.join("state");
                std::fs::remove_dir_all(&volume).unwrap();
                std::fs::create_dir(volume).unwrap();
            }
        }
    }

    async fn refill(&mut self) {
        let request = json!({"database": "d0"});
        if self.drill.way == Way::Killed {
            let (_, started) = self.it.api("POST", "/cluster/refill", request.clone()).await;
            assert_eq!(started["state"], "running", "{started}");
            let cluster = &mut self.it.cluster;
            cluster.kill(0);
            cluster.spawn(0);
            let is_decided = |status: &Value| {
                status["state"] == "serving"
                    && (status["databases"][0]["lost"] == true || status["rewind"].is_object())
            };
            cluster.until_status(0, "the start", is_decided).await;
        }
        refill(&self.it, request).await;
        self.accept(self.epoch).await;
    }

    async fn restore(&mut self) {
        self.restores += 1;
        let id = format!("restore-{}", self.restores);
        let cluster = &mut self.it.cluster;
        for name in DATABASES {
            cluster.point_dsn(name, &file(cluster, &format!("{name}-{id}")));
        }
        let arguments = ["restore", "--if-empty", "--id", id.as_str(), "--from"];
        cluster.subcommand(&arguments, &self.place).unwrap();
        let dsns = cluster.directory.path().join("dsn");
        replace_file(&dsns.join(tim_config::RESTORE_ID_FILE), &id);
        // Only a log whose nodes have gone with their volumes may need an approval.
        let approves = self.drill.lost == Lost::Namespace;
        cluster.approves_restore.store(approves, Ordering::Relaxed);
        cluster.spawn(0);
        if self.drill.way == Way::Killed {
            let has_begun = |status: &Value| status["rewind"].is_object();
            cluster.until_status(0, "the rewind", has_begun).await;
            cluster.kill(0);
            // The init container runs again.
            cluster.subcommand(&arguments, &self.place).unwrap();
            cluster.approves_restore.store(approves, Ordering::Relaxed);
            cluster.spawn(0);
        }
        cluster.ready(0).await;
        self.accept(0).await;
        until_copy(&self.it, true).await;
        self.it.cluster.take_over().await;
    }

    async fn accept(&mut self, previous: u64) {
        let cluster = &self.it.cluster;
        self.epoch = await_scanned(cluster, previous).await;
        // An acknowledgement would also accept an incomplete log.
        until_replayed(cluster).await;
        acknowledge(cluster, self.epoch).await;
    }

    async fn check(&self) {
        until_replayed(&self.it.cluster).await;
        until_copy(&self.it, false).await;
        Box::pin(self.people.check(&self.it, &CHANGES)).await.unwrap();
        let status = self.it.cluster.status(0).await;
        assert_eq!(
            status["rewind"]["epoch"].as_u64().unwrap_or(0),
            self.epoch,
            "{status}"
        );
    }
}

async fn run(drill: Drill) {
    let mut run = Box::new(Box::pin(Run::before_the_loss(drill)).await);
    for step in drill.steps() {
        eprintln!("{drill:?}: {step:?}");
        match step {
            Step::Copy => Box::pin(run.copy()).await,
            Step::Lose => Box::pin(run.lose()).await,
            // The key is a file here, which no drill loses.
            Step::RecoverKeys => {}
            Step::Refill => Box::pin(run.refill()).await,
            Step::Restore => Box::pin(run.restore()).await,
            Step::Check => Box::pin(run.check()).await,
        }
    }
}

async fn run_one(lost: Lost, shape: Shape, way: Way) {
    let change = Change::Ban;
    Box::pin(run(Drill {
        lost,
        shape,
        change,
        way,
    }))
    .await;
}

/// Nodes cannot tell managed databases from others, nor a lost Secret or TimCluster from lost databases.
async fn run_all(lost: Lost) {
    for drill in Drill::all() {
        if drill.lost == lost && drill.change == Change::Ban && drill.shape != Shape::Managed {
            Box::pin(run(drill)).await;
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn drill_refills_a_database_of_a_grown_cluster() {
    run_one(Lost::Database, Shape::Grown, Way::InPlace).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn drill_restores_a_packed_cluster_beside_its_original_and_in_place() {
    run_one(Lost::Databases, Shape::Packed, Way::Beside).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_drills_that_lose_one_database() {
    run_all(Lost::Database).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_drills_that_lose_all_databases() {
    run_all(Lost::Databases).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_drills_that_lose_the_volumes_too() {
    run_all(Lost::Namespace).await;
}
