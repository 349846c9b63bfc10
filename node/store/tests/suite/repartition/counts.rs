//! Estimates and row counts of a repartition, and the size of its verification steps.

use tim_core::repartition::Step;
use tim_store::repartition;

use super::fixture::*;
use crate::support::{Engine, append_one, database_name, on_every_engine, state_of};

on_every_engine!(
    counts_match_the_rows_of_the_range,
    copy_and_verification_are_bounded_within_one_conversation
);

async fn counts_match_the_rows_of_the_range(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    assert_eq!(repartition::estimate_rows(&store, &split.plan).await.unwrap(), 0);
    fill(&store, &pairs(4)).await;
    let mut rows = 0;
    for table in MOVED_TABLES {
        let text = format!("SELECT COUNT(*) FROM tim_{table} WHERE slot >= {}", HALF.0);
        rows += split.source.sql(&text).await.parse::<u64>().unwrap();
    }
    assert!(rows > 0);
    let plan = &split.plan;
    let estimate = repartition::estimate_range(&store, &plan.source, plan.from, plan.until)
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
    assert_eq!(repartition::copied_rows(&store, &split.plan).await.unwrap(), rows);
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
    send(28).await;
    split.step(&store, Step::PrepareTarget).await;
    split.step(&store, Step::MarkSource).await;
    // A step ends with the batch that reaches 4,096 rows. On PostgreSQL, a batch is 64 pages.
    let most = if engine == Engine::Postgres { 6_800 } else { 4_096 };
    let assert_bounded = |pieces: Vec<u64>, messages: u64| {
        assert!(pieces.iter().all(|rows| *rows <= most), "{pieces:?}");
        assert_eq!(pieces.iter().sum::<u64>(), messages + 1);
    };
    assert_bounded(split.copied_pieces(&store).await, 7_002);
    send(5).await;
    // Of 8,252 messages, the target has the first 7,002, and later 8,024.
    assert!(split.is_equal(&store).await);
    split.step(&store, Step::DrainExclusively { millis: 0 }).await;
    assert!(split.is_equal(&store).await);
    split.drain_all(&store).await;
    assert_bounded(verify(&store, &split.plan).await.unwrap().unwrap(), 8_252);

    for seq in [1_025, 4_096, 5_121] {
        let damage = format!("DELETE FROM tim_message WHERE seq = {seq}");
        split.target.sql(&damage).await;
        assert!(!split.is_equal(&store).await, "{damage}");
    }
}
