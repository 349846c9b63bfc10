//! Estimates and row counts of a repartition, and the size of its verification steps.

use tim_core::repartition::Step;

use super::fixture::*;
use crate::support::{Engine, append_one, database_name, on_every_engine, state_of};

on_every_engine!(
    counts_match_the_rows_of_the_range,
    verification_is_bounded_within_one_conversation
);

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
    let plan = &split.plan;
    let estimate = store
        .estimate_range(&plan.source, plan.from, plan.until)
        .await
        .unwrap();
    assert_eq!(estimate.rows, rows);
    let of_messages = format!("tim_message WHERE slot >= {}", HALF.0);
    let encrypted: u64 = split
        .source
        .sum("LENGTH(sealed)", &of_messages)
        .await
        .parse()
        .unwrap();
    assert!((encrypted..rows * 300).contains(&estimate.bytes), "{estimate:?}");
    split.copied(&store).await;
    assert_eq!(store.copied_rows(&split.plan).await.unwrap(), rows);
    let pieces = verify(&store, plan).await.unwrap().unwrap();
    assert_eq!(pieces.iter().sum::<u64>(), rows);
}

async fn verification_is_bounded_within_one_conversation(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let source = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&source).await;
    split.copied(&store).await;
    for _ in 0..9 {
        let messages = (0..250).map(|_| pair.message(b"late")).collect();
        let version = state_of(&source, &pair).await.version.0;
        append_one(&source, pair.batch(version, messages)).await;
    }
    // Of 2,252 messages, the target has only the first two, and later the first 1,025.
    assert!(split.is_equal(&store).await);
    split.step(&store, Step::DrainChanges).await;
    assert!(split.is_equal(&store).await);
    split.drain_all(&store).await;
    let mut pieces = verify(&store, &split.plan).await.unwrap().unwrap();
    pieces.retain(|rows| *rows > 1);
    assert_eq!(pieces, [1_024, 1_024, 204]);

    split.target.sql("DELETE FROM tim_message WHERE seq = 1025").await;
    assert!(!split.is_equal(&store).await, "drained rows are compared");
}
