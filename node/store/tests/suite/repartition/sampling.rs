//! The samples from which a balanced layout is planned.

use tim_core::conversation::RoomOperation;
use tim_store::repartition;
use tim_store::sample::{self, Bucket, Periods};

use super::fixture::*;
use crate::room::Room;
use crate::support::{Engine, database_name, on_every_engine, whole};

on_every_engine!(
    small_tables_are_counted_once_and_the_largest_room_is_named,
    large_skewed_tables_are_estimated
);

const PERIODS: Periods = Periods {
    recent_from_ns: 75,
    expiring_until_ns: 50,
};

fn sum(buckets: &[Bucket], value: fn(&Bucket) -> f64) -> f64 {
    buckets.iter().map(value).sum()
}

async fn small_tables_are_counted_once_and_the_largest_room_is_named(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    fill(&store, &pairs(4)).await;
    let source = store.database(&database_name("d0")).unwrap();
    let mut room = Room::named("lobby");
    room.ask(&source, "f", "f", RoomOperation::Create).await.unwrap();
    for _ in 0..40 {
        room.ask(&source, "f", "f", RoomOperation::Message).await.unwrap();
    }
    let before = sample::take(&store, &whole("d0"), PERIODS).await.unwrap();
    let rows = repartition::estimate_rows(&store, &split.plan).await.unwrap();
    assert_eq!(sum(&before.buckets[2_048..], |bucket| bucket.rows), rows as f64);
    assert_eq!(before.largest_room.as_ref().unwrap().as_str(), "lobby");
    // Both databases now have the upper half.
    split.copied(&store).await;
    assert!(sample::take(&store, &split_map(), PERIODS).await.unwrap() == before);
}

async fn large_skewed_tables_are_estimated(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let blob = |number: &str, length: usize| match engine {
        Engine::Sqlite => format!("CAST(printf('%0{length}d', {number}) AS BLOB)"),
        Engine::Postgres => format!("LPAD({number}::text, {length}, '0')::bytea"),
        Engine::MariaDb => format!("LPAD({number}, {length}, '0')"),
    };
    let key = blob("n", 16);
    let body = blob("n", 1_000);
    let digits: Vec<String> = (0..10).map(|digit| format!("SELECT {digit} AS d")).collect();
    let digits = digits.join(" UNION ALL ");
    // 10,000 conversations of 3 messages in the first two strata, and one of 10,000 messages in the last
    // bucket.
    let messages = "INSERT INTO tim_message (slot, conversation, lane, seq, message, kind, timestamp_ns, sealed, version)";
    let conversations =
        "INSERT INTO tim_conversation (slot, conversation, head, last_timestamp_ns, relations, version)";
    let large = blob("99999", 16);
    let id = blob("d", 16);
    for statement in [
        format!("CREATE TABLE digits AS {digits}"),
        "CREATE TABLE numbers AS SELECT a.d + 10 * b.d + 100 * c.d + 1000 * e.d AS n \
         FROM digits a, digits b, digits c, digits e"
            .to_owned(),
        format!("{conversations} SELECT n * 32768 / 10000, {key}, 3, 0, 0, 1 FROM numbers"),
        format!(
            "{messages} SELECT n * 32768 / 10000, {key}, 0, d + 1, {id}, 0, n % 100, {body}, 1 FROM numbers, digits WHERE d < 3"
        ),
        format!("{conversations} VALUES (1048575, {large}, 10000, 0, 0, 1)"),
        format!("{messages} SELECT 1048575, {large}, 0, n + 1, {key}, 0, n % 100, {body}, 1 FROM numbers"),
    ] {
        split.source.sql(&statement).await;
    }
    let buckets = sample::take(&store, &whole("d0"), PERIODS).await.unwrap().buckets;
    // A message has 1,000 encrypted bytes, and 253 in its other columns, header and index entries.
    let message_bytes = 40_000.0 * 1_253.0;
    for (what, estimate, truth) in [
        ("small", sum(&buckets[..128], |bucket| bucket.rows), 40_000.0),
        ("large", buckets[4_095].bytes, message_bytes / 4.0),
        (
            "recent",
            sum(&buckets, |bucket| bucket.recent_bytes),
            message_bytes / 4.0,
        ),
        (
            "expiring",
            sum(&buckets, |bucket| bucket.expiring_bytes),
            message_bytes / 2.0,
        ),
    ] {
        assert!(
            (0.95..1.05).contains(&(estimate / truth)),
            "{what}: {estimate} for {truth}"
        );
    }
}
