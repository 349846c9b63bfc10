//! Tables that have lost their primary key or a unique index.

use super::*;
use crate::support::Pair;

const TOKENS: i16 = 2;

on_every_engine!(
    table_without_its_primary_key_is_reported_and_restores_its_newest_rows,
    restore_keeps_the_newest_row_of_a_key_in_any_batch,
    missing_unique_index_is_reported_only_with_a_duplicate
);

async fn keyless_tables(store: &Store) -> Vec<&'static str> {
    let mut view = backup::snapshot(store).await.unwrap().0.views.remove(0);
    view.chunks(CHUNK_BYTES).await.unwrap();
    let tables = view.tables_without_key();
    view.close().await;
    tables
}

async fn table_without_its_primary_key_is_reported_and_restores_its_newest_rows(engine: Engine) {
    let source = Databases::new(engine, 1).await;
    let store = source.found().await;
    for number in 0..4 {
        put(&store, &source.even(), &format!("token-{number}")).await;
    }
    assert!(keyless_tables(&store).await.is_empty());
    let mut raw = Raw::open(&source.0[0]).await;
    for text in [
        "CREATE TABLE keyless AS SELECT * FROM tim_token",
        "INSERT INTO keyless SELECT slot, token, expires_ms, used, owner, 9 FROM tim_token",
        "INSERT INTO keyless SELECT * FROM tim_token",
        "DROP TABLE tim_token",
        "ALTER TABLE keyless RENAME TO tim_token",
    ] {
        raw.run(text).await;
    }
    assert_eq!(keyless_tables(&store).await, ["tim_token"]);
    let backup = dump(&store).await;
    let target = Databases::new(engine, 1).await;
    target.restore_all(&target.even(), &backup).await;
    assert_eq!(target.0[0].sum("version", "tim_token").await, "36");
}

async fn restore_keeps_the_newest_row_of_a_key_in_any_batch(engine: Engine) {
    let (batches, settings) = tokens(2).await;
    let original = rows(&batches);
    let row = |index: usize, version: i64| {
        let mut row = original[index].1.clone();
        *row.last_mut().unwrap() = Cell::Number(version);
        row
    };
    let batches = [
        vec![row(0, 3), row(1, 2)],
        vec![row(0, 1), row(1, 5), row(1, 4)],
        vec![row(0, 3)],
    ];
    let target = Databases::new(engine, 1).await;
    let restore = target.restore("place");
    let map = target.even();
    let writer = claim(&restore, &map, &settings).await;
    // PostgreSQL builds a large table's indexes last, and finds the duplicates only then.
    for is_last in [engine != Engine::Postgres, true] {
        let mut streams = writer.begin("id", &[(TOKENS, u64::MAX)].into()).await.unwrap();
        for (number, rows) in (0..).zip(batches.clone()) {
            let count = streams.len();
            let stream = &mut streams[number as usize % count];
            let batch = Batch { table: TOKENS, rows };
            writer.write(stream, 0, number, batch).await.unwrap();
        }
        let verified = writer.verify(6, Duration::ZERO).await;
        let code = verified.err().map(|report| report.cause().code);
        assert_eq!(code, (!is_last).then_some("TIM-S239"));
    }
    writer.commit().await.unwrap();
    assert_eq!(target.0[0].sum("version", "tim_token").await, "8");
}

async fn duplicates(store: &Store) -> Vec<String> {
    let view = backup::snapshot(store).await.unwrap().0.views.remove(0);
    let found = view.find_duplicates().await.unwrap();
    view.close().await;
    found
}

async fn missing_unique_index_is_reported_only_with_a_duplicate(engine: Engine) {
    let source = Databases::new(engine, 1).await;
    let store = source.found().await;
    let database = store.database(&database_name("d0")).unwrap();
    Pair::new("alice", "bob").befriend(&database).await;
    let mut raw = Raw::open(&source.0[0]).await;
    let table = if engine == Engine::MariaDb {
        " ON tim_message"
    } else {
        ""
    };
    for index in ["tim_message_key", "tim_message_client"] {
        raw.run(&format!("DROP INDEX {index}{table}")).await;
    }
    assert!(duplicates(&store).await.is_empty());
    raw.run("UPDATE tim_message SET message = conversation").await;
    let found = duplicates(&store).await;
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("lacks the index tim_message_key,"), "{found:?}");
}
