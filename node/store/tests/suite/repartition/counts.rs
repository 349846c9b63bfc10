//! Estimates and row counts of a repartition, and the size of its verification steps.

use tim_core::repartition::Step;

use super::fixture::*;
use crate::support::{Engine, append_one, database_name, on_every_engine, state_of};

on_every_engine!(
    counts_match_the_rows_of_the_range,
    copy_and_verification_are_bounded_within_one_conversation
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

async fn copy_and_verification_are_bounded_within_one_conversation(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let source = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&source).await;
    let send = async |batches| {
        for _ in 0..batches {
            let messages = (0..250).map(|_| pair.message(b"text")).collect();
            let version = state_of(&source, &pair).await.version.0;
            append_one(&source, pair.batch(version, messages)).await;
        }
    };
    send(17).await;
    split.step(&store, Step::PrepareTarget).await;
    split.step(&store, Step::MarkSource).await;
    let mut pieces = split.copied_pieces(&store).await;
    pieces.retain(|rows| *rows > 10);
    assert_eq!(pieces, [4_096, 156]);
    send(5).await;
    // Of 5,502 messages, the target has the first 4,252, and later 5,275.
    assert!(split.is_equal(&store).await);
    split.step(&store, Step::DrainChanges).await;
    assert!(split.is_equal(&store).await);
    split.drain_all(&store).await;
    let mut pieces = verify(&store, &split.plan).await.unwrap().unwrap();
    pieces.retain(|rows| *rows > 1);
    assert_eq!(pieces, [4_096, 1_406]);

    for seq in [1_025, 4_096, 5_121] {
        let damage = format!("DELETE FROM tim_message WHERE seq = {seq}");
        split.target.sql(&damage).await;
        assert!(!split.is_equal(&store).await, "{damage}");
    }
}
