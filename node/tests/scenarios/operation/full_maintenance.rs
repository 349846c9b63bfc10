//! One test for each row of the table in `docs/how-to/maintenance.md`. Each prints its pause.
//!
//! The work on the servers blocks only the test's own thread, so the chat goes on meanwhile.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

mod manual;
mod small_disk;
mod workload;

use super::databases::outcome;
use crate::support::database::{Kind, Server};
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::raw::auth;
use crate::support::repartition::until_phase;
use crate::support::rewind::{acknowledge, await_scanned};
use crate::support::{CLUSTER, TestCluster, eventually, node_binary, operator};
use small_disk::SmallDisk;
use tim_proto::control::v1::RepartitionPhase;
use tim_test_support::Proxy;
use tim_wire::TimAuth;
use workload::{DATABASES, NODES, SPLIT, Workload, create_databases, run_nodes, set_dsn, start_chat};

fn postgres() -> Server {
    let server = Server::start(Kind::Postgres).unwrap();
    create_databases(&server);
    server
}

fn configure(server: &Server, setting: &str) {
    server.sql(&format!("ALTER SYSTEM SET {setting}")).unwrap();
    server.sql("SELECT pg_reload_conf()").unwrap();
}

async fn until_sql(server: &Server, query: &str, expected: &str) {
    eventually(query, async || server.sql(query).unwrap() == expected).await;
}

/// Returns a primary, its asynchronous standby, and a workload whose DSNs list both.
async fn replicated() -> (Server, Server, Workload) {
    let primary = postgres();
    let standby = primary.standby().unwrap();
    until_sql(&primary, "SELECT state FROM pg_stat_replication", "streaming").await;
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", primary.port(), standby.port());
    let workload = Workload::start(|name| format!("postgres://postgres@{hosts}/{name}")).await;
    (primary, standby, workload)
}

fn restart_through_recovery(server: &mut Server) {
    let data = server.sql("SHOW data_directory").unwrap();
    std::fs::write(format!("{data}/standby.signal"), "").unwrap();
    server.restart().unwrap();
    server.sql("SELECT pg_promote()").unwrap();
}

/// Runs each of the manual's steps for both databases.
fn follow(steps: &[String], old: &Server, new: &Server) {
    for step in steps {
        for name in DATABASES {
            let (old, new) = (old.dsn(name), new.dsn(name));
            manual::run(
                step,
                &[("NAME", name), ("OLD", old.as_str()), ("NEW", new.as_str())],
            );
        }
    }
}

fn change_dsns(workload: &Workload, server: &Server) {
    for name in DATABASES {
        set_dsn(&workload.cluster, name, &server.dsn(name));
    }
}

/// A sequence that a move has left behind would make the nodes miss changes.
fn assert_journal_continues(server: &Server) {
    let query = "SELECT nextval(pg_get_serial_sequence('tim_journal', 'id')) > max(id) FROM tim_journal";
    assert_eq!(server.sql_in("d0", query).unwrap(), "t");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn restart() {
    let mut server = postgres();
    let workload = Workload::start(|name| server.dsn(name)).await;
    server.restart().unwrap();
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn restart_in_recovery_with_a_promotion() {
    let mut server = postgres();
    let workload = Workload::start(|name| server.dsn(name)).await;
    restart_through_recovery(&mut server);
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn clean_switchover() {
    let (primary, standby, workload) = replicated().await;
    // A clean shutdown sends every commit to the standby.
    drop(primary);
    standby.sql("SELECT pg_promote()").unwrap();
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn synchronous_failover() {
    let (mut primary, standby, mut workload) = replicated().await;
    configure(&primary, "synchronous_standby_names = '*'");
    until_sql(&primary, "SELECT sync_state FROM pg_stat_replication", "sync").await;
    workload.chat.until_all_chat(15).await.unwrap();
    primary.crash().unwrap();
    standby.sql("SELECT pg_promote()").unwrap();
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn lossy_failover() {
    let (mut primary, standby, mut workload) = replicated().await;
    configure(&standby, "primary_conninfo = ''");
    until_sql(&primary, "SELECT count(*) FROM pg_stat_replication", "0").await;
    workload.chat.until_all_chat(2).await.unwrap();
    primary.crash().unwrap();
    standby.sql("SELECT pg_promote()").unwrap();
    workload.resume().await;

    let epoch = await_scanned(&workload.cluster, 0).await;
    workload.check_reads().await;
    // This chat has lost messages, so only a new one can be checked.
    let Workload { cluster, chat, .. } = workload;
    drop(chat);
    let rewind = cluster.status(0).await["rewind"].clone();
    assert_eq!(rewind["state"], "unconfirmed", "{rewind}");
    assert_eq!(rewind["databases"][0]["cause"], "lostCommits", "{rewind}");
    let mut control = operator::connect(&cluster, 0).await;
    let split = until_phase(&mut control, SPLIT, RepartitionPhase::Failed).await;
    assert_eq!(split.cause.unwrap().code, "TIM-R129");
    acknowledge(&cluster, epoch.max(rewind["epoch"].as_u64().unwrap())).await;
    start_chat(&cluster, "after").await.end().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn major_upgrade() {
    let mut server = postgres();
    // The upgrade then takes the timeline back to 1.
    restart_through_recovery(&mut server);
    let workload = Workload::start(|name| server.dsn(name)).await;
    let [step] = manual::steps::<1>("Upgrade PostgreSQL");
    server.upgrade(&step).unwrap();
    assert!(server.sql("SHOW server_version").unwrap().starts_with("18."));
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn move_by_dump() {
    let (old, new) = (postgres(), postgres());
    let workload = Workload::start(|name| old.dsn(name)).await;
    follow(&manual::steps::<1>("Stop writes"), &old, &new);
    follow(&manual::steps::<1>("Move with a dump"), &old, &new);
    change_dsns(&workload, &new);
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn move_by_dump_with_stopped_nodes() {
    let (old, new) = (postgres(), postgres());
    let mut workload = Workload::start(|name| old.dsn(name)).await;
    for index in 0..NODES {
        workload.cluster.drain(index);
    }
    for index in 0..NODES {
        assert_eq!(workload.cluster.ended(index).await, Some(0));
    }
    follow(&manual::steps::<1>("Move with a dump"), &old, &new);
    drop(old);
    change_dsns(&workload, &new);
    run_nodes(&mut workload.cluster).await;
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn move_by_logical_replication() {
    let (mut old, new) = (postgres(), postgres());
    old.restart_with(&["--wal_level=logical"]).unwrap();
    let mut workload = Workload::start(|name| old.dsn(name)).await;
    // The journal of a database in production is far ahead of a new sequence.
    let age = "SELECT setval(pg_get_serial_sequence('tim_journal', 'id'), 100000)";
    old.sql_in("d0", age).unwrap();
    let [subscribe, finish] = manual::steps::<2>("Move with logical replication");
    follow(&[subscribe], &old, &new);
    workload.chat.until_all_chat(3).await.unwrap();
    follow(&manual::steps::<1>("Stop writes"), &old, &new);
    follow(&[finish], &old, &new);
    change_dsns(&workload, &new);
    workload.check_lossless().await;
    assert_journal_continues(&new);
}

/// Starts a cluster with the ID `staging` on loaded dumps, after the manual's `clone` step.
async fn run_staging(server: &Server, clone: &str) -> TestCluster {
    let mut staging = TestCluster::prepare(1, &DATABASES);
    for name in DATABASES {
        set_dsn(&staging, name, &server.dsn(name));
    }
    let tls = staging.directory.path().join("tls");
    staging
        .authority
        .write_node(&tls, "staging", &staging.nodes[0].name);
    staging.write_configs();
    let config = staging.nodes[0].directory.join("node.toml").display().to_string();
    let rename = format!(r#"sed -i 's/^cluster_id.*/cluster_id = "staging"/' {config}"#);
    manual::run(&rename, &[]);
    let clone = clone.replace("tim-node", node_binary().to_str().unwrap());
    manual::run(
        &clone,
        &[("PRODUCTION_ID", CLUSTER), ("STAGING_CONFIG", config.as_str())],
    );
    staging.spawn_after(0, &rename);
    staging.ready(0).await;
    staging
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn staging_copy() {
    let (server, copy) = (postgres(), postgres());
    let mut workload = Workload::start(|name| server.dsn(name)).await;
    let [dump, clone] = manual::steps::<2>("Make a staging copy");
    follow(&[dump], &server, &copy);
    let staging = run_staging(&copy, &clone).await;
    await_scanned(&staging, 0).await;
    let mut alice = staging.login(0, "alice").await;
    alice.send_text(&workload.bob, "staging").await;
    assert_eq!(
        texts(alice.newest(DIRECT_HISTORY, &workload.bob, 10).await),
        ["staging", "before"]
    );

    // Production gets the copy's DSNs by mistake.
    change_dsns(&workload, &copy);
    for index in 0..NODES {
        workload.cluster.until_text(index, "/status", "TIM-S105").await;
    }
    workload.chat.until_all_chat(3).await.unwrap();
    change_dsns(&workload, &server);
    workload.check_lossless().await;
}

/// Returns a login of bob's named device. Another `resource` makes the node update the device's record.
fn device_login(resource: &str) -> TimAuth {
    let mut login = auth("bob", "secret");
    login.extend = Some([("tim.device".to_owned(), "phone".to_owned())].into());
    login.resource = Some(resource.to_owned());
    login
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn read_only_mode() {
    let (primary, _standby, mut workload) = replicated().await;
    workload.cluster.storage = "ready_when_read_only = true\n";
    workload.cluster.write_configs();
    let cluster = &workload.cluster;
    cluster
        .try_login(0, &device_login("old"))
        .await
        .unwrap()
        .close()
        .await;
    configure(&primary, "default_transaction_read_only = on");
    for index in 0..NODES {
        cluster
            .until_text(index, "/status", "default_transaction_read_only")
            .await;
    }
    workload.check_reads().await;
    cluster
        .try_login(0, &device_login("new"))
        .await
        .unwrap()
        .close()
        .await;
    let mut alice = cluster.login(0, "alice").await;
    let (code, reason) = outcome(&mut alice, &workload.bob, "refused").await.unwrap_err();
    assert!(code == 5103 && reason.starts_with("TIM-S119"), "{reason}");
    alice.close().await;
    configure(&primary, "default_transaction_read_only = off");
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn disk_without_space() {
    let disk = SmallDisk::mount();
    let server = postgres();
    let tablespace = format!("CREATE TABLESPACE small LOCATION '{}'", disk.path().display());
    server.sql(&tablespace).unwrap();
    let workload = Workload::start(|name| server.dsn(name)).await;
    server
        .sql_in("d0", "ALTER TABLE tim_message SET TABLESPACE small")
        .unwrap();
    disk.fill();
    let cluster = &workload.cluster;
    let messages = || server.sql_in("d0", "SELECT count(*) FROM tim_message").unwrap();
    let mut checks = 0;
    eventually("six checks of a full disk", async || {
        for index in 0..NODES {
            let is_reported = async || cluster.status(index).await.to_string().contains("TIM-S107");
            let before = messages();
            if is_reported().await {
                // Accounts are on another disk.
                cluster.register(index, &format!("user{checks}")).await;
                assert!(is_reported().await || messages() != before);
                checks += 1;
            }
        }
        checks >= 6
    })
    .await;
    workload.check_reads().await;
    disk.free();
    workload.check_lossless().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn change_of_the_galera_writer() {
    let [first, second] = Server::galera().unwrap();
    create_databases(&first);
    let address = Proxy::start(first.port()).unwrap();
    let workload = Workload::start(|name| format!("mysql://root@127.0.0.1:{}/{name}", address.port())).await;
    // The new writer has received the last commits, but applies them only after the change.
    let stall = "FLUSH TABLES WITH READ LOCK; DO SLEEP(4)";
    std::thread::scope(|scope| {
        let stalled = scope.spawn(|| second.sql(stall).unwrap());
        let is_behind = "SHOW STATUS WHERE Variable_name = 'wsrep_local_recv_queue' AND Value > 20";
        while !stalled.is_finished() && second.sql(is_behind).unwrap().is_empty() {}
        address.switch_to(second.port());
        address.cut();
    });
    workload.check_lossless().await;
}
