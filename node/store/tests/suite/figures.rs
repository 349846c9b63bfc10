//! A database's size, schema version and message count.

use crate::support::{Engine, Fresh, Pair, append_one, on_every_engine, stored};
use std::time::Duration;
use tim_store::figures;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

on_every_engine!(database_reports_size_schema_and_message_count);

async fn database_reports_size_schema_and_message_count(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    assert!(figures::size_bytes(&database, TIMEOUT).await.unwrap() > 10_000);
    // A server's statistics may not have counted the first rows yet.
    let occupancy = figures::occupancy(&database, TIMEOUT).await.unwrap();
    assert!(occupancy > 0 || engine != Engine::Sqlite);
    assert_eq!(
        figures::schema_number(&database, TIMEOUT).await.unwrap(),
        tim_store::migration::SCHEMA_VERSION as u64
    );
    let counted = |messages: u64| (engine == Engine::Sqlite).then_some(messages);
    let count = async || figures::message_count(&database, TIMEOUT).await.unwrap();
    assert_eq!(count().await, counted(0));
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    // The friend request and its acceptance count as messages.
    assert_eq!(count().await, counted(2));
    let messages = vec![pair.message(b"one"), pair.message(b"two")];
    assert_eq!(
        stored(&append_one(&database, pair.batch(2, messages)).await).len(),
        2
    );
    assert_eq!(count().await, counted(4));
}
