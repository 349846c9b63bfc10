//! Statements and commits that keep running on the server after the node has given up on them.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::join_all;
use tim_store::{Changed, Foreign, Limits, probe};

use crate::database::{Kind, PgBouncer, Server, is_mysql};
use crate::journal::{changes, follow};
use crate::support::{Engine, Fresh, Pair, Raw, limited, on_every_server, until, with_friends, within_limit};

on_every_server!(blocked_queries_of_a_user_database_stay_within_the_limit);

const THREE: Limits = Limits {
    connections: 3,
    connect: Duration::from_secs(3),
    statement: Duration::from_millis(500),
};

/// The statements that make commits wait for a standby that does not exist.
struct Replication {
    require: &'static [&'static str],
    release: &'static [&'static str],
    is_required: &'static str,
    waiting: &'static str,
}

const POSTGRES: Replication = Replication {
    require: &[
        "ALTER SYSTEM SET synchronous_standby_names = 'absent'",
        "SELECT pg_reload_conf()",
    ],
    release: &[
        "ALTER SYSTEM RESET synchronous_standby_names",
        "SELECT pg_reload_conf()",
    ],
    is_required: "SELECT count(*) WHERE current_setting('synchronous_standby_names') = 'absent'",
    waiting: "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
};

const MARIADB: Replication = Replication {
    require: &["SET GLOBAL rpl_semi_sync_master_timeout = 3600000, GLOBAL rpl_semi_sync_master_enabled = ON"],
    release: &["SET GLOBAL rpl_semi_sync_master_enabled = OFF"],
    is_required: "SELECT COUNT(*) FROM DUAL WHERE @@rpl_semi_sync_master_enabled",
    waiting: "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE '%COMMIT'",
};

/// The node under test connects to `port`.
async fn missing_standby(server: &Server, port: u16, replication: &Replication) {
    let direct = server.dsn(&server.create_database().unwrap());
    let (setup, _) = with_friends(&direct, Limits::default()).await;
    let pairs: Vec<Pair> = (0..8)
        .map(|number| Pair::new("carol", &format!("friend{number}")))
        .collect();
    for pair in &pairs {
        pair.befriend(&setup).await;
    }
    setup.close().await;
    let database = limited(
        &direct.replace(&format!(":{}/", server.port()), &format!(":{port}/")),
        THREE,
    );
    let doubts = RefCell::new(Vec::new());
    let mut reader = follow(&database).await;
    let send = async |pair: &Pair, version: u64| {
        let result = pair.send(&database, version).await;
        if matches!(&result, Err(error) if error.changed() == Changed::Perhaps) {
            doubts.borrow_mut().push(pair.id);
        }
        result
    };
    let run = |statements: &[&str]| {
        for statement in statements {
            server.sql(statement).unwrap();
        }
    };
    run(replication.require);
    until("the standby is required", || async {
        server.sql(replication.is_required).unwrap() == "1"
    })
    .await;
    // PostgreSQL's checkpointer applies the setting a little later, so some commits may still succeed.
    let early = &pairs[0];
    let last = &pairs[1];
    let others = &pairs[2..];
    let mut version = 2;
    while server.sql(replication.waiting).unwrap() == "0" {
        version += u64::from(send(early, version).await.is_ok());
    }

    for result in join_all(others.iter().map(|pair| send(pair, 2))).await {
        result.unwrap_err();
    }
    assert!(!doubts.borrow().is_empty());
    until("the probe names the wait", || async {
        let report = probe::run(&database)
            .await
            .err()
            .map(|error| error.report().to_string());
        report.is_some_and(|report| report.contains("TIM-S124") && report.contains("synchronous standby"))
    })
    .await;
    let late = Pair::new("alice", "bob");
    until("further commits are refused without being sent", || async {
        let error = late.send(&database, 2).await.unwrap_err();
        (error.cause().code, error.changed()) == ("TIM-S124", Changed::No)
    })
    .await;
    // The third connection serves reads, and no wait was cancelled.
    until("a read succeeds", || async { database.fences().await.is_ok() }).await;
    assert_eq!(server.sql(replication.waiting).unwrap(), "2");
    let mut record = changes(&database, &mut reader).await;

    run(replication.release);
    until("the probe passes", || async {
        probe::run(&database).await.is_ok()
    })
    .await;
    until("commits succeed", || async {
        last.send(&database, 2).await.is_ok()
    })
    .await;
    record.append(changes(&database, &mut reader).await);
    for conversation in doubts.take() {
        assert!(
            record
                .deliveries
                .iter()
                .any(|delivery| delivery.conversation == conversation)
        );
    }
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn commits_that_wait_for_a_standby_keep_their_connections_and_are_named() {
    let server = Server::start(Kind::Postgres).unwrap();
    within_limit(Box::pin(missing_standby(&server, server.port(), &POSTGRES))).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn full_commits_wait_for_a_standby_behind_a_pooler() {
    let server = Server::start(Kind::Postgres).unwrap();
    let pooler = PgBouncer::start(server.port(), "pool_mode = transaction").unwrap();
    within_limit(Box::pin(missing_standby(&server, pooler.port(), &POSTGRES))).await;
}

#[tokio::test]
#[ignore = "needs a server"]
async fn commits_wait_for_a_semi_synchronous_replica() {
    let mut server = Server::start(Kind::MariaDb).unwrap();
    let plugin = is_mysql().then_some("--plugin-load-add=semisync_master.so");
    let options: Vec<&str> = ["--log-bin=binlog", "--server-id=1"]
        .into_iter()
        .chain(plugin)
        .collect();
    server.restart_with(&options).unwrap();
    within_limit(Box::pin(missing_standby(&server, server.port(), &MARIADB))).await;
}

async fn blocked_queries_of_a_user_database_stay_within_the_limit(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.sql("CREATE TABLE users (name VARCHAR(10))").await;
    fresh.sql("INSERT INTO users VALUES ('alice')").await;
    let mut holder = Raw::open(&fresh).await;
    holder.run("BEGIN").await;
    holder.run("UPDATE users SET name = 'bob'").await;
    let waiting = match engine {
        Engine::Postgres => {
            "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
        }
        _ => {
            "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND INFO LIKE 'SELECT name%'"
        }
    };
    let users = Foreign::open(&fresh.dsn, 2, Duration::from_millis(600), 1).unwrap();
    let query = || users.rows("SELECT name FROM users FOR UPDATE", &[], 1);
    let count = async || fresh.sql(waiting).await.parse::<u32>().unwrap();
    while count().await < 2 {
        join_all([query(), query()]).await;
    }
    for _ in 0..2 {
        assert!(join_all([query(), query()]).await.iter().all(Result::is_err));
    }
    assert!(count().await <= 2);
    holder.run("COMMIT").await;
    until("a query succeeds", || async { query().await.is_ok() }).await;
}
