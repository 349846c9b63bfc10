//! Size, schema and count of a database.

use crate::support::{Engine, Fresh, Pair, append_one, on_every_engine, stored};
use tim_store::StoreError;

on_every_engine!(a_database_tells_its_size_its_schema_and_what_it_holds);

/// A figure that may take a second at most is asked for again where a busy machine took longer.
async fn told<T>(ask: impl AsyncFn() -> Result<T, StoreError>) -> T {
    const ATTEMPTS: usize = 20;
    for _ in 1..ATTEMPTS {
        match ask().await {
            Err(StoreError::Timeout { .. }) => {}
            answer => return answer.unwrap(),
        }
    }
    ask().await.unwrap()
}

async fn a_database_tells_its_size_its_schema_and_what_it_holds(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    assert!(told(async || database.size_bytes().await).await > 10_000);
    assert_eq!(
        told(async || database.schema_number().await).await,
        tim_store::migration::SCHEMA_VERSION as u64
    );
    let counted = |messages: u64| (engine == Engine::Sqlite).then_some(messages);
    let count = async || told(async || database.message_count().await).await;
    assert_eq!(count().await, counted(0));
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    // Whoever asks and answers says something, too.
    assert_eq!(count().await, counted(2));
    let messages = vec![pair.message(b"one"), pair.message(b"two")];
    assert_eq!(
        stored(&append_one(&database, pair.batch(2, messages)).await).len(),
        2
    );
    assert_eq!(count().await, counted(4));
}
