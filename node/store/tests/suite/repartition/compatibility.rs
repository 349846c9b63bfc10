//! A move never strands or deletes what this version does not know, and never skips a backfill.

use std::sync::Mutex;

use tim_core::feature::FeatureLevel;
use tim_core::id::Term;
use tim_core::repartition::{Done, Step, StepError};
use tim_store::migration::online::{self, Change, Event};
use tim_store::migration::{self};
use tim_store::{FenceState, Store, repartition, step_result};

use super::fixture::{HALF, Split, check_filled, fences, fill, pairs};
use crate::online_migration::PACE;
use crate::support::{Engine, Fresh, NOW_NS, Raw, database_name, on_every_engine, until};

on_every_engine!(
    unknown_schema_is_refused_at_every_stage_and_unrelated_tables_are_not,
    backfill_pauses_during_a_move_and_resumes_on_both_sides,
);

/// Additions that a newer version could make: the statement, how to revert it, and how the error names it.
const ADDITIONS: [(&str, &str, &str); 4] = [
    (
        "CREATE TABLE tim_sticker (slot INT NOT NULL, version BIGINT NOT NULL)",
        "DROP TABLE tim_sticker",
        "table tim_sticker",
    ),
    (
        "ALTER TABLE tim_trimmed ADD COLUMN reason BIGINT NOT NULL DEFAULT 0",
        "ALTER TABLE tim_trimmed DROP COLUMN reason",
        "column tim_trimmed.reason",
    ),
    (
        "INSERT INTO tim_migration VALUES ('m9999_reactions', 1)",
        "DELETE FROM tim_migration WHERE version = 'm9999_reactions'",
        "migration m9999_reactions",
    ),
    (
        UNKNOWN_CHANGE,
        "DELETE FROM tim_change WHERE table_code = 999",
        "table code 999",
    ),
];

const UNKNOWN_CHANGE: &str = "INSERT INTO tim_change SELECT 600000, 999, key_check, 1 FROM tim_binding";

async fn assert_refused(split: &Split, store: &Store, step: &Step, code: &str, named: &str) {
    match step_result(repartition::run_step(store, &split.plan, Term(1), step).await) {
        Err(StepError::Never(reason)) if reason.starts_with(code) && reason.contains(named) => {}
        other => panic!("{step:?} with {named}: {other:?}"),
    }
}

async fn assert_each_addition_refused(split: &Split, store: &Store, side: &Fresh, step: Step, count: usize) {
    let mut raw = Raw::open(side).await;
    for (add, revert, named) in &ADDITIONS[..count] {
        raw.run(add).await;
        assert_refused(split, store, &step, "TIM-R111", named).await;
        raw.run(revert).await;
    }
}

async fn unknown_schema_is_refused_at_every_stage_and_unrelated_tables_are_not(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let pairs = pairs(4);
    fill(&store, &pairs).await;
    let source = &split.source;
    let target = &split.target;
    source.sql("CREATE TABLE timetable (slot INT)").await;
    source.sql("CREATE TABLE tim_staff (id INT)").await;
    source
        .sql("CREATE VIEW tim_overview AS SELECT slot FROM tim_message")
        .await;

    split.step(&store, Step::PrepareTarget).await;
    assert_each_addition_refused(&split, &store, source, Step::MarkSource, 4).await;
    assert_each_addition_refused(&split, &store, target, Step::MarkSource, 4).await;
    split.copied(&store).await;

    source.sql(UNKNOWN_CHANGE).await;
    assert_refused(&split, &store, &Step::DrainChanges, "TIM-R111", "table code 999").await;
    assert_eq!(source.sql("SELECT COUNT(*) FROM tim_change").await, "1");
    source.sql(ADDITIONS[3].1).await;

    let copied = "INSERT INTO tim_copy SELECT 'split-1', 999, 0, key_check, 1, 1 FROM tim_binding";
    target.sql(copied).await;
    assert_refused(
        &split,
        &store,
        &Step::CleanTarget,
        "TIM-R111",
        "copy of table code 999",
    )
    .await;

    let mut last_piece = Step::Verify { after: Vec::new() };
    while let Done::Verified {
        next: Some(after), ..
    } = split.step(&store, last_piece.clone()).await
    {
        last_piece = Step::Verify { after };
    }
    assert_each_addition_refused(&split, &store, source, last_piece.clone(), 4).await;
    assert_each_addition_refused(&split, &store, target, last_piece, 1).await;
    split.step(&store, Step::Close { attempt: 1 }).await;
    // Any change record prevents the move anyway.
    assert_each_addition_refused(&split, &store, source, Step::Move { attempt: 1 }, 3).await;
    assert_eq!(fences(&store, "d0").await[0].state, FenceState::Closing(1));
    assert_eq!(
        split.step(&store, Step::Move { attempt: 1 }).await,
        Done::Moved(true)
    );
    split.step(&store, Step::OpenTarget).await;

    assert_each_addition_refused(&split, &store, source, Step::CleanSource, 4).await;
    let left = format!("SELECT COUNT(*) FROM tim_message WHERE slot >= {}", HALF.0);
    assert_ne!(source.sql(&left).await, "0");
    while split.step(&store, Step::CleanSource).await != (Done::Cleaned { finished: true }) {}
    assert_eq!(source.sql(&left).await, "0");
    check_filled(&store, &pairs).await;
}

const BACKFILL: [online::Step; 1] = [online::Step {
    name: "clear_timestamps",
    table: "tim_message",
    level: FeatureLevel::BASE,
    change: Change::Backfill {
        set: "timestamp_ns = 0",
        condition: "timestamp_ns > 0",
    },
}];

async fn backfill_pauses_during_a_move_and_resumes_on_both_sides(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    fill(&store, &pairs(6)).await;
    split.copied(&store).await;
    let updated = Mutex::new(0);
    let observe = |event| {
        if let Event::Updated(rows) = event {
            *updated.lock().unwrap() += rows;
        }
    };
    let backfill = async |name| {
        let database = store.database(&database_name(name)).unwrap();
        online::migrate(&database, &BACKFILL, PACE, &observe)
            .await
            .unwrap();
    };
    let finish_split = async {
        for side in [&split.source, &split.target] {
            let claimed = "SELECT COUNT(*) FROM tim_online_migration WHERE runner <> 0";
            until("the progress table", async || {
                side.has_table("tim_online_migration").await
            })
            .await;
            until("a first attempt", async || side.sql(claimed).await == "1").await;
        }
        assert_eq!(*updated.lock().unwrap(), 0);
        assert!(split.is_equal(&store).await);
        split.finish(&store).await;
    };
    tokio::join!(
        Box::pin(backfill("d0")),
        Box::pin(backfill("d1")),
        Box::pin(finish_split)
    );
    for side in [&split.source, &split.target] {
        assert_ne!(side.sql("SELECT COUNT(*) FROM tim_message").await, "0");
        let left = format!("SELECT COUNT(*) FROM tim_message WHERE timestamp_ns >= {NOW_NS}");
        assert_eq!(side.sql(&left).await, "0");
    }
}

#[tokio::test]
async fn move_waits_for_a_backfill_that_only_the_target_has_completed() {
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let store = split.node().await;
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    migration::prepare(&target).await.unwrap();
    online::migrate(&target, &BACKFILL, PACE, &|_| ()).await.unwrap();
    assert_refused(&split, &store, &Step::MarkSource, "TIM-R113", "clear_timestamps").await;
    online::migrate(&source, &BACKFILL, PACE, &|_| ()).await.unwrap();
    repartition::check_move(&store, &split.plan).await.unwrap();
}
