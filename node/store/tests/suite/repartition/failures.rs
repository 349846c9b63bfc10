//! Full, slow, unreachable and non-empty targets, and corrupt rows: each has its own code, and nothing is
//! lost.

use std::process::Command;
use std::time::Duration;

use tim_core::id::Term;
use tim_core::repartition::{Done, OperationId, Plan, Step, StepError};
use tim_store::{Limits, Store, append, migration, repartition, step_result};
use tim_test_support::Proxy;

use super::fixture::*;
use crate::support::{
    EPOCH, Engine, Fresh, KEY, NOW_NS, Raw, database_name, node_with, on_every_engine, on_every_server, whole,
};

on_every_engine!(
    foreign_data_in_the_target_is_refused_and_kept,
    abandoned_copy_is_replaced_but_a_running_one_is_not,
    corrupt_copy_is_repaired,
    corrupt_source_row_stops_the_move,
    slow_target_times_out_and_the_copy_resumes,
);

mod servers {
    use super::*;
    on_every_server!(copy_pauses_at_a_full_or_unreachable_server);
}

const FINISHED: Done = Done::Cleaned { finished: true };

/// Repeats a step until it fails.
async fn first_error(store: &Store, plan: &Plan, step: Step) -> StepError {
    for _ in 0..100 {
        if let Err(error) = step_result(repartition::run_step(store, plan, Term(1), &step).await) {
            return error;
        }
    }
    panic!("{step:?} did not fail");
}

#[track_caller]
fn assert_retried(error: &StepError, code: &str) {
    assert!(
        matches!(error, StepError::Retry(reason) if reason.starts_with(&format!("{code} database d1"))),
        "{error:?}"
    );
}

#[track_caller]
fn assert_permanent(error: &StepError, start: &str) {
    assert!(
        matches!(error, StepError::Never(reason) if reason.starts_with(start)),
        "{error:?}"
    );
}

async fn undo(split: &Split, store: &Store) {
    assert_eq!(split.step(store, Step::UnmarkSource).await, Done::Ok);
    while split.step(store, Step::CleanTarget).await != FINISHED {}
}

async fn prepare_and_mark(split: &Split, store: &Store) {
    split.step(store, Step::PrepareTarget).await;
    split.step(store, Step::MarkSource).await;
}

async fn foreign_data_in_the_target_is_refused_and_kept(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    // Undoing must end even if the target never got its schema.
    drop(Raw::open(&split.target).await);
    undo(&split, &store).await;

    let target = store.database(&database_name("d1")).unwrap();
    migration::prepare(&target).await.unwrap();
    migration::create_fences(&target, &whole("d1")).await.unwrap();
    moving_pair().befriend(&target).await;
    split.target.sql("UPDATE tim_fence SET term = 99").await;
    for (found, next) in [
        ("a fence for slots 0 to 1048576", "DELETE FROM tim_fence"),
        (
            "rows of tim_conversation",
            "UPDATE tim_binding SET cluster = 'other'",
        ),
    ] {
        let before = fences(&store, "d1").await;
        let expected = format!("TIM-R127 database d1 already has {found}");
        assert_permanent(
            &first_error(&store, &split.plan, Step::PrepareTarget).await,
            &expected,
        );
        assert_eq!(
            repartition::check_move(&store, &split.plan)
                .await
                .unwrap_err()
                .cause()
                .code,
            "TIM-R127"
        );
        undo(&split, &store).await;
        assert_eq!(fences(&store, "d1").await, before);
        split.target.sql(next).await;
    }
    undo(&split, &store).await;
    assert_eq!(upper_rows(&split.target).await, 3);
}

async fn abandoned_copy_is_replaced_but_a_running_one_is_not(engine: Engine) {
    let mut split = Split::new(engine, engine).await;
    let store = split.node().await;
    let filled = pairs(4);
    fill(&store, &filled).await;
    split.copied(&store).await;
    let other = Plan {
        operation: OperationId("split-2".to_owned()),
        ..split.plan.clone()
    };
    assert_permanent(
        &first_error(&store, &other, Step::PrepareTarget).await,
        "TIM-R127",
    );
    assert!(split.is_equal(&store).await);

    split.step(&store, Step::UnmarkSource).await;
    split.plan = other;
    repartition::check_move(&store, &split.plan).await.unwrap();
    assert_eq!(split.step(&store, Step::PrepareTarget).await, Done::Ok);
    assert_eq!(upper_rows(&split.target).await, 0);
    split.copied(&store).await;
    split.finish(&store).await;
    check_filled(&store, &filled).await;
}

async fn corrupt_copy_is_repaired(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let filled = pairs(6);
    fill(&store, &filled).await;
    split.copied(&store).await;
    for damage in [
        "UPDATE tim_message SET sealed = message WHERE seq = 1",
        "UPDATE tim_message SET version = 1000 WHERE seq = 2",
        "UPDATE tim_message SET seq = 1000 WHERE seq = 1",
        "UPDATE tim_conversation SET version = 0",
        "DELETE FROM tim_account",
        "INSERT INTO tim_trimmed SELECT slot, conversation, 1, 1 FROM tim_conversation",
    ] {
        split.target.sql(damage).await;
        assert!(!split.is_equal(&store).await, "found: {damage}");
        assert!(split.is_equal(&store).await, "repaired: {damage}");
    }
    split.finish(&store).await;
    check_filled(&store, &filled).await;
}

async fn corrupt_source_row_stops_the_move(engine: Engine) {
    const UNDECRYPTABLE: &str = "UPDATE tim_message SET message = conversation WHERE seq = 2";
    const REPORTED: &str = "TIM-R128 database d0: corrupt row in tim_message (decryption failed) at slot=";
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let source = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&source).await;
    split.copied(&store).await;

    // After the copy, it must not replace the good row in the target.
    split.source.sql(UNDECRYPTABLE).await;
    let error = step_result(verify(&store, &split.plan).await.map(|_| Done::Ok)).unwrap_err();
    assert_permanent(&error, REPORTED);
    assert!(matches!(&error, StepError::Never(reason) if reason.ends_with("lane=0, seq=2")));
    let damaged = "SELECT COUNT(*) FROM tim_message WHERE message = conversation";
    assert_eq!(split.target.sql(damaged).await, "0");
    undo(&split, &store).await;

    prepare_and_mark(&split, &store).await;
    assert_permanent(&first_error(&store, &split.plan, Step::CopyChunk).await, REPORTED);
    undo(&split, &store).await;
    assert_eq!(upper_rows(&split.source).await, 3);
    send_at(&source, EPOCH, &pair).await.unwrap();

    // The documented remedy.
    split.source.sql("DELETE FROM tim_message WHERE seq = 2").await;
    split.copied(&store).await;
    assert!(split.is_equal(&store).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undecodable_row_is_named() {
    for (damage, reason) in [
        ("head = 'text'", "a column has the wrong type"),
        ("head = 2, conversation = x'ab'", "a key has the wrong length"),
    ] {
        let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
        let store = split.node().await;
        moving_pair().befriend(&split.source.node().await).await;
        split
            .source
            .sql(&format!("UPDATE tim_conversation SET {damage}"))
            .await;
        prepare_and_mark(&split, &store).await;
        let expected = format!("TIM-R128 database d0: corrupt row in tim_conversation ({reason}) at slot=");
        assert_permanent(
            &first_error(&store, &split.plan, Step::CopyChunk).await,
            &expected,
        );
    }
}

async fn slow_target_times_out_and_the_copy_resumes(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let filled = pairs(4);
    fill(&store, &filled).await;
    prepare_and_mark(&split, &store).await;
    let (impatient, _) = node_with(crate::support::CLUSTER, KEY, "d0", &split.source.dsn);
    let limits = Limits {
        statement: Duration::from_millis(300),
        ..Limits::default()
    };
    impatient
        .add(database_name("d1"), &split.target.dsn, limits)
        .unwrap();
    let mut blocker = Raw::open(&split.target).await;
    blocker
        .run(match engine {
            Engine::Sqlite => "BEGIN IMMEDIATE",
            Engine::Postgres => "BEGIN; LOCK TABLE tim_message",
            Engine::MariaDb => "LOCK TABLES tim_message WRITE",
        })
        .await;
    assert_retried(
        &first_error(&impatient, &split.plan, Step::CopyChunk).await,
        "TIM-R122",
    );
    let release = if engine == Engine::MariaDb {
        "UNLOCK TABLES"
    } else {
        "ROLLBACK"
    };
    blocker.run(release).await;
    split.copy_all(&store).await;
    split.finish(&store).await;
    check_filled(&store, &filled).await;
}

/// Makes inserts of messages fail with the error that the server returns for a full disk.
async fn fail_as_full(fresh: &Fresh) {
    let text = match fresh.engine {
        Engine::Postgres => {
            "CREATE FUNCTION fail_as_full() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END'; \
             CREATE TRIGGER disk_full BEFORE INSERT ON tim_message EXECUTE FUNCTION fail_as_full()"
        }
        _ => {
            "CREATE TRIGGER disk_full BEFORE INSERT ON tim_message FOR EACH ROW \
             SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114"
        }
    };
    Raw::open(fresh).await.run(text).await;
}

async fn copy_pauses_at_a_full_or_unreachable_server(engine: Engine) {
    let split = Split::new(Engine::Sqlite, engine).await;
    let store = split.node().await;
    let filled = pairs(4);
    let proxy = Proxy::start(split.target.port()).unwrap();
    let proxied = split.target.dsn_through(proxy.port());
    store.configure([(database_name("d1"), proxied)]).unwrap();
    fill(&store, &filled).await;
    prepare_and_mark(&split, &store).await;

    fail_as_full(&split.target).await;
    assert_retried(
        &first_error(&store, &split.plan, Step::CopyChunk).await,
        "TIM-R126",
    );
    let table = if engine == Engine::Postgres {
        " ON tim_message"
    } else {
        ""
    };
    let free_space = format!("DROP TRIGGER disk_full{table}");
    Raw::open(&split.target).await.run(&free_space).await;

    // A local listener that closes every connection.
    let closing = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    proxy.switch_to(closing.local_addr().unwrap().port());
    let closing = tokio::spawn(async move { while closing.accept().await.is_ok() {} });
    proxy.cut();
    // A drain fails even with nothing to copy, which keeps a cutover from starting.
    for step in [Step::CopyChunk, Step::DrainChanges] {
        assert_retried(&first_error(&store, &split.plan, step).await, "TIM-R106");
    }
    closing.abort();

    let store = split.node().await;
    split.copy_all(&store).await;
    assert!(split.is_equal(&store).await);
    split.finish(&store).await;
    check_filled(&store, &filled).await;
}

/// Passes the small volume to [`small_volume_process`].
const SMALL_VOLUME: &str = "TIM_STORE_TEST_SMALL_VOLUME";

#[tokio::test]
#[ignore = "runs only as a child of another test"]
async fn small_volume_process() {
    let Ok(volume) = std::env::var(SMALL_VOLUME) else {
        return;
    };
    let mut split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    split.target.dsn = format!("sqlite:{volume}/d1.db");
    let store = split.node().await;
    let source = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&source).await;
    let messages = (0..20).map(|_| pair.message(&[b'x'; 100_000])).collect();
    append::commit(&source, &[pair.batch(2, messages)], NOW_NS)
        .await
        .unwrap();
    prepare_and_mark(&split, &store).await;

    let ballast = format!("{volume}/ballast");
    std::fs::write(&ballast, vec![1; 7 << 20]).unwrap();
    assert_retried(
        &first_error(&store, &split.plan, Step::CopyChunk).await,
        "TIM-R126",
    );
    send_at(&source, EPOCH, &pair).await.unwrap();
    std::fs::remove_file(ballast).unwrap();
    split.copy_all(&store).await;
    assert!(split.is_equal(&store).await);
    split.finish(&store).await;
    assert_eq!(split.target.sql("SELECT COUNT(*) FROM tim_message").await, "23");
    println!("the copy resumed");
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn copy_pauses_at_a_full_sqlite_target() {
    let volume = tempfile::tempdir().unwrap();
    let script = r#"mount -t tmpfs -o size=8m tmpfs "$1" && shift && exec "$@""#;
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", script, "sh"])
        .arg(volume.path())
        .arg(std::env::current_exe().unwrap())
        .args([
            "--ignored",
            "--exact",
            "--nocapture",
            "repartition::failures::small_volume_process",
        ])
        .env(SMALL_VOLUME, volume.path())
        .output()
        .expect("unshare is part of the package util-linux");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(stdout.contains("the copy resumed"), "{stdout}{stderr}");
}
