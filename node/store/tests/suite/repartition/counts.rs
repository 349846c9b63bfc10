//! Row counts of a repartition, and the limit on changed keys during verification.

use tim_core::id::Term;
use tim_core::repartition::Step;

use super::fixture::*;
use crate::support::{Engine, append_one, database_name, on_every_engine, state_of};

on_every_engine!(counts_match_the_rows_of_the_range);

async fn counts_match_the_rows_of_the_range(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    assert_eq!(store.estimate_rows(&split.plan).await.unwrap(), 0);
    fill(&store, &pairs(4)).await;
    let mut rows = 0;
    for table in MOVED_TABLES {
        let text = format!("SELECT COUNT(*) FROM tim_{table} WHERE slot >= {}", HALF.0);
        rows += split.source.sql(&text).await.parse::<u64>().unwrap();
    }
    assert!(rows > 0);
    assert_eq!(store.estimate_rows(&split.plan).await.unwrap(), rows);
    split.copied(&store).await;
    assert_eq!(store.copied_rows(&split.plan).await.unwrap(), rows);
    let found = store.verify_move(&split.plan, Term(1)).await.unwrap();
    assert_eq!((found.equal, found.rows), (true, rows));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verification_drains_a_backlog_instead_of_loading_it() {
    const NOTED_MAX: u64 = 4_096;
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let store = split.node().await;
    let source = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&source).await;
    split.copied(&store).await;
    for _ in 0..17 {
        let messages = (0..250).map(|_| pair.message(b"late")).collect();
        let version = state_of(&source, &pair).await.version.0;
        append_one(&source, pair.batch(version, messages)).await;
    }
    let notes = async || {
        let count = split.source.sql("SELECT COUNT(*) FROM tim_change").await;
        count.parse::<u64>().unwrap()
    };
    assert!(notes().await > NOTED_MAX);
    assert!(split.is_equal(&store).await);
    assert!(notes().await <= NOTED_MAX);

    split.step(&store, Step::DrainChanges).await;
    split.target.sql("DELETE FROM tim_message WHERE seq = 9").await;
    assert!(!split.is_equal(&store).await, "drained rows are compared");
}
