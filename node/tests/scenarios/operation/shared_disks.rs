//! Bulk work on databases that share a disk.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{await_control_group, split_request, start, until};
use crate::support::small_disk::SmallDisk;
use crate::support::{TestCluster, eventually, operator, replace_file};
use std::path::PathBuf;
use tim_proto::control::v1::Repartition;

/// The smallest reserve, whose file on MariaDB has 4 MiB more, and less than the copy needs.
const BESIDE_RESERVE_MEBIBYTES: u64 = 64 + 4 + 12;
/// More than an empty target has, and less than the copy.
const EMPTY_BYTES_MAX: u64 = 2 << 20;
/// MariaDB stores a larger message outside its page, and can abort if that fills the disk.
const IN_PAGE_BYTES: usize = 7_000;
/// Messages that are sent together share commits. This many fit in a new session's window.
const PIPELINED: usize = 10;

/// Moves 20 MB of messages from the first DSN to the second, which do not fit on their disk.
async fn check(disk: &SmallDisk, dsns: [String; 2], message_bytes: usize, target_bytes: impl Fn() -> u64) {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
    for (name, dsn) in ["d0", "d1"].iter().zip(&dsns) {
        replace_file(&cluster.directory.path().join("dsn").join(name), dsn);
    }
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let large = "x".repeat(message_bytes);
    for _ in 0..20_000_000_usize.div_ceil(PIPELINED * message_bytes) {
        for _ in 0..PIPELINED {
            alice.say(&bob, &large).await;
        }
        for _ in 0..PIPELINED {
            alice.skip_to_text(&large).await;
        }
    }

    disk.leave(BESIDE_RESERVE_MEBIBYTES);
    let mut control = operator::connect(&cluster, 0).await;
    assert_eq!(start(&mut control, split_request("split", 1, 0)).await, None);
    let ended = until(&mut control, "split", |found: &Repartition| {
        found.finished_unix_ms > 0
    })
    .await;
    assert_eq!(ended.cause.unwrap().code, "TIM-R132");
    eventually("the target returns its space", async || {
        target_bytes() < EMPTY_BYTES_MAX
    })
    .await;
    for _ in 0..1_000_000 / message_bytes {
        alice.send_text(&bob, &large).await;
    }
    alice.send_text(&bob, "after").await;
    assert!(texts(alice.newest(DIRECT_HISTORY, &bob, 2).await) == ["after", large.as_str()]);
    let is_named = |status: &serde_json::Value| status["databases"][1]["sharesDiskWith"][0] == "d0";
    cluster.until_status(0, "the shared disk", is_named).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and a database server"]
async fn copy_within_one_postgres_server_gives_the_space_back() {
    let disk = SmallDisk::mount(320);
    let server = Server::start_below(Kind::Postgres, disk.path()).unwrap();
    let names = [(); 2].map(|()| server.create_database().unwrap());
    let size = || {
        let size = server.sql_in(&names[1], "SELECT pg_total_relation_size('tim_message')");
        size.map_or(u64::MAX, |size| size.parse().unwrap())
    };
    let dsns = names.each_ref().map(|name| server.dsn(name));
    Box::pin(check(&disk, dsns, 50_000, size)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and a database server"]
async fn copy_within_one_mariadb_server_gives_the_space_back() {
    let disk = SmallDisk::mount(400);
    let mut server = Server::start_below(Kind::MariaDb, disk.path()).unwrap();
    // A binary log would keep the space of the copy.
    server.restart_with(&["--skip-log-bin"]).unwrap();
    let names = [(); 2].map(|()| server.create_database().unwrap());
    let directory = PathBuf::from(server.sql("SELECT @@datadir").unwrap()).join(&names[1]);
    let size =
        |table: &str| std::fs::metadata(directory.join(format!("{table}.ibd"))).map_or(0, |file| file.len());
    let dsns = names.each_ref().map(|name| server.dsn(name));
    Box::pin(check(&disk, dsns, IN_PAGE_BYTES, || {
        size("tim_message") + size("tim_space_reserve")
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and a database server"]
async fn copy_within_one_file_system_gives_the_space_back() {
    let disk = SmallDisk::mount(192);
    let files = ["d0.db", "d1.db"].map(|name| disk.path().join(name));
    let size = || std::fs::metadata(&files[1]).unwrap().len();
    let dsns = files.each_ref().map(|file| format!("sqlite:{}", file.display()));
    Box::pin(check(&disk, dsns, 50_000, size)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn import_creates_one_reserve_for_the_databases_of_a_server() {
    let server = Server::start(Kind::Postgres).unwrap();
    let names = [(); 2].map(|()| server.create_database().unwrap());
    let cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
    for (name, database) in ["d0", "d1"].iter().zip(&names) {
        let file = cluster.directory.path().join("dsn").join(name);
        replace_file(&file, &server.dsn(database));
    }
    let it = Box::pin(Administered::start_on(cluster, "")).await;
    let is_named = |status: &serde_json::Value| status["databases"][1]["sharesDiskWith"][0] == "d0";
    it.cluster.until_status(0, "the shared disk", is_named).await;

    // The padding makes the batch large enough to need a reserve.
    let padding = " ".repeat(30_000);
    let line = |number| format!(r#"{{"type":"account",{padding}"account":{{"name":"user{number}"}}}}"#);
    let body = Vec::from_iter((0..10).map(line)).join("\n");
    let import = it
        .cluster
        .admin_send(0, &it.admin, ("POST", "/import"), body.as_bytes());
    let (status, result) = Box::pin(import).await;
    assert_eq!(status, 200, "{result}");

    let count = "SELECT COUNT(*) FROM pg_class WHERE relname = 'space_reserve'";
    let mut reserves = names.each_ref().map(|name| server.sql_in(name, count).unwrap());
    reserves.sort();
    assert_eq!(reserves, ["0", "1"]);
}
