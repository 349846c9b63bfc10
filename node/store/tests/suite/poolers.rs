//! PgBouncer or Pgpool-II between the node and PostgreSQL.

use std::time::Duration;

use futures::future::join_all;
use sqlx::{Connection as _, Executor as _, Row as _};
use tim_core::id::{DeviceClass, Seq};
use tim_store::{Advanced, CursorAdvance, Foreign, Limits, backup, cursor, migration, probe};

use crate::database::{Kind, PgBouncer, Pgpool, Server};
use crate::support::{
    EPOCH, Engine, Fresh, Pair, limited, limited_node, migrate_online, state_of, with_friends,
};

const PATIENT: Limits = Limits {
    connections: 4,
    connect: Duration::from_secs(60),
    statement: Duration::from_secs(47),
};

/// Migrates, and stores messages from two nodes at once while a user database shares the pooler.
async fn chat_through(fresh: &Fresh, dsn: &str) {
    fresh
        .sql(&format!(
            "ALTER DATABASE {} SET synchronous_commit = off",
            fresh.name()
        ))
        .await;
    let (first, _) = with_friends(dsn, PATIENT).await;
    // Fails every message whose transaction lacks the settings.
    let settings = "ALTER TABLE tim_message ADD CHECK (current_setting('synchronous_commit') = 'on' \
        AND current_setting('statement_timeout') = '47s' AND current_setting('enable_seqscan') = 'off' \
        AND current_setting('jit') = 'off' AND current_setting('backend_flush_after') = '256kB') NOT VALID";
    fresh.sql(settings).await;
    let (store, second) = limited_node(dsn, PATIENT);
    let nodes = [first, second];
    let users = Foreign::open(dsn, 4, PATIENT.connect, 1).unwrap();
    let nodes = &nodes;
    let users = &users;
    join_all((0..6).map(|number| async move {
        let database = &nodes[number % 2];
        let pair = Pair::new("carol", &format!("friend{number}"));
        pair.befriend(database).await;
        for version in 2..5 {
            pair.send(database, version).await.unwrap();
            let advance = CursorAdvance {
                conversation: pair.id,
                epoch: EPOCH,
                account: pair.other.clone(),
                class: DeviceClass(1),
                from: Seq(version),
                to: Seq(version + 1),
            };
            assert_eq!(
                cursor::advance(database, &[advance]).await.unwrap(),
                [Ok(Advanced::Moved)]
            );
            let text = format!("SELECT {number} WHERE ? = 'carol'");
            assert_eq!(users.rows(&text, &["carol"], 1).await.unwrap().len(), 1);
        }
        probe::run(database).await.unwrap();
    }))
    .await;
    assert!(store.cached_batches() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn session_pooling_works_with_the_defaults() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let pooler = PgBouncer::start(fresh.port(), "").unwrap();
    chat_through(&fresh, &fresh.dsn_through(pooler.port())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn transaction_pooling_works_and_leaves_no_session_state() {
    let fresh = Fresh::new(Engine::Postgres).await;
    // With one server connection, the check below sees the session that everything else has used.
    let pooler = PgBouncer::start(fresh.port(), "pool_mode = transaction\ndefault_pool_size = 1").unwrap();
    let dsn = fresh.dsn_through(pooler.port());
    chat_through(&fresh, &dsn).await;
    let options: sqlx::postgres::PgConnectOptions = dsn.parse().unwrap();
    let mut other = sqlx::PgConnection::connect_with(&options.extra_float_digits(None))
        .await
        .unwrap();
    let state = "SELECT concat_ws(' ', current_setting('enable_seqscan'), current_setting('statement_timeout'), \
        current_setting('synchronous_commit'), (SELECT count(*) FROM pg_prepared_statements))";
    assert_eq!(
        other.fetch_one(state).await.unwrap().get::<String, _>(0),
        "on 0 off 0"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn statement_pooling_is_refused_with_the_reason() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let pooler = PgBouncer::start(fresh.port(), "pool_mode = statement").unwrap();
    let error = migration::prepare(&limited(&fresh.dsn_through(pooler.port()), PATIENT))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("statement pooling"), "{error}");
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn direct_connection_keeps_prepared_statements_unless_the_dsn_forbids_it() {
    let fresh = Fresh::new(Engine::Postgres).await;
    for (parameters, kept) in [
        ("", 1),
        ("?pgbouncer=true", 0),
        ("?statement-cache-capacity=0", 0),
    ] {
        let users = Foreign::open(&format!("{}{parameters}", fresh.dsn), 1, PATIENT.connect, 9).unwrap();
        users.rows("SELECT 17", &[], 1).await.unwrap();
        let text = "SELECT 1 FROM pg_prepared_statements WHERE statement = 'SELECT 17'";
        assert_eq!(
            users.rows(text, &[], 1).await.unwrap().len(),
            kept,
            "{parameters}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn pgpool_sends_no_read_to_a_standby_or_is_refused() {
    let primary = Server::start(Kind::Postgres).unwrap();
    let standby = primary.standby().unwrap();
    // The standby never gets the tables, so any read that reaches it fails.
    standby.sql("SELECT pg_wal_replay_pause()").unwrap();

    let pooler = Pgpool::start(&primary, &standby, "").unwrap();
    let dsn = pooler.dsn("postgres");
    let (database, pair) = with_friends(&dsn, PATIENT).await;
    migrate_online(&database).await;
    let (store, reader) = limited_node(&dsn, PATIENT);
    for version in 2..6 {
        let before = state_of(&reader, &pair).await;
        pair.send(&database, version).await.unwrap();
        assert_ne!(state_of(&reader, &pair).await, before);
        probe::run(&reader).await.unwrap();
    }
    let (snapshot, _) = backup::snapshot(&store).await.unwrap();
    assert!(!crate::backup::read_all(snapshot).await.is_empty());

    let ignores_hints = Pgpool::start(&primary, &standby, "allow_sql_comments = on").unwrap();
    let refused = limited(&ignores_hints.dsn("postgres"), PATIENT);
    let error = migration::prepare(&refused).await.unwrap_err();
    assert!(error.to_string().contains("load_balance_mode"), "{error}");
}
