//! The server behind an address changes: connections go silent, or lead to a server that rejects writes.

use std::time::Duration;

use futures::future::join_all;
use tim_core::rewind::Cause;
use tim_store::repartition::Standbys;
use tim_store::{Changed, Foreign, Limits, migration, probe, rewind};
use tim_test_support::Proxy;

use crate::database::{Kind, PgBouncer, Server};
use crate::rewind::assert_server_changed;
use crate::support::{Engine, Fresh, limited, limited_node, on_every_server, state_of, until, with_friends};

on_every_server!(
    silent_connections_are_closed_and_replaced,
    silent_connections_to_a_user_database_are_replaced,
    read_only_server_serves_reads_unless_it_is_a_copy,
);

const FOUR: Limits = Limits {
    connections: 4,
    connect: Duration::from_secs(3),
    statement: Duration::from_secs(5),
};

async fn silent_connections_are_closed_and_replaced(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let proxy = Proxy::start(fresh.port()).unwrap();
    let (database, pair) = with_friends(&fresh.dsn_through(proxy.port()), FOUR).await;
    while proxy.open() < 4 {
        join_all((0..20).map(|_| migration::ping(&database))).await;
    }
    // A commit from the cache is its own liveness check, so its outcome is unknown, and the home resends.
    let send = async |version: u64| {
        if let Err(error) = pair.send(&database, version).await {
            assert_eq!(
                (engine, error.changed()),
                (Engine::Postgres, Changed::Perhaps),
                "{error}"
            );
            pair.send(&database, version).await.unwrap();
        }
    };
    proxy.silence();
    let silent = proxy.accepted();
    // One timeout evicts all of them: a request is retried only once.
    send(2).await;
    until("the silent connections are closed", || async {
        proxy.open() <= proxy.accepted() - silent
    })
    .await;

    // The same when every connection is in use, and more requests are waiting.
    while proxy.open() < 4 {
        join_all((0..20).map(|_| migration::ping(&database))).await;
    }
    proxy.silence();
    join_all((0..10).map(|_| migration::ping(&database))).await;
    send(3).await;
}

async fn silent_connections_to_a_user_database_are_replaced(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let proxy = Proxy::start(fresh.port()).unwrap();
    let users = Foreign::open(&fresh.dsn_through(proxy.port()), 4, Duration::from_secs(1), 1).unwrap();
    let query = || users.rows("SELECT 1", &[], 1);
    while proxy.open() < 4 {
        join_all((0..20).map(|_| query())).await;
    }
    proxy.silence();
    let silent = proxy.accepted();
    let _ = query().await;
    until("the silent connections are closed", || async {
        proxy.open() <= proxy.accepted() - silent
    })
    .await;
    until("a query succeeds", || async { query().await.is_ok() }).await;
}

async fn read_only_server_serves_reads_unless_it_is_a_copy(engine: Engine) {
    let kind = if engine == Engine::Postgres {
        Kind::Postgres
    } else {
        Kind::MariaDb
    };
    let server = Server::start(kind).unwrap();
    let name = server.create_database().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let dsn = server
        .dsn(&name)
        .replace(&server.port().to_string(), &proxy.port().to_string());
    let (database, pair) = with_friends(&dsn, FOUR).await;
    let set_read_only = |value: &str| match kind {
        Kind::Postgres => {
            server
                .sql(&format!(
                    "ALTER SYSTEM SET default_transaction_read_only = {value}"
                ))
                .unwrap();
            server.sql("SELECT pg_reload_conf()").unwrap();
        }
        // The test's user is privileged, so its writes would go on to succeed.
        Kind::MariaDb => drop(server.sql(&format!("SET GLOBAL read_only = {value}")).unwrap()),
    };
    set_read_only("ON");
    until("the probe notices", || async {
        probe::run(&database)
            .await
            .is_err_and(|error| error.cause().code == "TIM-S119")
    })
    .await;
    let error = pair.send(&database, 2).await.unwrap_err();
    assert_eq!(
        (error.cause().code, error.changed()),
        ("TIM-S119", Changed::No),
        "{error}"
    );
    assert!(error.is_read_only_mode(), "{error}");
    state_of(&database, &pair).await;
    let (_store, started) = limited_node(&dsn, FOUR);
    migration::prepare(&started).await.unwrap();
    state_of(&started, &pair).await;
    started.close().await;
    if kind == Kind::Postgres {
        let pooler = PgBouncer::start(server.port(), "pool_mode = transaction").unwrap();
        let dsn = format!("postgres://postgres@127.0.0.1:{}/{name}", pooler.port());
        let (_store, pooled) = limited_node(&dsn, FOUR);
        assert!(probe::run(&pooled).await.unwrap_err().is_read_only_mode());
        state_of(&pooled, &pair).await;
    }

    // On a replica, the row names another server.
    let reverse_server = || {
        let text = "START TRANSACTION READ WRITE; UPDATE tim_timeline SET server = reverse(server); COMMIT";
        server.sql_in(&name, text).unwrap();
    };
    reverse_server();
    until("the server is left", || async {
        !probe::run(&database).await.unwrap_err().is_read_only_mode()
    })
    .await;
    until("no connection is kept", || async { proxy.open() == 0 }).await;
    assert_eq!(
        migration::ping(&database).await.unwrap_err().cause().code,
        "TIM-S119"
    );
    reverse_server();
    set_read_only("OFF");
    until("the probe passes", || async {
        probe::run(&database).await.is_ok()
    })
    .await;
    pair.send(&database, 2).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn host_list_and_pooler_follow_a_promotion() {
    let mut primary = Server::start(Kind::Postgres).unwrap();
    let name = primary.create_database().unwrap();
    let (_, pair) = with_friends(&primary.dsn(&name), FOUR).await;
    let mut standby = primary.standby().unwrap();
    standby
        .restart_with(&["--wal_receiver_create_temp_slot=on"])
        .unwrap();
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", standby.port(), primary.port());
    let list = |role: &str| format!("postgres://postgres@{hosts}/{name}?target_session_attrs={role}");
    let (listed_store, listed) = limited_node(&list("read-write"), FOUR);
    probe::run(&listed).await.unwrap();
    until("the standby has a slot and all commits", || async {
        let has_slot = primary.sql("SELECT count(*) FROM pg_replication_slots").unwrap() == "1";
        let standbys = listed.standbys().await.unwrap();
        has_slot && matches!(standbys, Standbys::Known { written, copied } if copied >= written)
    })
    .await;
    for (role, rows) in [
        ("any", 1),
        ("standby", 1),
        ("read-only", 1),
        ("primary", 0),
        ("read-write", 0),
    ] {
        let users = Foreign::open(&list(role), 1, Duration::from_secs(60), 1).unwrap();
        let found = users.rows("SELECT 1 WHERE pg_is_in_recovery()", &[], 1).await;
        assert_eq!(found.unwrap().len(), rows, "{role}");
    }
    let address = Proxy::start(primary.port()).unwrap();
    let pooler = PgBouncer::start(address.port(), "pool_mode = transaction").unwrap();
    let (pooled_store, pooled) = limited_node(
        &format!("postgres://postgres@127.0.0.1:{}/{name}", pooler.port()),
        FOUR,
    );
    probe::run(&pooled).await.unwrap();
    // Both cache the state that the old primary had.
    for database in [&listed, &pooled] {
        state_of(database, &pair).await;
    }

    address.switch_to(standby.port());
    primary.crash().unwrap();
    address.cut();
    for database in [&listed, &pooled] {
        until("even reads are refused on the standby", || async {
            migration::ping(database)
                .await
                .is_err_and(|error| error.cause().code == "TIM-S119")
        })
        .await;
    }
    let error = pair.send(&listed, 2).await.unwrap_err().to_string();
    assert!(
        error.contains("is a standby") && error.contains("refused"),
        "{error}"
    );

    standby.sql("SELECT pg_promote()").unwrap();
    for database in [&listed, &pooled] {
        assert_server_changed(pair.send(database, 2).await);
    }
    let rewind = rewind::settle_timeline(&listed, true).await.unwrap().unwrap();
    assert_eq!(rewind.cause, Cause::Failover);
    for (version, database) in (2..).zip([&listed, &listed, &pooled, &pooled]) {
        pair.send(database, version).await.unwrap();
    }
    assert!(listed_store.cached_batches() > 0 && pooled_store.cached_batches() > 0);
}

#[tokio::test]
async fn unresponsive_server_gets_one_handshake_at_a_time() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dsn = format!("mysql://tim@{}/tim", listener.local_addr().unwrap());
    let limits = Limits {
        connect: Duration::from_millis(500),
        ..Limits::default()
    };
    let database = limited(&dsn, limits);
    for result in join_all((0..50).map(|_| probe::run(&database))).await {
        let error = result.unwrap_err().to_string();
        assert!(error.contains("connecting timed out after 500 ms"), "{error}");
    }
    listener.set_nonblocking(true).unwrap();
    let handshakes = listener.incoming().take_while(Result::is_ok).count();
    assert!((1..=2).contains(&handshakes), "{handshakes}");
}
