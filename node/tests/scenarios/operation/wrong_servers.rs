//! Mistakes and planned work on real PostgreSQL servers.

#![allow(clippy::unwrap_used, reason = "tests")]

use super::databases::outcome;
use super::wrong_databases::{
    ALL_IN_D0, announce_switchover, roll_back, send, split_reversibly, until_refused,
};
use crate::support::database::{Kind, Patroni, Server};
use crate::support::load::{Pair, more_of_each};
use crate::support::raw::{auth, post};
use crate::support::rewind::await_scanned;
use crate::support::{TestCluster, eventually, replace_file};
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::placement::{self, SLOT_COUNT};
use tim_test_support::Proxy;
use tim_wire::{Command, Encoding};

const TABLES: &str = "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'";

fn set_dsn(cluster: &TestCluster, database: &str, dsn: &str) {
    replace_file(&cluster.directory.path().join("dsn").join(database), dsn);
}

fn both(first: &Server, second: &Server, name: &str) -> String {
    format!(
        "postgres://postgres@127.0.0.1:{},127.0.0.1:{}/{name}",
        first.port(),
        second.port()
    )
}

fn run(program: &str, arguments: &[&str]) {
    let output = std::process::Command::new(program)
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Sends a message to new accounts until one is in d1, and its conversation in d0. Returns its name.
async fn write_to_an_account_in_d1(cluster: &TestCluster) -> String {
    let is_in_d1 = |id: &[u8]| placement::slot(id).0 >= SLOT_COUNT / 2;
    let mut number = 0;
    loop {
        let names = [format!("sender{number}"), format!("owner{number}")];
        let (sender, owner) = Box::pin(cluster.friends(&names[0], &names[1])).await;
        let ids = [&sender, &owner].map(|id| AccountId::new(id).unwrap());
        if is_in_d1(ids[1].as_bytes()) && !is_in_d1(&placement::direct_conversation(&ids[0], &ids[1]).0) {
            cluster
                .login(0, &names[0])
                .await
                .send_text(&owner, "secret")
                .await;
            return names[1].clone();
        }
        number += 1;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn dump_that_is_loaded_under_running_nodes_is_found() {
    let server = Server::start(Kind::Postgres).unwrap();
    let [real, empty] = [(); 2].map(|()| server.create_database().unwrap());
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]).steady();
    set_dsn(&cluster, "d1", &server.dsn(&real));
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let dump = cluster.directory.path().join("dump").display().to_string();
    run("pg_dump", &["-Fc", "-f", &dump, &server.dsn(&real)]);

    set_dsn(
        &cluster,
        "d1",
        &server.dsn(&real).replace("postgres@", "unknown@"),
    );
    until_refused(&cluster, 0, "TIM-S104", "unknown").await;
    let lost = Box::pin(write_to_an_account_in_d1(&cluster)).await;
    set_dsn(&cluster, "d1", &server.dsn(&empty));
    until_refused(&cluster, 0, "TIM-S173", "is empty").await;
    cluster.restart(1).await;
    cluster.until_text(1, "/status", "TIM-S173").await;
    assert_eq!(server.sql_in(&empty, TABLES).unwrap(), "0");

    let restore = |section| {
        run(
            "pg_restore",
            &["--section", section, "-d", &server.dsn(&empty), &dump],
        )
    };
    restore("pre-data");
    restore("data");
    until_refused(&cluster, 0, "TIM-S173", "still being loaded").await;
    restore("post-data");
    let epoch = await_scanned(&cluster, 0).await;
    assert_eq!(
        cluster.status(0).await["rewind"]["databases"][0]["cause"],
        "restore"
    );
    let stranger = auth(&lost, "another password");
    assert!(
        !post(cluster.port(0), Command::Register, Encoding::Thrift, &stranger)
            .await
            .ok
    );

    set_dsn(&cluster, "d1", &server.dsn(&real));
    await_scanned(&cluster, epoch).await;
    assert_eq!(cluster.status(0).await["rewind"]["state"], "undone");
    assert_eq!(cluster.login(1, &lost).await.offline_texts().await, ["secret"]);
    assert_eq!(send(&cluster, 1, &bob, "back").await, ["back"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn restarted_node_avoids_the_former_primary() {
    let mut first = Server::start(Kind::Postgres).unwrap();
    let name = first.create_database().unwrap();
    let mut second = first.standby().unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    set_dsn(&cluster, "d0", &both(&first, &second, &name));
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    eventually("the writers are listed", async || {
        first.sql_in(&name, "SELECT count(*) FROM tim_writer").unwrap() == "2"
    })
    .await;
    // The clean shutdown sends every commit to the standby.
    first
        .restart_with(&["-c", "default_transaction_read_only=on"])
        .unwrap();
    second.sql("SELECT pg_promote()").unwrap();
    eventually("the new server is proven", async || {
        (0..2).any(|index| cluster.log(index).contains("has every acknowledged commit"))
    })
    .await;
    // The other node may have proven it, while this one has not even noticed the change.
    eventually("node 0 uses the new server", async || {
        cluster.try_login(0, &auth("bob", "secret")).await.is_ok()
    })
    .await;
    cluster.ready(0).await;
    send(&cluster, 0, &bob, "one").await;

    first
        .restart_with(&["-c", "default_transaction_read_only=off"])
        .unwrap();
    cluster.restart(1).await;
    cluster.see_each_other(2).await;
    assert_eq!(send(&cluster, 1, &bob, "two").await, ["two", "one"]);

    // Nor is it a fallback.
    second.signal("INT").unwrap();
    let body = cluster.until_text(1, "/status", "TIM-S174").await;
    assert!(
        body.contains(&format!("{}: the server accepts writes", first.port())),
        "{body}"
    );
    second.restart().unwrap();
    for index in 0..2 {
        cluster.ready(index).await;
    }
    assert_eq!(send(&cluster, 1, &bob, "three").await, ["three", "two", "one"]);
    assert!(cluster.status(1).await["rewind"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn full_empty_server_behind_the_same_address_is_named_and_not_written() {
    let [real, empty] = [(); 2].map(|()| Server::start(Kind::Postgres).unwrap());
    let address = Proxy::start(real.port()).unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    set_dsn(
        &cluster,
        "d0",
        &format!("postgres://postgres@127.0.0.1:{}/postgres", address.port()),
    );
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    address.switch_to(empty.port());
    address.cut();
    cluster
        .until_text(0, "/readyz", "is empty, but should hold a range")
        .await;
    assert_eq!(empty.sql(TABLES).unwrap(), "0");
    address.switch_to(real.port());
    cluster.ready(0).await;
    assert_eq!(send(&cluster, 0, &bob, "back").await, ["back"]);
    assert!(cluster.status(0).await["rewind"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn full_busy_node_gives_connections_to_a_new_one() {
    let server = Server::start(Kind::Postgres).unwrap();
    server.sql("CREATE ROLE tim LOGIN CONNECTION LIMIT 3").unwrap();
    server.sql("CREATE DATABASE tim OWNER tim").unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    cluster.storage = "connections_max = 3\n";
    set_dsn(&cluster, "d0", &server.dsn("tim").replace("postgres@", "tim@"));
    cluster.run(0).await;
    let mut pairs = Vec::new();
    for number in 0..3 {
        pairs.push(Box::pin(Pair::bound(&cluster, [0, 0], number, Duration::from_millis(20))).await);
    }
    let count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'tim'";
    eventually("no connection is left", async || {
        server.sql(count).unwrap() == "3"
    })
    .await;
    cluster.run(1).await;
    assert!(cluster.log(1).contains("TIM-S176"));
    more_of_each(&pairs, 10).await;
    cluster.register(1, "alice").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn full_announced_patroni_switchover_is_no_rewind() {
    let patroni = Arc::new(Patroni::start().unwrap());
    let [first, second] = &patroni.members;
    let name = first.create_database().unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]).steady();
    ALL_IN_D0.clone_into(&mut cluster.extra);
    set_dsn(&cluster, "d1", &both(first, second, &name));
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut control = Box::pin(split_reversibly(&cluster)).await;
    let mut alice = cluster.login(0, "alice").await;
    let mut acknowledged = Vec::new();
    for index in [1, 0] {
        announce_switchover(&mut control, "d1").await;
        let patroni = Arc::clone(&patroni);
        let switchover = tokio::task::spawn_blocking(move || patroni.switch_over(index));
        eventually("chat on the new primary", async || {
            let is_over = switchover.is_finished();
            let text = acknowledged.len().to_string();
            let sent = outcome(&mut alice, &bob, &text).await;
            match &sent {
                Ok(()) => acknowledged.push(text),
                // No server is the primary for a moment.
                Err((code, reason)) => assert_eq!(*code, 5103, "{reason}"),
            }
            is_over && sent.is_ok()
        })
        .await;
        switchover.await.unwrap().unwrap();
    }
    assert_eq!(
        first
            .sql_in(&name, "SELECT right(server, 1) FROM tim_timeline")
            .unwrap(),
        "3"
    );
    roll_back(&mut control).await;
    cluster.ready(1).await;
    assert_eq!(cluster.login(1, "bob").await.offline_texts().await, acknowledged);
    for index in 0..2 {
        assert!(cluster.status(index).await["rewind"].is_null());
        assert!(!cluster.log(index).contains("TIM-S170"));
    }
}
