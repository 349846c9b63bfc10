//! Three nodes split, move, merge and roll back ranges under checked load, while coordinators are killed.
//!
//! A fail point stops the coordinator after a step of the chosen phase and before it records the result. The
//! test then kills that process.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::load::{Pair, more_of_each, pace_each};
use crate::support::repartition::{await_control_group, find, start};
use crate::support::{TestCluster, Wait, operator, replace_file};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::placement::{self, SLOT_COUNT};
use tim_proto::control::v1::{
    CancelRepartitionRequest, Repartition, RepartitionOperation as Operation, RepartitionPhase as Phase,
    StartRepartitionRequest as Start, UpdateRepartitionRequest as Update,
};

const NODES: usize = 3;
const DATABASES: [&str; 4] = ["d0", "d1", "d2", "d3"];
const QUARTER: u32 = SLOT_COUNT / 4;
const HALF: u32 = 2 * QUARTER;
const PAUSE: Duration = Duration::from_millis(100);
const WINDOW_SECONDS: u32 = 3_600;
/// Kills and a busy machine abort some cutovers, but not this many.
const CUTOVERS_MAX: u32 = 20;

/// Every phase of `tim_core::repartition::Phase` that is not final, as `Debug` prints it, and both moments at
/// which neither database serves the range.
const EVERY_PHASE: &[&str] = &[
    "Preparing",
    "Marking",
    "Copying",
    "CatchingUp",
    "Verifying",
    "ReadyToCutOver",
    "CuttingOver",
    "CuttingOver moved",
    "Publishing",
    "Switched",
    "RollingBack(CatchingUp)",
    "RollingBack(CuttingOver)",
    "RollingBack(CuttingOver) moved",
    "RollingBack(Publishing)",
    "RollingBack(Joining)",
    "RollingBack(Cleaning)",
    "Undoing(Canceled)",
    "ClosingWindow",
    "Joining",
    "Cleaning",
];

struct Scenario {
    cluster: TestCluster,
    pairs: Vec<Pair>,
    /// The number with which each pair began.
    numbers: Vec<usize>,
    fail_points: PathBuf,
    kills: usize,
}

impl Scenario {
    /// Starts a cluster with all slots in d0, and a conversation in every quarter of them. A database without
    /// a server is a SQLite file.
    async fn start(servers: [Option<&Server>; 4], phases: &[&str]) -> Self {
        let mut cluster = TestCluster::prepare(NODES, &DATABASES);
        cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
        for (name, server) in DATABASES.iter().zip(servers) {
            if let Some(server) = server {
                let dsn = server.dsn(&server.create_database().unwrap());
                replace_file(&cluster.directory.path().join("dsn").join(name), &dsn);
            }
        }
        let fail_points = cluster.directory.path().join("fail-points");
        std::fs::create_dir(&fail_points).unwrap();
        for phase in phases {
            std::fs::write(fail_points.join(phase), "").unwrap();
        }
        let mut it = Self {
            cluster,
            pairs: Vec::new(),
            numbers: Vec::new(),
            fail_points,
            kills: 0,
        };
        (0..NODES).for_each(|index| it.spawn(index));
        it.await_nodes().await;
        let mut quarters = BTreeSet::new();
        let mut number = 0;
        while quarters.len() < 4 {
            let pair = Pair::begin(&it.cluster, number, PAUSE).await;
            if quarters.insert(slot(&pair) / QUARTER) {
                it.pairs.push(pair);
                it.numbers.push(number);
            } else {
                pair.check().await;
            }
            number += 1;
        }
        it
    }

    fn spawn(&mut self, index: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tim-node"));
        command
            .args(["run", "--config"])
            .arg(self.cluster.nodes[index].directory.join("node.toml"));
        command.env("TIM_TEST_FAIL_POINTS", &self.fail_points);
        self.cluster.spawn_as(index, command);
    }

    async fn await_nodes(&self) {
        for index in 0..NODES {
            self.cluster.ready(index).await;
        }
        self.cluster.see_each_other(NODES).await;
        await_control_group(&self.cluster).await;
    }

    /// Kills and restarts a coordinator that has reached a fail point. Returns whether there was one.
    async fn kill_held_coordinator(&mut self) -> bool {
        let is_held = |index: &usize| {
            std::fs::remove_file(self.fail_points.join(self.cluster.pid(*index).to_string())).is_ok()
        };
        let Some(index) = (0..NODES).find(is_held) else {
            return false;
        };
        self.cluster.kill(index);
        self.kills += 1;
        // A leader that restarts at once keeps its term, and no other node would take over.
        let has_successor = |_, body: &str| {
            let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
            let leader = status["control"]["leader"].as_str();
            leader.is_some_and(|leader| leader != self.cluster.nodes[index].name)
        };
        self.cluster
            .until((index + 1) % NODES, "/status", "another leader", has_successor)
            .await;
        self.spawn(index);
        self.await_nodes().await;
        true
    }

    /// Waits until every node reports what is wanted, killing coordinators on the way. Returns the last
    /// node's report.
    async fn until(&mut self, id: &str, wanted: impl Fn(&Repartition) -> bool) -> Repartition {
        let mut wait = Wait::start();
        let mut index = 0;
        let mut paced_for = None;
        let mut control = operator::connect(&self.cluster, index).await;
        loop {
            if self.kill_held_coordinator().await {
                wait = Wait::start();
                control = operator::connect(&self.cluster, index).await;
            }
            match find(&mut control, id).await {
                Some(found) if wanted(&found) && index == NODES - 1 => return found,
                Some(found) if wanted(&found) => {
                    index += 1;
                    control = operator::connect(&self.cluster, index).await;
                }
                other => {
                    let now = other
                        .as_ref()
                        .map(|found| (found.phase, found.n_rows_copied, found.n_rows_verified));
                    let has_failed = |found: &Repartition| {
                        found.phase() == Phase::Failed || found.n_cutovers > CUTOVERS_MAX
                    };
                    assert!(
                        !other.as_ref().is_some_and(has_failed) && wait.progresses(|| now),
                        "node {index}: {other:?}"
                    );
                    if let Some(found) = other.filter(|found| paced_for != Some(found.phase)) {
                        paced_for = Some(found.phase);
                        self.pace_for(&found);
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    /// Every pair keeps writing, but only those in the moving range do so at the full rate, from the end of
    /// the copy.
    fn pace_for(&self, repartition: &Repartition) {
        for pair in &self.pairs {
            let moves = (repartition.from..repartition.until).contains(&slot(pair));
            pair.pace(match (moves, repartition.phase()) {
                (false, _) => 10 * PAUSE,
                (true, Phase::Copying) => 3 * PAUSE,
                (true, _) => PAUSE,
            });
        }
    }

    async fn reach(&mut self, id: &str, phase: Phase) -> Repartition {
        self.until(id, |found| found.phase() == phase).await
    }

    /// Lets every pair chat in a phase that waits, until the fail point of that phase has been hit.
    async fn chat_in(&mut self, id: &str, phase: Phase) -> Repartition {
        let armed = self.fail_points.join(format!("{phase:?}"));
        let found = self
            .until(id, |found| found.phase() == phase && !armed.exists())
            .await;
        self.kill_held_coordinator().await;
        self.chat().await;
        found
    }

    async fn chat(&self) {
        pace_each(&self.pairs, PAUSE);
        more_of_each(&self.pairs, 3).await;
    }

    async fn begin(&self, request: Start) {
        assert_eq!(
            start(&mut operator::connect(&self.cluster, 0).await, request).await,
            None
        );
    }

    /// Returns the error code, if the request is refused.
    async fn update(&self, request: Update) -> Option<String> {
        let mut control = operator::connect(&self.cluster, 1).await;
        let reply = control.update_repartition(request).await.unwrap().into_inner();
        reply.cause.map(|cause| cause.code)
    }

    async fn complete(&mut self, request: Start) -> Repartition {
        let id = request.operation_id.clone();
        self.begin(request).await;
        self.reach(&id, Phase::Succeeded).await
    }

    /// Waits until every node routes by this layout and every pair has chatted on it.
    async fn expect_layout(&self, layout: &[(u32, &str)]) {
        let is_expected = |_, body: &str| {
            let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
            let ranges = status["partitions"]["ranges"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let fits = |(range, (from, database)): (&serde_json::Value, &(u32, &str))| {
                range["from"] == *from && range["database"] == *database
            };
            ranges.len() == layout.len() && ranges.iter().zip(layout).all(fits)
        };
        for index in 0..NODES {
            self.cluster
                .until(index, "/status", &format!("{layout:?}"), is_expected)
                .await;
        }
        self.chat().await;
    }

    async fn check(self, phases: &[&str]) {
        let missed: Vec<_> = phases
            .iter()
            .filter(|phase| self.fail_points.join(phase).exists())
            .collect();
        assert!(missed.is_empty(), "no coordinator was killed in {missed:?}");
        assert_eq!(self.kills, phases.len());
        for (number, pair) in self.numbers.into_iter().zip(self.pairs) {
            pair.check_stored(&self.cluster, number).await;
        }
    }
}

fn slot(pair: &Pair) -> u32 {
    let [one, other] = [&pair.accounts.0, &pair.accounts.1].map(|id| AccountId::new(id).unwrap());
    placement::slot(&placement::direct_conversation(&one, &other).0).0
}

fn request(id: &str, operation: Operation, from: u32, target: &str) -> Start {
    Start {
        operation_id: id.to_owned(),
        operation: operation.into(),
        from,
        target_database: target.to_owned(),
        write_pause_max_ms: 2_000,
        ..Start::default()
    }
}

fn split(id: &str, from: u32, at: u32, target: &str) -> Start {
    Start {
        at,
        ..request(id, Operation::Split, from, target)
    }
}

fn with_window(id: &str) -> Update {
    Update {
        operation_id: id.to_owned(),
        rollback_window_seconds: WINDOW_SECONDS,
        ..Update::default()
    }
}

/// Throttles, pauses, resumes and approves a split, and then rolls it back.
async fn split_and_roll_back(it: &mut Scenario) {
    let id = "rolled-back";
    let controlled = Start {
        rows_per_second: 1,
        manual_cutover: true,
        rollback_window_seconds: WINDOW_SECONDS,
        ..split(id, 0, 1, "d1")
    };
    it.begin(controlled).await;
    // Followers report the coordinator's measurements too.
    let copying = it
        .until(id, |found| found.n_rows_copied > 0 && found.eta_seconds.is_some())
        .await;
    assert!(
        copying.phase() == Phase::Copying && copying.reversible,
        "{copying:?}"
    );
    // At one row per second, it is the remaining rows and those of the last chunk.
    let seconds = copying.n_rows_total - copying.n_rows_copied..=copying.n_rows_total;
    assert!(seconds.contains(&copying.eta_seconds.unwrap()), "{copying:?}");

    assert_eq!(
        it.update(Update {
            paused: true,
            ..with_window(id)
        })
        .await,
        None
    );
    it.chat().await;
    let paused = it.until(id, |found| found.paused).await;
    assert_eq!((paused.phase(), paused.eta_seconds), (Phase::Copying, None));
    assert_eq!(it.update(with_window(id)).await, None);
    it.chat_in(id, Phase::ReadyToCutOver).await;
    it.expect_layout(&[(0, "d0")]).await;

    let approved = Update {
        approved: true,
        ..with_window(id)
    };
    let rollback = Update {
        rollback: true,
        ..approved.clone()
    };
    assert_eq!(it.update(rollback.clone()).await.as_deref(), Some("TIM-R119"));
    assert_eq!(it.update(approved).await, None);
    let switched = it.chat_in(id, Phase::Switched).await;
    let window_ms = switched.rollback_deadline_unix_ms - switched.switched_unix_ms;
    assert_eq!(window_ms, i64::from(WINDOW_SECONDS) * 1_000);
    it.expect_layout(&[(0, "d0"), (1, "d1")]).await;

    assert_eq!(it.update(rollback).await, None);
    assert!(!it.reach(id, Phase::RolledBack).await.reversible);
    it.expect_layout(&[(0, "d0")]).await;
}

async fn split_and_cancel(it: &mut Scenario) {
    let id = "cancelled";
    it.begin(Start {
        manual_cutover: true,
        ..split(id, 0, HALF, "d1")
    })
    .await;
    it.reach(id, Phase::ReadyToCutOver).await;
    let request = CancelRepartitionRequest {
        operation_id: id.to_owned(),
    };
    let reply = operator::connect(&it.cluster, 2)
        .await
        .cancel_repartition(request)
        .await;
    assert_eq!(reply.unwrap().into_inner().cause, None);
    it.reach(id, Phase::Cancelled).await;
}

/// Goes from one partition to two and four, and back to one.
async fn split_and_merge(it: &mut Scenario) {
    let id = "halves";
    it.begin(Start {
        rollback_window_seconds: WINDOW_SECONDS,
        ..split(id, 0, HALF, "d1")
    })
    .await;
    it.reach(id, Phase::Switched).await;
    it.expect_layout(&[(0, "d0"), (HALF, "d1")]).await;
    assert_eq!(
        it.update(Update {
            rollback_window_seconds: 0,
            ..with_window(id)
        })
        .await,
        None
    );
    it.reach(id, Phase::Succeeded).await;

    it.complete(split("second-quarter", 0, QUARTER, "d2")).await;
    it.complete(split("fourth-quarter", HALF, 3 * QUARTER, "d3"))
        .await;
    it.expect_layout(&[(0, "d0"), (QUARTER, "d2"), (HALF, "d1"), (3 * QUARTER, "d3")])
        .await;

    it.complete(request("merge-fourth", Operation::Merge, 3 * QUARTER, ""))
        .await;
    it.complete(request("move-second", Operation::Move, QUARTER, "d0"))
        .await;
    it.expect_layout(&[(0, "d0"), (QUARTER, "d0"), (HALF, "d1")])
        .await;
    let joined = it
        .complete(request("join-second", Operation::Merge, QUARTER, ""))
        .await;
    assert_eq!(joined.n_rows_copied, 0);
    it.complete(request("merge-halves", Operation::Merge, HALF, ""))
        .await;
    it.expect_layout(&[(0, "d0")]).await;
}

async fn journey(server: Option<&Server>, phases: &[&str]) {
    let mut it = Scenario::start([server; 4], phases).await;
    split_and_roll_back(&mut it).await;
    split_and_cancel(&mut it).await;
    split_and_merge(&mut it).await;
    it.check(phases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn split_is_rolled_back_despite_killed_coordinators() {
    let phases = ["Copying", "RollingBack(CuttingOver) moved"];
    let mut it = Scenario::start([None; 4], &phases).await;
    split_and_roll_back(&mut it).await;
    split_and_cancel(&mut it).await;
    it.check(&phases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_coordinator_is_killed_in_every_phase_on_sqlite() {
    journey(None, EVERY_PHASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_coordinator_is_killed_in_every_phase_on_postgres() {
    journey(Some(&Server::start_on_disk(Kind::Postgres).unwrap()), EVERY_PHASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_coordinator_is_killed_in_every_phase_on_mariadb() {
    journey(Some(&Server::start_on_disk(Kind::MariaDb).unwrap()), EVERY_PHASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_range_moves_from_sqlite_to_postgres_and_mariadb_and_back() {
    let [postgres, mariadb] =
        [Kind::Postgres, Kind::MariaDb].map(|kind| Server::start_on_disk(kind).unwrap());
    let mut it = Scenario::start([None, Some(&postgres), Some(&mariadb), None], &[]).await;
    for target in ["d1", "d2", "d0"] {
        let moved = it.complete(request(target, Operation::Move, 0, target)).await;
        assert!(moved.n_rows_verified > 0, "{moved:?}");
        it.expect_layout(&[(0, target)]).await;
    }
    it.check(&[]).await;
}
