//! The maintenance in `docs/how-to/databases.md`, on real servers, in every [`Case`]. Each test prints its
//! pause.
//!
//! The work on the servers blocks only the test's own thread, so the chat goes on meanwhile.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

mod manual;
mod workload;

use super::databases::outcome;
use super::lost_commits::RARE_FLUSHES;
use super::maintenance_matrix::Successor::{self, Trusted, Untrusted};
use super::maintenance_matrix::{Case, Nodes, matrix};
use crate::support::database::{Kind, Server};
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::raw::auth;
use crate::support::rewind::await_scanned;
use crate::support::small_disk::SmallDisk;
use crate::support::{CLUSTER, TestCluster, eventually, node_binary, operator};
use tim_proto::control::v1::AcknowledgeRewindRequest;
use tim_test_support::Proxy;
use tim_test_support::proxy::Mode;
use tim_wire::TimAuth;
use workload::{DATABASES, NODES, Workload, create_databases, run_nodes, set_dsn};

matrix! {
    [tokio::test(flavor = "multi_thread", worker_threads = 2), ignore = "starts processes"]
    restart: [kept, lost],
    restart_in_recovery_with_a_promotion: [kept, lost],
    major_upgrade: [kept, lost],
    crash_of_mariadb: [kept, lost],
    switchover: [kept, lost],
    synchronous_failover: [kept, lost],
    move_by_dump: [kept, lost],
    move_by_logical_replication: [kept, lost],
    // In these, no server that has the commits goes away.
    staging_copy: [kept],
    read_only_mode: [kept],
    disk_without_space: [kept],
    change_of_the_galera_writer: [kept],
}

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
            let old = old.dsn(name);
            let new = new.dsn(name);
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

/// Makes a standby miss the chat's next messages.
async fn lag(standby: &Server, workload: &mut Workload) {
    configure(standby, "primary_conninfo = ''");
    until_sql(standby, "SELECT count(*) FROM pg_stat_wal_receiver", "0").await;
    workload.chat_on().await;
}

/// Lets `work` act on a server behind one address. To lose commits, it gets the files of a moment earlier, on
/// the same timeline.
async fn in_place(case: Case, successor: Successor, mut server: Server, work: fn(&mut Server)) {
    let address = Proxy::start(server.port()).unwrap();
    let mut workload =
        Workload::start(|name| format!("postgres://postgres@127.0.0.1:{}/{name}", address.port())).await;
    let earlier = case.is_lost.then(|| server.standby().unwrap());
    if let Some(earlier) = &earlier {
        lag(earlier, &mut workload).await;
    }
    address.set(Mode::Down);
    if let Some(earlier) = earlier {
        server = earlier;
        let data = server.sql("SHOW data_directory").unwrap();
        std::fs::remove_file(format!("{data}/standby.signal")).unwrap();
        server.restart().unwrap();
    }
    workload.pause(case).await;
    work(&mut server);
    address.switch_to(server.port());
    address.set(Mode::OPEN);
    workload.check(case, successor).await;
}

async fn restart(case: Case) {
    in_place(case, Trusted, postgres(), |server| server.restart().unwrap()).await;
}

async fn restart_in_recovery_with_a_promotion(case: Case) {
    in_place(case, Untrusted, postgres(), restart_through_recovery).await;
}

async fn major_upgrade(case: Case) {
    let mut server = postgres();
    // The upgrade then takes the timeline back to 1.
    restart_through_recovery(&mut server);
    in_place(case, Untrusted, server, |server| {
        let [step] = manual::steps::<1>("Upgrade PostgreSQL");
        server.upgrade(&step).unwrap();
        assert!(server.sql("SHOW server_version").unwrap().starts_with("18."));
    })
    .await;
}

async fn crash_of_mariadb(case: Case) {
    let mut server = Server::start_on_disk(Kind::MariaDb).unwrap();
    server.restart_with(&RARE_FLUSHES).unwrap();
    create_databases(&server);
    let mut workload = Workload::start(|name| server.dsn(name)).await;
    if case.is_lost {
        server
            .sql("SET GLOBAL innodb_flush_log_at_trx_commit = 0")
            .unwrap();
        workload.chat_on().await;
    }
    server.crash().unwrap();
    workload.pause(case).await;
    server.restart().unwrap();
    workload.check(case, Trusted).await;
}

async fn switchover(case: Case) {
    let (primary, standby, mut workload) = replicated().await;
    if case.is_lost {
        lag(&standby, &mut workload).await;
    }
    // A clean shutdown sends every commit to a connected standby.
    drop(primary);
    workload.pause(case).await;
    standby.sql("SELECT pg_promote()").unwrap();
    workload.check(case, Untrusted).await;
}

/// It loses commits if they have waited for another standby than the promoted one.
async fn synchronous_failover(case: Case) {
    let (mut primary, standby, mut workload) = replicated().await;
    configure(&primary, "synchronous_standby_names = '*'");
    until_sql(&primary, "SELECT sync_state FROM pg_stat_replication", "sync").await;
    for name in DATABASES {
        let is_recorded = async || {
            standby
                .sql_in(name, "SELECT synchronous FROM tim_timeline")
                .unwrap()
                == "1"
        };
        eventually("the nodes know that commits wait", is_recorded).await;
    }
    let _other = case.is_lost.then(|| primary.standby().unwrap());
    if case.is_lost {
        lag(&standby, &mut workload).await;
    }
    primary.crash().unwrap();
    workload.pause(case).await;
    standby.sql("SELECT pg_promote()").unwrap();
    workload.check(case, Trusted).await;
}

/// Stops writes, takes the last step of a move, and changes the DSNs. It loses commits if that step comes
/// first.
async fn finish_move(case: Case, mut workload: Workload, step: String, old: &Server, new: &Server) {
    let [stop_writes] = manual::steps::<1>("Stop writes");
    if case.is_lost {
        follow(&[step], old, new);
        workload.chat_on().await;
        follow(&[stop_writes], old, new);
    } else {
        follow(&[stop_writes, step], old, new);
    }
    workload.pause(case).await;
    change_dsns(&workload, new);
    workload.check(case, Untrusted).await;
    assert_journal_continues(new);
}

async fn move_by_dump(case: Case) {
    let old = postgres();
    let new = postgres();
    let workload = Workload::start(|name| old.dsn(name)).await;
    let [dump] = manual::steps::<1>("Move with a dump");
    finish_move(case, workload, dump, &old, &new).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn move_by_dump_with_stopped_nodes() {
    let old = postgres();
    let new = postgres();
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
    workload.check(Case::kept(Nodes::Run), Untrusted).await;
}

async fn move_by_logical_replication(case: Case) {
    let mut old = postgres();
    let new = postgres();
    old.restart_with(&["--wal_level=logical"]).unwrap();
    let mut workload = Workload::start(|name| old.dsn(name)).await;
    // The journal of a database in production is far ahead of a new sequence.
    let age = "SELECT setval(pg_get_serial_sequence('tim_journal', 'id'), 100000)";
    old.sql_in("d0", age).unwrap();
    let [subscribe, finish] = manual::steps::<2>("Move with logical replication");
    follow(&[subscribe], &old, &new);
    workload.chat_on().await;
    finish_move(case, workload, finish, &old, &new).await;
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
    // A clone lacks its original's withdrawal log.
    staging.until_text(0, "/status", "TIM-S221").await;
    let epoch = staging.status(0).await["rewind"]["epoch"].as_u64().unwrap();
    let mut control = Box::pin(operator::connect_in(&staging, "staging", 0)).await;
    let reply = control
        .acknowledge_rewind(AcknowledgeRewindRequest { epoch })
        .await;
    assert_eq!(reply.unwrap().into_inner().cause, None);
    staging
}

async fn staging_copy(case: Case) {
    let server = postgres();
    let copy = postgres();
    let mut workload = Workload::start(|name| server.dsn(name)).await;
    let [dump, clone] = manual::steps::<2>("Make a staging copy");
    // This is what `tim` runs.
    let declare = format!("{} declare-restore", node_binary().display());
    follow(&[dump.replace("tim declare-restore", &declare)], &server, &copy);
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
    workload.pause(case).await;
    change_dsns(&workload, &server);
    workload.check(case, Trusted).await;
}

/// Returns a login of bob's named device. Another `resource` makes the node update the device's record.
fn device_login(resource: &str) -> TimAuth {
    let mut login = auth("bob", "secret");
    login.extend = Some([("tim.device".to_owned(), "phone".to_owned())].into());
    login.resource = Some(resource.to_owned());
    login
}

async fn read_only_mode(case: Case) {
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
    workload.pause(case).await;
    configure(&primary, "default_transaction_read_only = off");
    workload.check(case, Trusted).await;
}

async fn disk_without_space(case: Case) {
    let disk = SmallDisk::mount(8);
    let server = postgres();
    let tablespace = format!("CREATE TABLESPACE small LOCATION '{}'", disk.path().display());
    server.sql(&tablespace).unwrap();
    let mut workload = Workload::start(|name| server.dsn(name)).await;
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
    workload.pause(case).await;
    disk.free();
    workload.check(case, Trusted).await;
}

async fn change_of_the_galera_writer(case: Case) {
    let [first, second] = Server::galera().unwrap();
    create_databases(&first);
    let address = Proxy::start(first.port()).unwrap();
    let mut workload =
        Workload::start(|name| format!("mysql://root@127.0.0.1:{}/{name}", address.port())).await;
    // The new writer has received the last commits, but applies them only after the change.
    let stall = "FLUSH TABLES WITH READ LOCK; DO SLEEP(4)";
    std::thread::scope(|scope| {
        let stalled = scope.spawn(|| second.sql(stall).unwrap());
        let is_behind = "SHOW STATUS WHERE Variable_name = 'wsrep_local_recv_queue' AND Value > 20";
        while !stalled.is_finished() && second.sql(is_behind).unwrap().is_empty() {}
        address.switch_to(second.port());
        if case.nodes == Nodes::Run {
            address.cut();
        } else {
            address.set(Mode::Down);
        }
    });
    workload.pause(case).await;
    address.set(Mode::OPEN);
    workload.check(case, Untrusted).await;
}
