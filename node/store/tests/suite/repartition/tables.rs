//! Tables that are emptied, replaced, unlogged or filtered after their verification.

use tim_core::id::{Epoch, Term};
use tim_core::repartition::{Done, Kind, Phase, Step, StepError};
use tim_store::{Store, repartition, step_result};

use super::coordinated::Coordination;
use super::fixture::*;
use crate::database::{self, Server};
use crate::support::{EPOCH, Engine, Fresh, Raw, database_name, on_every_engine, until};

on_every_engine!(
    emptied_or_replaced_table_is_copied_again_before_the_cutover,
    rollback_refills_the_old_source_and_keeps_the_rows_that_only_it_has,
    cleanup_keeps_the_rows_that_the_target_lost_in_the_window,
);

async fn filled(split: &Split) -> Store {
    let store = split.node().await;
    fill(&store, &pairs(6)).await;
    store
}

async fn verified(split: &Split) -> Store {
    let store = filled(split).await;
    split.copied(&store).await;
    assert!(split.is_equal(&store).await);
    store
}

async fn run(side: &Fresh, text: &str) {
    Raw::open(side).await.run(text).await;
}

async fn cuts_over(split: &Split, store: &Store, attempt: u32) -> bool {
    split.step(store, Step::Close { attempt }).await;
    split.drain_all(store).await;
    split.step(store, Step::Move { attempt }).await;
    split.step(store, Step::Reopen { attempt }).await == Done::Moved(true)
}

async fn assert_waits(split: &Split, store: &Store, step: Step, code: &str, table: &str) {
    let result = step_result(repartition::run_step(store, &split.plan, Term(1), &step).await);
    assert!(
        matches!(&result, Err(StepError::Retry(reason)) if reason.starts_with(code) && reason.contains(table)),
        "{step:?}: {result:?}"
    );
}

async fn emptied_or_replaced_table_is_copied_again_before_the_cutover(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = filled(&split).await;
    super::scans::add_rows(&split.source, 500).await;
    split.copied(&store).await;
    assert!(split.is_equal(&store).await);
    // The replacement has the first keys.
    let create = match engine {
        Engine::Sqlite => {
            "(slot INT, conversation BLOB, up_to BIGINT, version BIGINT, PRIMARY KEY (slot, conversation))"
        }
        Engine::Postgres => "(LIKE tim_trimmed INCLUDING ALL)",
        Engine::MariaDb => {
            let is_older = "SELECT create_time < NOW() - INTERVAL 1 SECOND FROM information_schema.tables \
                            WHERE table_schema = DATABASE() AND table_name = 'tim_trimmed'";
            until("a later time of creation", || async {
                split.target.sql(is_older).await == "1"
            })
            .await;
            "LIKE tim_trimmed"
        }
    };
    let replace = format!(
        "CREATE TABLE spare {create}; INSERT INTO spare SELECT * FROM tim_trimmed WHERE slot < 900000; \
         UPDATE spare SET up_to = 0; DROP TABLE tim_trimmed; ALTER TABLE spare RENAME TO tim_trimmed"
    );
    let empty = MOVED_TABLES
        .map(|table| format!("DELETE FROM tim_{table}"))
        .join("; ");
    for (attempt, change) in [(1, empty), (2, replace)] {
        run(&split.target, &change).await;
        // Its rows reach the emptied tables.
        send_at(
            &store.database(&database_name("d0")).unwrap(),
            EPOCH,
            &moving_pair(),
        )
        .await
        .unwrap();
        assert!(!cuts_over(&split, &store, attempt).await, "{change}");
        split.drain_all(&store).await;
        assert_eq!(upper_rows(&split.target).await, upper_rows(&split.source).await);
    }
    assert!(split.is_equal(&store).await);
    assert!(cuts_over(&split, &store, 3).await);
}

async fn in_window(engine: Engine) -> (Split, Coordination) {
    let mut split = Split::new(engine, engine).await;
    let mut coordination = Coordination::new(&filled(&split).await);
    coordination.start(Kind::Split, "d1", 3_600);
    assert_eq!(coordination.run().await, Phase::Switched);
    split.plan = coordination.progress().plan.clone();
    (split, coordination)
}

async fn rollback_refills_the_old_source_and_keeps_the_rows_that_only_it_has(engine: Engine) {
    let (split, mut coordination) = in_window(engine).await;
    run(
        &split.source,
        &format!("DELETE FROM tim_message WHERE slot >= {} AND seq = 1", HALF.0),
    )
    .await;
    run(&split.target, "DELETE FROM tim_message WHERE seq > 1").await;
    coordination.end_window(true);
    assert_eq!(coordination.run().await, Phase::RolledBack);
    check_filled_in(&coordination.store, coordination.map(), &pairs(6)).await;
}

async fn cleanup_keeps_the_rows_that_the_target_lost_in_the_window(engine: Engine) {
    let (split, Coordination { store, .. }) = in_window(engine).await;
    let rows = upper_rows(&split.source).await;
    run(&split.target, "DELETE FROM tim_message").await;
    send_at(
        &store.database(&database_name("d1")).unwrap(),
        Epoch(2),
        &moving_pair(),
    )
    .await
    .unwrap();
    repartition::run_step(&store, &split.plan.reversed(), Term(1), &Step::UnmarkSource)
        .await
        .unwrap();
    assert_waits(&split, &store, Step::CleanSource, "TIM-R142", "tim_message").await;
    assert_eq!(upper_rows(&split.source).await, rows);
    let target = store.database(&database_name("d1")).unwrap();
    assert!(repartition::accept_target(&target).await.unwrap());
    split.clean_source(&store).await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn crash_of_postgres_with_an_unlogged_table_loses_no_row() {
    let mut server = Server::start(database::Kind::Postgres).unwrap();
    let mut split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    (split.target.engine, split.target.dsn) = (Engine::Postgres, server.dsn("postgres"));
    let store = verified(&split).await;
    let rows = upper_rows(&split.source).await;
    run(&split.target, "ALTER TABLE tim_message SET UNLOGGED").await;
    store.close().await;
    server.crash().unwrap();
    server.restart().unwrap();
    assert_eq!(split.target.sql("SELECT COUNT(*) FROM tim_message").await, "0");
    let store = split.node().await;
    split.step(&store, Step::PrepareTarget).await;
    assert!(!cuts_over(&split, &store, 1).await);
    assert_waits(&split, &store, Step::DrainChanges, "TIM-S200", "tim_message").await;
    run(&split.target, "ALTER TABLE tim_message SET LOGGED").await;
    split.drain_all(&store).await;
    assert!(cuts_over(&split, &store, 2).await);
    split.step(&store, Step::OpenTarget).await;

    run(&split.target, "ALTER TABLE tim_room SET UNLOGGED").await;
    assert_waits(&split, &store, Step::CleanSource, "TIM-S200", "tim_room").await;
    run(
        &split.target,
        "ALTER TABLE tim_room SET LOGGED; CREATE TABLE saved AS TABLE tim_message; TRUNCATE tim_message",
    )
    .await;
    assert_waits(&split, &store, Step::CleanSource, "TIM-R142", "tim_message").await;
    assert_eq!(upper_rows(&split.source).await, rows);
    run(
        &split.target,
        "INSERT INTO tim_message TABLE saved; TRUNCATE tim_outbox",
    )
    .await;
    split.clean_source(&store).await;
    check_filled(&store, &pairs(6)).await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn table_in_the_memory_of_mariadb_stops_a_cutover() {
    let split = Split::new(Engine::Sqlite, Engine::MariaDb).await;
    let store = verified(&split).await;
    run(&split.target, "ALTER TABLE tim_member ENGINE=MEMORY").await;
    assert!(!cuts_over(&split, &store, 1).await);
    assert_waits(&split, &store, Step::DrainChanges, "TIM-S200", "tim_member").await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn source_on_postgres_may_hide_neither_rows_nor_changes() {
    let mut split = Split::new(Engine::Postgres, Engine::Sqlite).await;
    filled(&split).await;
    let mut owner = split.source.use_ordinary_role().await;
    let store = split.node().await;
    split.step(&store, Step::PrepareTarget).await;
    split.step(&store, Step::MarkSource).await;
    owner
        .run("ALTER TABLE tim_account ENABLE ROW LEVEL SECURITY")
        .await;
    assert_waits(&split, &store, Step::CopyChunk, "TIM-S104", "tim_account").await;
    assert_waits(
        &split,
        &store,
        Step::Verify { after: Vec::new() },
        "TIM-S104",
        "tim_account",
    )
    .await;
    assert_waits(&split, &store, Step::MarkSource, "TIM-S201", "tim_account").await;
    owner
        .run("ALTER TABLE tim_account DISABLE ROW LEVEL SECURITY")
        .await;
    split.copy_all(&store).await;
    assert!(split.is_equal(&store).await);

    owner.run("ALTER TABLE tim_change SET UNLOGGED").await;
    assert_waits(&split, &store, Step::DrainChanges, "TIM-S200", "tim_change").await;
    send_at(
        &store.database(&database_name("d0")).unwrap(),
        EPOCH,
        &moving_pair(),
    )
    .await
    .unwrap();
    owner
        .run("TRUNCATE tim_change; ALTER TABLE tim_change SET LOGGED")
        .await;
    split.drain_all(&store).await;
    assert!(split.is_equal(&store).await);
}
