//! Repartitions on PostgreSQL and MariaDB while a server fills up, is away or crashes.
//!
//! The simulator runs the whole matrix, and these tests a pairwise selection. `TIM_TEST_CASE` limits them to
//! the case with that number.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

mod case;
mod chat;
#[allow(unreachable_pub, reason = "the simulator exports it")]
#[path = "../../../testing/simulator/src/pairwise.rs"]
mod pairwise;

use self::case::{Case, Course, Fault, SOURCE, TARGET, THIRD};
use self::chat::{Chat, DOOMED_BYTES};
use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::repartition::{Control, await_control_group, find, start};
use crate::support::small_disk::SmallDisk;
use crate::support::{TestCluster, Wait, operator, replace_file};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tim_proto::control::v1::{
    AcknowledgeRewindRequest, CancelRepartitionRequest, Repartition, RepartitionPhase as Phase,
    UpdateRepartitionRequest,
};
use tokio::time::{Instant, sleep, timeout};

const ID: &str = "operation";
const WINDOW_SECONDS: u32 = 3_600;
/// After this time, a request is repeated later. Its database may be away.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which a MariaDB server that is going to crash flushes its log.
const FLUSH_SECONDS: u64 = 3;
/// The administrator's next request follows the fault after this time.
const DELAY: Duration = Duration::from_secs(3);

struct Run {
    case: Case,
    it: Administered,
    control: Control,
    /// By the index of one of their databases.
    servers: BTreeMap<usize, Server>,
    /// Each database's name on its server. The third one is a SQLite file unless it shares a server.
    names: BTreeMap<usize, String>,
    disk: Option<SmallDisk>,
    /// One in the moving range, and one in the third database.
    chats: Vec<Chat>,
    /// The accounts whose deletion has not been accepted yet.
    doomed: Vec<String>,
    fault_began: Option<Instant>,
}

fn start_server(case: &Case, disk: Option<&SmallDisk>) -> Server {
    let mut server = match disk {
        Some(disk) => Server::start_below(case.engine, disk.path()).unwrap(),
        None => Server::start(case.engine).unwrap(),
    };
    if case.engine == Kind::MariaDb {
        // With a binary log, a cleanup waits five minutes for replicas.
        server.restart_with(&["--skip-log-bin"]).unwrap();
    }
    server
}

impl Run {
    async fn start(case: Case) -> Self {
        let disk = (case.fault == Fault::Full).then(|| SmallDisk::mount(400));
        let cluster = TestCluster::prepare(1, &["d0", "d1", "d2"]).steady();
        let mut servers = BTreeMap::new();
        let mut names = BTreeMap::new();
        for database in [SOURCE, TARGET, THIRD] {
            let index = case.server_of(database);
            if database == THIRD && !servers.contains_key(&index) {
                continue;
            }
            let disk = disk.as_ref().filter(|_| index == case.faulty_server());
            let server = servers.entry(index).or_insert_with(|| start_server(&case, disk));
            let name = server.create_database().unwrap();
            let file = cluster.directory.path().join(format!("dsn/d{database}"));
            replace_file(&file, &server.dsn(&name));
            cluster.accept_commit_loss(&format!("d{database}"));
            names.insert(database, name);
        }
        let settings = format!("[accounts.deletion]\nsettle_seconds = 1\n{}", case.layout());
        let mut it = Administered::start_on(cluster, &settings).await;
        let fail_points = it.cluster.directory.path().join("fail-points");
        std::fs::create_dir(&fail_points).unwrap();
        it.cluster.terminate(0).await;
        it.cluster.spawn_after(
            0,
            &format!("export TIM_TEST_FAIL_POINTS={}", fail_points.display()),
        );
        it.cluster.ready(0).await;
        await_control_group(&it.cluster).await;
        let (chats, doomed) = Box::pin(chat::begin(&it.cluster)).await;
        let control = operator::connect(&it.cluster, 0).await;
        Self {
            case,
            it,
            control,
            servers,
            names,
            disk,
            chats,
            doomed,
            fault_began: None,
        }
    }

    fn fail_point(&self, name: &str) -> PathBuf {
        self.it.cluster.directory.path().join("fail-points").join(name)
    }

    fn faulty_server(&mut self) -> &mut Server {
        self.servers.get_mut(&self.case.faulty_server()).unwrap()
    }

    /// Lets the clients and the administrator act once, and returns the repartition.
    async fn act(&mut self) -> Repartition {
        for chat in &mut self.chats {
            let _ = timeout(REQUEST_TIMEOUT, Box::pin(chat.try_send(&self.it.cluster))).await;
        }
        if self.fault_began.is_some()
            && let Some(account) = self.doomed.last()
        {
            let path = format!("/accounts/{account}");
            let deleted = timeout(REQUEST_TIMEOUT, self.it.api("DELETE", &path, Value::Null)).await;
            // A request that has timed out may have succeeded.
            if deleted.is_ok_and(|(code, _)| code < 300 || code == 404) {
                self.doomed.pop();
            }
        }
        let found = find(&mut self.control, ID).await.unwrap();
        let is_due = self.fault_began.is_some_and(|began| began.elapsed() >= DELAY);
        if is_due || format!("{:?}", found.phase()) != self.case.phase {
            let _ = timeout(REQUEST_TIMEOUT, self.administer(found.phase())).await;
        }
        sleep(Duration::from_millis(200)).await;
        found
    }

    /// Makes the course's requests, and never reacts to the fault. A refused one is repeated.
    async fn administer(&mut self, phase: Phase) {
        let mut update = UpdateRepartitionRequest {
            operation_id: ID.to_owned(),
            approved: true,
            rollback_window_seconds: self.case.window_seconds(),
            ..Default::default()
        };
        match (phase, self.case.course) {
            (Phase::ReadyToCutOver, Course::Cancel) => {
                let operation_id = ID.to_owned();
                let cancel = CancelRepartitionRequest { operation_id };
                return drop(self.control.cancel_repartition(cancel).await.unwrap());
            }
            (Phase::ReadyToCutOver, _) => {}
            (Phase::Switched, Course::RollBack) => update.rollback = true,
            (Phase::Switched, _) => update.rollback_window_seconds = 0,
            _ => return,
        }
        self.control.update_repartition(update).await.unwrap();
    }

    async fn act_until(
        &mut self,
        what: &str,
        is_reached: impl Fn(&Self, &Repartition) -> bool,
    ) -> Repartition {
        let mut wait = Wait::start();
        loop {
            let found = Box::pin(self.act()).await;
            if is_reached(self, &found) {
                return found;
            }
            assert!(wait.progresses(|| found.phase), "timed out: {what}: {found:?}");
        }
    }

    /// Runs the repartition to the case's phase, where the coordinator pauses until the fault has begun.
    async fn reach_phase(&mut self) {
        if self.case.loses_commits() {
            let settings = format!(
                "SET GLOBAL innodb_flush_log_at_trx_commit = 0, innodb_flush_log_at_timeout = {FLUSH_SECONDS}"
            );
            self.faulty_server().sql(&settings).unwrap();
            if self.case.phase.contains("Cleaning") {
                // This disables the reserve, whose release would flush the cutover.
                let setting = "SET GLOBAL innodb_file_per_table = 0";
                self.faulty_server().sql(setting).unwrap();
            }
        }
        std::fs::write(self.fail_point(&format!("pause {}", self.case.phase)), "").unwrap();
        assert_eq!(start(&mut self.control, self.case.request()).await, None);
        self.act_until("the phase", |run, _| run.fail_point("paused").exists())
            .await;
    }

    async fn suffer_fault(&mut self) {
        match self.case.fault {
            Fault::Full => self.disk.as_ref().unwrap().fill(),
            Fault::Away => self.faulty_server().signal("STOP").unwrap(),
            Fault::Crash => self.faulty_server().crash().unwrap(),
        }
        let began = Instant::now();
        self.fault_began = Some(began);
        if self.case.loses_commits() {
            let unflushed = began - Duration::from_secs(FLUSH_SECONDS + 2);
            self.chats
                .iter_mut()
                .for_each(|chat| chat.excuse_since(unflushed));
        }
        std::fs::remove_file(self.fail_point("paused")).unwrap();
        let end = began + self.case.fault.duration();
        self.act_until("the end of the fault", |_, _| Instant::now() >= end)
            .await;
        if self.case.fills_disk_with_reserve() {
            if self.case.engine == Kind::Postgres {
                self.restart_failed_server();
            }
            let have_space = |run: &Self, _: &Repartition| {
                run.chats.iter().all(|chat| chat.has_sent_since(end)) || run.has_mariadb_aborted()
            };
            self.act_until("chat gets the space of the reserve", have_space)
                .await;
        }
        match self.case.fault {
            Fault::Full => self.disk.as_ref().unwrap().free(),
            Fault::Away => self.faulty_server().signal("CONT").unwrap(),
            Fault::Crash => {}
        }
        self.restart_failed_server();
    }

    /// It can abort if a small table cannot grow, and then starts only once its disk has space.
    fn has_mariadb_aborted(&self) -> bool {
        let server = &self.servers[&self.case.faulty_server()];
        self.case.engine == Kind::MariaDb && server.sql("SELECT 1").is_err()
    }

    /// Does the work of a service manager. A server can also exit because its disk is full.
    fn restart_failed_server(&mut self) {
        let server = self.faulty_server();
        if server.sql("SELECT 1").is_err() {
            println!("the server is restarted");
            server.restart().unwrap();
        }
    }

    async fn check_ending(&mut self) -> Repartition {
        let ended = self
            .act_until("the end", |_, found| found.finished_unix_ms > 0)
            .await;
        let code = ended.cause.as_ref().map(|cause| cause.code.as_str());
        let is_expected = match (ended.phase(), self.case.course) {
            (Phase::Failed, _) if self.case.fault == Fault::Full => code == Some("TIM-R132"),
            (Phase::Failed, _) => self.case.loses_commits() && code == Some("TIM-R129"),
            (phase, Course::Cancel) => phase == Phase::Cancelled,
            (phase, Course::RollBack) => {
                phase == Phase::RolledBack || (phase == Phase::Succeeded && self.case.loses_commits())
            }
            (phase, Course::Complete | Course::CloseWindow) => phase == Phase::Succeeded,
        };
        assert!(is_expected, "{ended:?}");
        ended
    }

    /// The rows that a rewind has left unserved are deleted only after this.
    async fn acknowledge_rewind(&mut self) {
        let rewind = Box::pin(self.it.cluster.status(0)).await["rewind"].clone();
        if rewind["state"] == "unconfirmed" {
            assert!(self.case.loses_commits(), "{rewind}");
            let epoch = rewind["epoch"].as_u64().unwrap();
            let request = AcknowledgeRewindRequest { epoch };
            self.control.acknowledge_rewind(request).await.unwrap();
        }
    }

    /// Describes the rows and reserves that should not exist.
    fn leftovers(&self, ended: &Repartition) -> Vec<String> {
        let reserves = match self.case.engine {
            Kind::Postgres => "pg_class WHERE relname = 'space_reserve'",
            Kind::MariaDb => "information_schema.tables WHERE table_name = 'tim_space_reserve'",
        };
        let mut found = Vec::new();
        for (database, name) in &self.names {
            let mut unwanted = vec![
                format!("tim_message WHERE length(sealed) >= {DOOMED_BYTES}"),
                reserves.to_owned(),
            ];
            if ended.serving_database != format!("d{database}") {
                let tables = ["tim_message", "tim_account", "tim_conversation"];
                unwanted.extend(tables.map(|table| format!("{table} WHERE slot >= {}", ended.from)));
            }
            let server = &self.servers[&self.case.server_of(*database)];
            unwanted.retain(|rows| {
                server
                    .sql_in(name, &format!("SELECT count(*) FROM {rows}"))
                    .unwrap()
                    != "0"
            });
            found.extend(unwanted.iter().map(|rows| format!("d{database}: {rows}")));
        }
        found
    }

    async fn check_erasure(&mut self, ended: &Repartition) {
        let mut wait = Wait::start();
        loop {
            Box::pin(self.act()).await;
            self.acknowledge_rewind().await;
            let (_, listed) = self.it.get(0, "/deletions").await;
            let is_complete = self.doomed.is_empty() && listed["deletions"] == serde_json::json!([]);
            let leftovers = if is_complete {
                self.leftovers(ended)
            } else {
                Vec::new()
            };
            if is_complete && leftovers.is_empty() {
                return;
            }
            assert!(
                wait.progresses(|| is_complete),
                "{leftovers:?} {listed} {:?}",
                self.doomed
            );
        }
    }

    async fn check_messages(&mut self) {
        let now = Instant::now();
        let all_work = |run: &Self, _: &Repartition| run.chats.iter().all(|chat| chat.has_sent_since(now));
        self.act_until("every chat works", all_work).await;
        for chat in &mut self.chats {
            Box::pin(chat.check_history(&self.it.cluster)).await;
        }
    }
}

/// Runs every eighth case, beginning with this one.
async fn check(first: usize) {
    let only = std::env::var("TIM_TEST_CASE")
        .ok()
        .map(|number| number.parse::<usize>().unwrap());
    let cases = pairwise::select(Case::all(), Case::values);
    let count = cases.len();
    for (number, case) in cases.into_iter().enumerate().skip(first).step_by(8) {
        if only.is_some_and(|only| only != number) {
            continue;
        }
        println!("case {number} of {count}: {case:?}");
        let mut run = Box::pin(Run::start(case)).await;
        Box::pin(run.reach_phase()).await;
        Box::pin(run.suffer_fault()).await;
        let ended = Box::pin(run.check_ending()).await;
        Box::pin(run.check_erasure(&ended)).await;
        Box::pin(run.check_messages()).await;
        println!("case {number} has ended as {:?}", ended.phase());
    }
}

macro_rules! parts {
    ($($name:ident $first:literal)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "needs root and a database server"]
        async fn $name() {
            Box::pin(check($first)).await;
        }
    )*};
}

parts!(part_0 0 part_1 1 part_2 2 part_3 3 part_4 4 part_5 5 part_6 6 part_7 7);
