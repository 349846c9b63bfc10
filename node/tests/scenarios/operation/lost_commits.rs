//! A database returns to an earlier state on the same server: under connected clients, or while all nodes are stopped.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::datacenters::copy_files;
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually};
use std::time::Duration;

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
    clients[0].ping().await;
    let last = numbers.last().unwrap();
    let query = format!("SELECT count(*) FROM tim_member WHERE position = {last}");
    eventually(&query, async || psql(dsn, &query).trim() == "2").await;
    numbers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn messages_after_lost_commits_are_acknowledged_and_delivered() {
    let server = Server::start_on_disk(Kind::Postgres).unwrap();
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
    let lost = exchange(&dsn, &mut clients, &bob, &["lost 1", "lost 2"]).await;
    let restore = TABLES.map(|table| format!("DELETE FROM {table}; INSERT INTO {table} TABLE old_{table};"));
    psql(&dsn, &restore.concat());
    let later = exchange(&dsn, &mut clients, &bob, &["new 1", "new 2", "new 3"]).await;
    assert_eq!(later[..lost.len()], lost, "the numbers are reused");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn file_that_is_put_back_is_found_through_the_mark_in_the_control_group() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let (data, copy) = (
        cluster.directory.path().join("data"),
        tempfile::tempdir().unwrap(),
    );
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
