//! A node on real database servers: failover, health reporting and the keys of `[storage]`.
#![allow(clippy::unwrap_used, reason = "helpers of tests, which fail by it")]

use crate::support::database::{Kind, Server};
use crate::support::raw::while_there;
use crate::support::{TestCluster, eventually, replace_file};
use tim_test_support::Proxy;
use tokio::time::Instant;

fn set_dsn(cluster: &TestCluster, database: &str, dsn: &str) {
    replace_file(&cluster.directory.path().join("dsn").join(database), dsn);
}

/// Waits until a query returns `expected`.
async fn until_sql(server: &Server, query: &str, expected: &str) {
    eventually(&format!("{query} returns {expected}"), async || {
        server.sql(query).unwrap() == expected
    })
    .await;
}

async fn until_readyz(cluster: &TestCluster, status: u16, text: &str) -> String {
    let fits = |code, body: &str| code == status && body.contains(text);
    cluster.until(0, "/readyz", text, fits).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn chat_resumes_when_a_standby_is_promoted() {
    let primary = Server::start(Kind::Postgres).unwrap();
    let name = primary.create_database().unwrap();
    let standby = primary.standby().unwrap();
    primary
        .sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
        .unwrap();
    primary.sql("SELECT pg_reload_conf()").unwrap();
    until_sql(&primary, "SELECT sync_state FROM pg_stat_replication", "sync").await;
    let address = Proxy::start(primary.port()).unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    set_dsn(
        &cluster,
        "d0",
        &format!("postgres://postgres@127.0.0.1:{}/{name}", address.port()),
    );
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    sender.say(&bob, "before").await;
    sender.message().await;
    assert_eq!(receiver.text().await, "before");

    // The primary's host is lost: its connections stay open, and the address moves before the promotion.
    address.switch_to(standby.port());
    address.silence();
    sender.say(&bob, "during").await;
    sender.ping().await;
    let reported = until_readyz(&cluster, 503, "TIM-S119");
    let body = while_there(&mut [&mut sender, &mut receiver], reported).await;
    assert!(body.contains("the server is a standby"), "{body}");

    standby.sql("SELECT pg_promote()").unwrap();
    let promoted = Instant::now();
    assert_eq!(sender.text().await, "during");
    cluster.ready(0).await;
    println!("stored and ready {:?} after the promotion", promoted.elapsed());
    sender.say(&bob, "after").await;
    for text in ["during", "after"] {
        assert_eq!(receiver.text().await, text);
    }

    // The node has adopted the new server. A synchronous standby loses nothing, so this is no rewind.
    let row = standby.sql_in(&name, "SELECT right(server, 8), rewind_epoch FROM tim_timeline");
    assert_eq!(row.unwrap(), "00000002|0");
    assert!(cluster.status(0).await["rewind"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn mysql_is_probed_without_aborted_handshakes_and_reported_when_unwritable() {
    const STATUS: &str = "SHOW GLOBAL STATUS LIKE 'Aborted_connects'";
    let server = Server::start(Kind::MariaDb).unwrap();
    let [first, second] = [(); 2].map(|()| server.create_database().unwrap());
    let aborted = server.sql(STATUS).unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    set_dsn(&cluster, "d0", &server.dsn(&first));
    set_dsn(&cluster, "d1", &server.socket_dsn(&second));
    cluster.run_all().await;

    // No client is connected, so only the probe can notice.
    server
        .sql(&format!("RENAME TABLE {second}.tim_message TO {second}.gone"))
        .unwrap();
    let body = until_readyz(&cluster, 200, "TIM-S116").await;
    assert!(body.contains("tim_message"), "{body}");
    server
        .sql(&format!("RENAME TABLE {second}.gone TO {second}.tim_message"))
        .unwrap();
    server.sql("SET GLOBAL read_only = ON").unwrap();
    until_readyz(&cluster, 503, "TIM-S119").await;
    server.sql("SET GLOBAL read_only = OFF").unwrap();
    cluster
        .until(0, "/readyz", "healed", |code, body| {
            code == 200 && !body.contains("TIM-S")
        })
        .await;
    assert_eq!(server.sql(STATUS).unwrap(), aborted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn storage_limits_take_effect() {
    let server = Server::start(Kind::Postgres).unwrap();
    let name = server.create_database().unwrap();
    let address = Proxy::start(server.port()).unwrap();
    // Every new message fails unless the configured statement timeout is in effect.
    let check = "CHECK (current_setting('statement_timeout') = '47s')";
    let unresponsive = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.storage =
        "connections_max = 2\nconnect_timeout_millis = 2345\nstatement_timeout_millis = 47000\n";
    set_dsn(
        &cluster,
        "d0",
        &format!("postgres://tim@{}/tim", unresponsive.local_addr().unwrap()),
    );
    cluster.spawn(0);
    until_readyz(&cluster, 503, "connecting timed out after 2345 ms").await;
    set_dsn(
        &cluster,
        "d0",
        &format!("postgres://postgres@127.0.0.1:{}/{name}", address.port()),
    );
    cluster.ready(0).await;
    server
        .sql_in(&name, &format!("ALTER TABLE tim_message ADD {check}"))
        .unwrap();
    let names: Vec<[String; 2]> = (0..6)
        .map(|number| [format!("a{number}"), format!("b{number}")])
        .collect();
    futures::future::join_all(names.iter().map(|[one, other]| cluster.friends(one, other))).await;
    assert!(address.open() <= 2, "{} connections", address.open());
}
