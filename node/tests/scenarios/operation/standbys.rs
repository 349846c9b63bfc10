//! One of two databases fails over to a PostgreSQL standby that lacks its last commits.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::load::Pair;
use crate::support::people::PRIVATE;
use crate::support::person::{DIRECT_HISTORY, Person, texts};
use crate::support::raw::{auth, post};
use crate::support::repartition::{Control, await_control_group, split_request, start, until, until_phase};
use crate::support::rewind::acknowledge;
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually, operator, replace_file};
use std::time::Duration;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement::{self, SLOT_COUNT};
use tim_proto::control::v1::{
    Repartition, RepartitionOperation, RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest,
};
use tim_test_support::send_signal;
use tim_wire::structs::business;
use tim_wire::{Command, Encoding};

const ALL_IN_D0: &str = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
/// The longest write pause that a node allows.
const PAUSE_MS: u32 = 2_000;

/// A primary and its asynchronous standby.
struct Servers {
    primary: Server,
    standby: Server,
    /// The process ID of the WAL sender, once it is stopped.
    sender: Option<u32>,
}

impl Servers {
    /// Returns once the standby has all commits so far. It gets no later ones.
    async fn lag(&mut self) {
        let position = self.primary.sql("SELECT pg_current_wal_flush_lsn()").unwrap();
        let query = format!(
            "SELECT pid FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn >= '{position}'"
        );
        eventually("the standby has caught up", async || {
            self.sender = self.primary.sql(&query).unwrap().parse().ok();
            self.sender.is_some()
        })
        .await;
        assert!(send_signal(self.sender.unwrap(), "STOP").unwrap());
    }

    fn fail_over(&mut self) {
        // First, because the crash can resume the WAL sender. The nodes stay with the primary while it runs.
        self.standby.sql("SELECT pg_promote()").unwrap();
        self.primary.crash().unwrap();
        // A stopped process does not notice that its server has ended.
        send_signal(self.sender.take().unwrap(), "KILL").unwrap();
    }
}

/// Starts a cluster with d0 and d1. The database `replicated` is on PostgreSQL, and the other on SQLite.
async fn run(nodes: usize, replicated: &str, sections: &str) -> (TestCluster, Servers) {
    let primary = Server::start(Kind::Postgres).unwrap();
    let name = primary.create_database().unwrap();
    // The standby inherits this. It would otherwise replace a stopped WAL sender after a minute.
    primary.sql("ALTER SYSTEM SET wal_receiver_timeout = 0").unwrap();
    let standby = primary.standby().unwrap();
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", primary.port(), standby.port());
    let dsn = format!("postgres://postgres@{hosts}/{name}?target_session_attrs=read-write");
    let mut cluster = TestCluster::prepare(nodes, &["d0", "d1"]).steady();
    replace_file(&cluster.directory.path().join("dsn").join(replicated), &dsn);
    sections.clone_into(&mut cluster.extra);
    cluster.run_all().await;
    let is_migrated = |_, body: &str| {
        let is_done = |line: &&str| line.starts_with("tim_migration_pending") && line.ends_with(" 0");
        body.lines().filter(is_done).count() == 2
    };
    cluster
        .until(0, "/metrics", "no pending migration", is_migrated)
        .await;
    let servers = Servers {
        primary,
        standby,
        sender: None,
    };
    (cluster, servers)
}

/// Waits until every node is ready, and reports the repaired rewind of one database. Then acknowledges it.
async fn await_repair(cluster: &TestCluster, database: &str) {
    for index in 0..cluster.nodes.len() {
        let is_repaired = |status: &serde_json::Value| {
            status["rewind"]["repaired"] == true && status["rewind"]["databases"][0]["name"] == database
        };
        cluster
            .until_status(index, "a repaired rewind", is_repaired)
            .await;
        cluster.ready(index).await;
        let status = cluster.status(index).await;
        let databases = status["rewind"]["databases"].as_array().unwrap();
        let cause = &databases[0]["cause"];
        assert!(databases.len() == 1 && cause == "lostCommits", "{status}");
    }
    assert!((0..cluster.nodes.len()).any(|index| cluster.log(index).contains("TIM-S170")));
    let epoch = cluster.status(0).await["rewind"]["epoch"].as_u64().unwrap();
    acknowledge(cluster, epoch).await;
}

fn is_in_d1(id: &[u8]) -> bool {
    placement::slot(id).0 >= SLOT_COUNT / 2
}

/// Registers accounts until one is in d1, and its conversation with `peer` in d0. Returns its name and ID.
async fn register_apart(cluster: &TestCluster, prefix: &str, peer: &str) -> (String, String) {
    let mut number = 0;
    loop {
        let name = format!("{prefix}{number}");
        let id = cluster.register(0, &name).await;
        let [one, other] = [id.as_str(), peer].map(|id| AccountId::new(id).unwrap());
        if is_in_d1(one.as_bytes()) && !is_in_d1(&placement::direct_conversation(&one, &other).0) {
            return (name, id);
        }
        number += 1;
    }
}

/// Creates rooms until one is in d0.
async fn room_in_d0(founder: &mut Person) -> String {
    loop {
        let room = founder.new_room(PRIVATE, &[]).await;
        if !is_in_d1(&placement::room_conversation(&RoomId::new(&room).unwrap()).0) {
            return room;
        }
    }
}

/// Logs in, and confirms the offline messages.
async fn online(cluster: &TestCluster, index: usize, name: &str, id: &str) -> Person {
    let mut person = Box::pin(cluster.person_with_id(index, name, id)).await;
    person.offline().await;
    person
}

/// Registers a name with another password as soon as that is possible, and logs in.
async fn take_name(cluster: &TestCluster, name: &str, id: &str) -> Person {
    let stranger = auth(name, "another password");
    eventually("the name is free", async || {
        post(cluster.port(0), Command::Register, Encoding::Thrift, &stranger)
            .await
            .ok
    })
    .await;
    let mut session = None;
    eventually("the new owner logs in", async || {
        session = Box::pin(cluster.try_login(1, &stranger)).await.ok();
        session.is_some()
    })
    .await;
    let id = id.to_owned();
    let raw = session.unwrap();
    Person { id, raw }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn lists_are_repaired_and_a_lost_name_inherits_nothing() {
    let (cluster, mut servers) = Box::pin(run(2, "d1", "[accounts.deletion]\nsettle_seconds = 1\n")).await;
    let alice_id = cluster.register(0, "alice").await;
    let (friend_name, friend_id) = register_apart(&cluster, "friend", &alice_id).await;
    servers.lag().await;
    let (lost_name, lost_id) = register_apart(&cluster, "lost", &alice_id).await;
    let mut alice = online(&cluster, 0, "alice", &alice_id).await;
    let mut friend = online(&cluster, 1, &friend_name, &friend_id).await;
    let mut lost = online(&cluster, 1, &lost_name, &lost_id).await;
    alice.befriend(&mut friend).await;
    alice.befriend(&mut lost).await;
    let room = room_in_d0(&mut alice).await;
    alice.performs(business::PULL_ROOM, &room, Some(&friend_id)).await;
    alice.send_text(&lost_id, "secret").await;
    alice.close().await;
    friend.close().await;

    servers.fail_over();
    let (mut stranger, ()) = tokio::join!(
        Box::pin(take_name(&cluster, &lost_name, &lost_id)),
        Box::pin(await_repair(&cluster, "d1"))
    );
    tokio::time::timeout(WAIT_TIMEOUT, lost.closed()).await.unwrap();

    let mut alice = online(&cluster, 0, "alice", &alice_id).await;
    alice.send_text(&friend_id, "direct").await;
    alice.send_text_in(&room, "in the room").await;
    let mut friend = cluster.login(1, &friend_name).await;
    let missed = friend.offline_texts().await;
    for text in ["direct", "in the room"] {
        assert!(missed.iter().any(|one| one == text), "{missed:?}");
    }
    assert_eq!(friend.list(business::ROSTER, "").await, [alice_id.as_str()]);
    assert_eq!(friend.list(business::USER_ROOMS, "").await, [room.as_str()]);

    assert!(stranger.offline().await.is_empty());
    assert!(stranger.list(business::ROSTER, "").await.is_empty());
    alice.befriend(&mut stranger).await;
    alice.send_text(&lost_id, "welcome").await;
    assert_eq!(
        texts(stranger.newest(DIRECT_HISTORY, &alice_id, 10).await),
        ["welcome"]
    );
    assert_eq!(
        texts(alice.newest(DIRECT_HISTORY, &lost_id, 10).await),
        ["welcome", "secret"]
    );
}

/// Sends a text from alice to bob. Returns their history, newest first.
async fn send(cluster: &TestCluster, bob: &str, text: &str) -> Vec<String> {
    let mut alice = Box::pin(cluster.login(0, "alice")).await;
    alice.offline().await;
    alice.send_text(bob, text).await;
    let history = texts(alice.newest(DIRECT_HISTORY, bob, 10).await);
    alice.close().await;
    history
}

/// Starts a node whose d0 has all slots, and one message for bob. Returns his ID as well.
async fn before_a_split(replicated: &str) -> (TestCluster, Servers, Control, String) {
    let (cluster, servers) = Box::pin(run(1, replicated, ALL_IN_D0)).await;
    Box::pin(await_control_group(&cluster)).await;
    let (_, bob) = Box::pin(cluster.friends("alice", "bob")).await;
    send(&cluster, &bob, "old").await;
    let control = Box::pin(operator::connect(&cluster, 0)).await;
    (cluster, servers, control, bob)
}

/// Waits until the fences agree and the leftover rows are deleted. No repartition is accepted before that.
async fn await_cleanup(control: &mut Control, request: &StartRepartitionRequest) {
    eventually("the cleanup after the rewind", async || {
        let reply = control.estimate_repartition(request.clone()).await.unwrap();
        let cause = reply.into_inner().cause;
        assert!(
            cause
                .as_ref()
                .is_none_or(|cause| cause.code.starts_with("TIM-S17")),
            "{cause:?}"
        );
        cause.is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn source_keeps_a_range_until_the_standby_of_the_target_has_it() {
    let (cluster, mut servers, mut control, bob) = Box::pin(before_a_split("d1")).await;
    servers.lag().await;
    assert_eq!(
        start(&mut control, split_request("split", 1, PAUSE_MS)).await,
        None
    );
    let waiting = until(&mut control, "split", |split| {
        split.cause.as_ref().is_some_and(|cause| cause.code == "TIM-R130")
    })
    .await;
    assert_eq!(waiting.phase(), RepartitionPhase::Cleaning);
    assert_eq!(send(&cluster, &bob, "lost").await, ["lost", "old"]);

    servers.fail_over();
    let failed = until_phase(&mut control, "split", RepartitionPhase::Failed).await;
    assert_eq!(failed.cause.unwrap().code, "TIM-R129");
    await_repair(&cluster, "d1").await;
    assert_eq!(send(&cluster, &bob, "new").await, ["new", "old"]);

    // The returned slots stay a range of their own.
    let again = StartRepartitionRequest {
        operation: RepartitionOperation::Move.into(),
        from: 1,
        ..split_request("again", 0, PAUSE_MS)
    };
    await_cleanup(&mut control, &again).await;
    assert_eq!(start(&mut control, again).await, None);
    until_phase(&mut control, "again", RepartitionPhase::Succeeded).await;
    assert_eq!(send(&cluster, &bob, "moved").await, ["moved", "new", "old"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn source_whose_standby_missed_the_cutover_is_backed_up_and_takes_the_range_back() {
    let (cluster, mut servers, mut control, bob) = Box::pin(before_a_split("d0")).await;
    let manual = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, PAUSE_MS)
    };
    assert_eq!(start(&mut control, manual).await, None);
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    servers.lag().await;
    let approval = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        approved: true,
        ..Default::default()
    };
    let reply = control.update_repartition(approval).await.unwrap();
    assert_eq!(reply.into_inner().cause, None);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    send(&cluster, &bob, "moved").await;

    servers.fail_over();
    await_repair(&cluster, "d0").await;
    let merge = StartRepartitionRequest {
        operation: RepartitionOperation::Merge.into(),
        from: 1,
        target_database: String::new(),
        ..split_request("back", 0, PAUSE_MS)
    };
    await_cleanup(&mut control, &merge).await;
    assert!(
        cluster.log(0).contains("gives up slots"),
        "the standby had the cutover"
    );
    let place = cluster.directory.path().join("backup");
    cluster.subcommand(&["backup", "--to"], &place).unwrap();
    assert_eq!(start(&mut control, merge).await, None);
    until_phase(&mut control, "back", RepartitionPhase::Succeeded).await;
    assert_eq!(send(&cluster, &bob, "back").await, ["back", "moved", "old"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn split_that_stops_yielding_to_a_lagging_standby_says_so() {
    let (cluster, mut servers) = run(1, "d1", ALL_IN_D0).await;
    await_control_group(&cluster).await;
    let _pair = Pair::begin(&cluster, 0, Duration::from_millis(100)).await;
    let primary = &servers.primary;
    let target = primary.sql("SELECT datname FROM pg_database ORDER BY oid DESC LIMIT 1");
    // The copy then takes several turns, and the drains between them are long.
    let mut slow = "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql \
                    AS 'BEGIN PERFORM pg_sleep(1.1); RETURN NULL; END';"
        .to_owned();
    for table in [
        "account",
        "account_conversation",
        "conversation",
        "member",
        "message",
    ] {
        slow += &format!("CREATE TRIGGER slow AFTER INSERT ON tim_{table} EXECUTE FUNCTION slow();");
    }
    primary.sql_in(&target.unwrap(), &slow).unwrap();
    servers.lag().await;
    let log = "SELECT pg_logical_emit_message(true, 'lag', repeat('x', 70 << 20))";
    servers.primary.sql(log).unwrap();

    let mut control = operator::connect(&cluster, 0).await;
    assert_eq!(
        start(&mut control, split_request("split", 1, PAUSE_MS)).await,
        None
    );
    let is_reported = |found: &Repartition| found.cause.iter().any(|cause| cause.code == "TIM-R134");
    let cause = until(&mut control, "split", is_reported).await.cause.unwrap();
    assert!(cause.detail.contains("database d1"), "{cause:?}");
    assert!(send_signal(servers.sender.unwrap(), "CONT").unwrap());
}
