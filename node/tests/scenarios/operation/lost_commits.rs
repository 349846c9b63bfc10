//! The data decides whether a database has lost commits, also on the same server and after nodes have
//! restarted.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::datacenters::copy_files;
use crate::support::raw::Raw;
use crate::support::rewind::await_scanned;
use crate::support::{TestCluster, eventually};
use std::time::Duration;

/// With these options and `innodb_flush_log_at_trx_commit = 0`, MariaDB keeps its log in memory for minutes
/// instead of a second. Its data must be on a disk: in `/dev/shm`, the log survives the crash.
pub(super) const RARE_FLUSHES: [&str; 2] = ["--skip-log-bin", "--innodb-flush-log-at-timeout=2700"];
const TABLES: [&str; 3] = ["tim_conversation", "tim_message", "tim_member"];

/// Runs the statements in one transaction.
fn psql(dsn: &str, statements: &str) -> String {
    let mut command = std::process::Command::new("psql");
    let output = command.args([dsn, "-qtAc", statements]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Sends the texts and waits until each is echoed, delivered and durably confirmed. Returns their numbers.
async fn exchange(dsn: &str, clients: &mut [Raw; 2], to: &str, texts: &[&str]) -> Vec<i64> {
    let mut numbers = Vec::new();
    for text in texts {
        clients[0].say(to, text).await;
        for client in &mut *clients {
            let message = client.message().await;
            assert_eq!(message.data_string.as_deref(), Some(*text));
            numbers.extend(message.mid);
        }
    }
    await_cursors(dsn, &mut clients[0], *numbers.last().unwrap()).await;
    numbers
}

/// Waits until both cursors are saved at `position`.
async fn await_cursors(dsn: &str, sender: &mut Raw, position: i64) {
    sender.ping().await;
    let query = format!("SELECT count(*) FROM tim_member WHERE position = {position}");
    eventually(&query, async || psql(dsn, &query).trim() == "2").await;
}

/// Like [`exchange`] for one text, without waiting for the cursors. A rewind resumes delivery at the saved
/// cursor, so exact copies of the messages in `seen` may arrive first.
async fn exchange_across_rewind(clients: &mut [Raw; 2], to: &str, text: &str, seen: &mut Vec<(String, i64)>) {
    clients[0].say(to, text).await;
    let mut received = Vec::new();
    for client in clients {
        received.push(loop {
            let message = client.message().await;
            let content = (message.data_string.unwrap(), message.mid.unwrap());
            if !seen.contains(&content) {
                break content;
            }
        });
    }
    assert_eq!((received[0].0.as_str(), &received[0]), (text, &received[1]));
    seen.extend(received.pop());
}

/// Starts a chat with one message, and copies its tables. Returns the DSN, the clients and the recipient.
async fn saved_chat(server: &Server) -> (TestCluster, String, [Raw; 2], String) {
    let dsn = server.dsn(&server.create_database().unwrap());
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    std::fs::write(cluster.directory.path().join("dsn/d0"), &dsn).unwrap();
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut clients = [cluster.login(0, "alice").await, cluster.login(0, "bob").await];
    for client in &mut clients {
        client.offline().await;
    }
    exchange(&dsn, &mut clients, &bob, &["kept"]).await;
    let save = TABLES.map(|table| format!("CREATE TABLE old_{table} AS TABLE {table};"));
    psql(&dsn, &save.concat());
    (cluster, dsn, clients, bob)
}

/// Returns the statements that put the copies back. The journal stays whole, so only sessions can notice.
fn restore() -> String {
    TABLES
        .map(|table| format!("DELETE FROM {table}; INSERT INTO {table} TABLE old_{table};"))
        .concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn messages_after_lost_commits_are_acknowledged_and_delivered() {
    let server = Server::start_on_disk(Kind::Postgres).unwrap();
    let (cluster, dsn, mut clients, bob) = Box::pin(saved_chat(&server)).await;
    let lost = exchange(&dsn, &mut clients, &bob, &["lost 1", "lost 2"]).await;
    psql(&dsn, &restore());
    let mut seen = Vec::new();
    for text in ["new 1", "new 2"] {
        exchange_across_rewind(&mut clients, &bob, text, &mut seen).await;
    }
    assert_eq!(
        [seen[0].1, seen[0].1, seen[1].1, seen[1].1],
        lost[..],
        "the numbers are reused"
    );
    await_scanned(&cluster, 0).await;
    exchange_across_rewind(&mut clients, &bob, "new 3", &mut seen).await;
    await_cursors(&dsn, &mut clients[0], seen[2].1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn retried_confirmation_of_a_lost_message_declares_a_rewind() {
    let server = Server::start(Kind::Postgres).unwrap();
    let (cluster, dsn, mut clients, bob) = Box::pin(saved_chat(&server)).await;
    clients[0].say(&bob, "lost").await;
    let (message, sync_id) = clients[1].unconfirmed_message().await;
    let mid = message.mid.unwrap();
    let refuse = format!("ALTER TABLE tim_member ADD CHECK (position <> {mid}) NOT VALID");
    psql(&dsn, &(restore() + &refuse));
    clients[1].confirm(sync_id.unwrap()).await;
    await_scanned(&cluster, 0).await;
}

async fn run_on(server: &Server, database: &str, dsn: &str) -> TestCluster {
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    std::fs::write(cluster.directory.path().join("dsn/d0"), dsn).unwrap();
    cluster.run_all().await;
    await_writers(server, database).await;
    cluster
}

async fn await_writers(server: &Server, database: &str) {
    let are_listed = async || {
        server
            .sql_in(database, "SELECT COUNT(*) FROM tim_writer")
            .unwrap()
            == "2"
    };
    eventually("the writers are listed", are_listed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn mariadb_that_does_not_flush_needs_acceptance_and_its_crash_is_a_rewind() {
    let mut server = Server::start_on_disk(Kind::MariaDb).unwrap();
    server.restart_with(&RARE_FLUSHES).unwrap();
    server
        .sql("SET GLOBAL innodb_flush_log_at_trx_commit = 2")
        .unwrap();
    let database = server.create_database().unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    std::fs::write(cluster.directory.path().join("dsn/d0"), server.dsn(&database)).unwrap();
    cluster.spawn(0);
    let warned = cluster.until_text(0, "/status", "TIM-S248").await;
    cluster.kill(0);
    assert_eq!(
        server
            .sql_in(&database, "SELECT COUNT(*) FROM tim_fence")
            .unwrap(),
        "0"
    );
    cluster.accept_commit_loss("d0");
    cluster.run_all().await;
    await_writers(&server, &database).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    alice.send_text(&bob, "kept").await;
    // The node checks the server's settings in the background.
    cluster.until_text(0, "/status", "TIM-S210").await;
    let count = |server: &Server| {
        server
            .sql_in(&database, "SELECT COUNT(*) FROM tim_message")
            .unwrap()
    };
    server
        .sql("SET GLOBAL innodb_flush_log_at_trx_commit = 0")
        .unwrap();
    alice.send_text(&bob, "lost").await;
    let before = count(&server);
    server.crash().unwrap();
    server.restart().unwrap();
    assert_ne!(count(&server), before, "the crash loses the message");

    await_scanned(&cluster, 0).await;
    assert_eq!(
        cluster.status(0).await["rewind"]["databases"][0]["cause"],
        "lostCommits"
    );
    assert!(warned.contains("innodb_flush_log_at_trx_commit = 2"), "{warned}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn node_that_restarts_during_a_switchover_raises_no_alarm() {
    let primary = Server::start(Kind::Postgres).unwrap();
    let database = primary.create_database().unwrap();
    let standby = primary.standby().unwrap();
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", primary.port(), standby.port());
    let mut cluster = run_on(
        &primary,
        &database,
        &format!("postgres://postgres@{hosts}/{database}"),
    )
    .await;
    let is_streaming = async || primary.sql("SELECT state FROM pg_stat_replication").unwrap() == "streaming";
    eventually("the standby streams", is_streaming).await;
    cluster.register(1, "last").await;
    drop(primary);
    cluster.terminate(1).await;
    standby.sql("SELECT pg_promote()").unwrap();
    cluster.run(1).await;
    let rewind = cluster.status(1).await["rewind"].take();
    assert!(rewind.is_null(), "{rewind}");
    cluster.register(1, "next").await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn file_that_is_put_back_is_found_through_the_mark_in_the_control_group() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let data = cluster.directory.path().join("data");
    let copy = tempfile::tempdir().unwrap();
    cluster.kill(0);
    copy_files(&data, copy.path());
    cluster.run(0).await;
    let mut alice = cluster.login(0, "alice").await;
    alice.send_text(&bob, "lost").await;
    alice.close().await;
    // The mark rises, and the leader saves it.
    cluster.advance(Duration::from_secs(25)).await;
    assert!(
        cluster.status(0).await["rewind"].is_null(),
        "a restart is no rewind"
    );

    cluster.kill(0);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::create_dir(&data).unwrap();
    copy_files(copy.path(), &data);
    cluster.run(0).await;
    let is_repaired = |status: &serde_json::Value| status["rewind"]["repaired"] == true;
    cluster.until_status(0, "a repaired rewind", is_repaired).await;
    let status = cluster.status(0).await;
    let database = &status["rewind"]["databases"][0];
    assert!(
        database["name"] == "d0" && database["cause"] == "lostCommits",
        "{status}"
    );
}
