//! The proof that a database has every acknowledged commit, and the journal's sequence after a logical copy.

use futures::future::join_all;
use tim_core::id::NodeName;
use tim_core::journal::Reader;
use tim_core::rewind::Cause;
use tim_core::rewind::continuity::{Claims, Continuity, StoppedWriters};
use tim_store::{Database, Store, journal, migration, probe, rewind, token};

use crate::rewind::assert_server_changed;
use crate::support::{EPOCH, Engine, Fresh, Pair, database_name, on_every_engine};

on_every_engine!(
    last_commit_decides_even_if_no_cache_depends_on_it,
    node_that_was_not_asked_finds_its_loss_later,
    returning_node_finds_that_its_last_run_is_missing,
    loss_on_open_connections_is_found_after_later_commits_and_marks,
    new_connection_commits_nothing_over_a_lost_commit,
    receipts_of_a_stopped_writer_decide_in_its_place,
);

const FAIL_OVER: &str = "UPDATE tim_timeline SET server = 'other'";

async fn open(fresh: &Fresh, name: &str) -> (Store, Database) {
    fresh.node().await;
    let (store, database) = fresh.raw_node();
    rewind::write_as(&store, &NodeName::new(name).unwrap());
    migration::prepare(&database).await.unwrap();
    (store, database)
}

async fn writer(fresh: &Fresh, name: &str) -> (Store, Database) {
    let (store, database) = open(fresh, name).await;
    rewind::register_writer(&database, &[]).await.unwrap().unwrap();
    (store, database)
}

fn claims(store: &Store) -> Claims {
    vec![("n0".to_owned(), rewind::claim(store, &database_name("d0")))]
}

async fn settle(store: &Store, database: &Database) -> Option<Cause> {
    let rewind = rewind::settle_with(database, true, &claims(store)).await.unwrap();
    rewind.map(|rewind| rewind.cause)
}

async fn write(database: &Database, token: u8) {
    token::put(database, EPOCH, &[token], b"owner", 1).await.unwrap();
}

/// Makes a commit, and removes its journal row.
async fn lose_silently(fresh: &Fresh, database: &Database) {
    let newest = fresh.sql("SELECT COALESCE(MAX(id), 0) FROM tim_journal").await;
    write(database, 99).await;
    fresh
        .sql(&format!("DELETE FROM tim_journal WHERE id > {newest}"))
        .await;
}

async fn lose_a_commit(fresh: &Fresh, database: &Database) {
    lose_silently(fresh, database).await;
    fresh.sql(FAIL_OVER).await;
}

async fn last_commit_decides_even_if_no_cache_depends_on_it(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (store, database) = writer(&fresh, "n0").await;
    Pair::new("alice", "bob").befriend(&database).await;
    let before = database.high_water_mark();
    for raised in join_all((0..4).map(|_| rewind::raise_high_water_mark(&database))).await {
        raised.unwrap();
    }
    assert_eq!(database.high_water_mark().0, before.0 + 4);
    assert!(rewind::claim(&store, database.name()).unwrap().tags.is_empty());

    join_all((0..4).map(|token| write(&database, token))).await;
    fresh.sql(FAIL_OVER).await;
    assert_eq!(
        rewind::continuity(&database, &claims(&store)).await.unwrap(),
        Continuity::Proven
    );
    assert_eq!(settle(&store, &database).await, None);
    rewind::check_earlier_receipts(&database).await.unwrap();

    lose_a_commit(&fresh, &database).await;
    assert_eq!(settle(&store, &database).await, Some(Cause::LostCommits));
    rewind::check_earlier_receipts(&database).await.unwrap();

    write(&database, 5).await;
    rewind::close_writer(&database).await.unwrap().unwrap();
    assert_server_changed(token::put(&database, EPOCH, b"late", b"owner", 1).await);
}

async fn node_that_was_not_asked_finds_its_loss_later(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (store, database) = writer(&fresh, "n0").await;
    let (_, unlisted) = open(&fresh, "n1").await;
    lose_a_commit(&fresh, &unlisted).await;
    assert_eq!(settle(&store, &database).await, None);
    write(&unlisted, 1).await;
    assert_server_changed(rewind::check_earlier_receipts(&unlisted).await);
    assert_server_changed(probe::run(&database).await);
    assert_eq!(settle(&store, &database).await, Some(Cause::LostCommits));
}

async fn returning_node_finds_that_its_last_run_is_missing(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (_, stopped) = writer(&fresh, "n0").await;
    let mark = rewind::close_writer(&stopped).await.unwrap().unwrap();
    fresh.sql("UPDATE tim_writer SET mark = mark - 1").await;
    let (store, database) = open(&fresh, "n0").await;
    rewind::expect_writer(&store, database.name(), mark);
    assert_server_changed(rewind::register_writer(&database, &[]).await);
    assert_eq!(settle(&store, &database).await, Some(Cause::LostCommits));
    rewind::register_writer(&database, &[]).await.unwrap().unwrap();
}

async fn loss_on_open_connections_is_found_after_later_commits_and_marks(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (store, database) = writer(&fresh, "n0").await;
    let reader = &mut Reader::default();
    write(&database, 1).await;
    rewind::raise_high_water_mark(&database).await.unwrap();
    journal::read(&database, reader).await.unwrap();
    let intact_ms = database.timeline().unwrap().marked_ms;
    lose_silently(&fresh, &database).await;
    write(&database, 2).await;
    rewind::raise_high_water_mark(&database).await.unwrap();
    journal::read(&database, reader).await.unwrap();
    assert_server_changed(rewind::check_earlier_receipts(&database).await);
    let rewind = rewind::settle_with(&database, true, &claims(&store))
        .await
        .unwrap()
        .unwrap();
    assert_eq!((rewind.cause, rewind.intact_ms), (Cause::LostCommits, intact_ms));
    rewind::check_earlier_receipts(&database).await.unwrap();
}

async fn new_connection_commits_nothing_over_a_lost_commit(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (store, database) = writer(&fresh, "n0").await;
    let (_, peer) = writer(&fresh, "n1").await;
    write(&database, 1).await;
    journal::read(&database, &mut Reader::default()).await.unwrap();
    database.reconnect();
    write(&database, 2).await;

    // A trimmed row is no loss.
    write(&peer, 3).await;
    let newest = fresh.sql("SELECT MAX(id) FROM tim_journal").await;
    fresh
        .sql(&format!("DELETE FROM tim_journal WHERE id < {newest}"))
        .await;
    database.reconnect();
    assert!(rewind::check_all_receipts(&database).await.unwrap());

    lose_silently(&fresh, &database).await;
    database.reconnect();
    // SQLite has no server that could crash under a running node.
    if database.engine() != tim_store::Engine::Sqlite {
        assert_server_changed(token::put(&database, EPOCH, b"next", b"owner", 1).await);
        assert_server_changed(probe::run(&database).await);
    }
    assert!(!rewind::check_all_receipts(&database).await.unwrap());
    assert_server_changed(probe::run(&peer).await);
    assert_eq!(settle(&store, &database).await, Some(Cause::LostCommits));
    assert!(rewind::check_all_receipts(&database).await.unwrap());
    write(&database, 4).await;
}

async fn receipts_of_a_stopped_writer_decide_in_its_place(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (store, database) = writer(&fresh, "n0").await;
    for cause in [None, Some(Cause::LostCommits)] {
        let (stopping, last) = writer(&fresh, "n1").await;
        write(&last, 1).await;
        if cause.is_some() {
            lose_silently(&fresh, &last).await;
        }
        fresh.sql(FAIL_OVER).await;
        rewind::stop_writing(&stopping, last.name());
        let saved = rewind::stopped_writers(&stopping, last.name()).to_string();
        rewind::adopt_stopped_writers(&store, database.name(), &StoppedWriters::parse(&saved));
        assert_eq!(settle(&store, &database).await, cause);
        rewind::close_stopped_writers(&database).await.unwrap();
        assert_eq!(
            fresh.sql("SELECT state FROM tim_writer WHERE node = 'n1'").await,
            "2"
        );
        assert!(
            rewind::stopped_writers(&store, database.name())
                .writers()
                .is_empty()
        );
    }
}

mod flushing {
    use tim_test_support::database::{Kind, Server};

    use super::*;

    /// Restarts a server of its own with `options`, and checks the settings that are then named.
    async fn check(kind: Kind, options: &[&str], named: &str) {
        let mut server = Server::start(kind).unwrap();
        let mut fresh = Fresh::new(Engine::Sqlite).await;
        fresh.dsn = server.dsn(&server.create_database().unwrap());
        let settings = async || fresh.raw_node().1.unsafe_flush_settings().await.unwrap();
        assert_eq!(settings().await, None);
        server.restart_with(options).unwrap();
        assert_eq!(settings().await.as_deref(), Some(named));
    }

    mod postgres {
        #[tokio::test]
        #[ignore = "needs a database server"]
        async fn unsafe_setting_is_named() {
            super::check(super::Kind::Postgres, &["--fsync=off"], "fsync = off").await;
        }
    }

    mod mariadb {
        #[tokio::test]
        #[ignore = "needs a database server"]
        async fn unsafe_settings_are_named() {
            let options = ["--innodb-flush-log-at-trx-commit=0", "--sync-binlog=0"];
            let named = "innodb_flush_log_at_trx_commit = 0, sync_binlog = 0";
            super::check(super::Kind::MariaDb, &options, named).await;
        }
    }
}

mod sequence {
    mod postgres {
        use tim_core::journal::Update;

        use super::super::*;

        const COPY_LOGICALLY: &str = "ALTER TABLE tim_journal ALTER id RESTART";

        #[tokio::test]
        #[ignore = "needs a database server"]
        async fn copy_with_the_same_server_id_is_repaired_before_the_next_commit() {
            for first_id in [1, 90_001] {
                let fresh = Fresh::new(Engine::Postgres).await;
                let (store, database) = writer(&fresh, "n0").await;
                fresh.sql(&format!("{COPY_LOGICALLY} WITH {first_id}")).await;
                let pair = Pair::new("alice", "bob");
                pair.befriend(&database).await;
                let reader = &mut Reader::default();
                journal::read(&database, reader).await.unwrap();

                fresh.sql(COPY_LOGICALLY).await;
                assert_server_changed(pair.send(&database, 2).await);
                assert_server_changed(journal::read(&database, reader).await);
                assert_server_changed(probe::run(&database).await);
                assert_eq!(settle(&store, &database).await, None);
                assert_eq!(journal::read(&database, reader).await.unwrap(), Update::Reset);
                pair.send(&database, 2).await.unwrap();
                let update = journal::read(&database, reader).await.unwrap();
                assert!(matches!(update, Update::Changed(record) if record.deliveries.len() == 1));
            }
        }

        #[tokio::test]
        #[ignore = "needs a database server"]
        async fn role_that_may_not_repair_it_is_told_the_remedy() {
            let mut fresh = Fresh::new(Engine::Postgres).await;
            Pair::new("alice", "bob").befriend(&fresh.node().await).await;
            let role = format!("writer_{}", fresh.name());
            fresh.sql(&format!("CREATE ROLE {role} LOGIN")).await;
            fresh
                .sql(&format!("GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}"))
                .await;
            let owner = fresh.dsn.clone();
            fresh.dsn = owner.replace("postgres@", &format!("{role}@"));
            let (store, database) = writer(&fresh, "n0").await;
            fresh.dsn = owner;
            journal::check_hidden_sequence(&database).await.unwrap();

            fresh.sql(COPY_LOGICALLY).await;
            let error = journal::check_hidden_sequence(&database).await.unwrap_err();
            assert_eq!(error.cause().code, "TIM-S179");
            fresh
                .sql(&format!("GRANT USAGE ON SEQUENCE tim_journal_id_seq TO {role}"))
                .await;
            let error = rewind::settle_with(&database, true, &claims(&store))
                .await
                .unwrap_err();
            assert_eq!(error.cause().code, "TIM-S179");
            fresh
                .sql(&format!("GRANT UPDATE ON SEQUENCE tim_journal_id_seq TO {role}"))
                .await;
            assert_eq!(settle(&store, &database).await, None);
            write(&database, 1).await;
        }
    }
}
