//! The sizes of chunks on PostgreSQL, which stores large values outside their pages.

use super::*;

const VALUE_BYTES: u64 = 4_096;

/// Returns the stamps of each chunk of `tim_token`, and checks the server's sum of them.
async fn chunks(store: &Store, witness: &mut Option<backup::Witness>) -> Vec<Vec<u64>> {
    let chunk_bytes = 16 * VALUE_BYTES;
    let mut view = backup::snapshot(store).await.unwrap().0.views.remove(0);
    *witness = view.continue_history(*witness).await.unwrap();
    let mut open = view.chunks(chunk_bytes).await.unwrap();
    open.retain(|(table, _)| *table == 2);
    let mut all = Vec::new();
    while let Some(chunk) = open.pop() {
        let listing = view.list(&chunk, chunk_bytes).await.unwrap();
        let sum = listing.stamps.iter().copied().fold(0, u64::wrapping_add);
        let summed = view.sum(&chunk, listing.next.as_deref(), chunk_bytes).await;
        assert_eq!(summed.unwrap(), Some((listing.stamps.len() as u64, sum)));
        open.extend(listing.next.map(|next| (chunk.0, next)));
        all.push(listing.stamps);
    }
    view.close().await;
    all
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn chunks_on_postgres_follow_the_size_of_their_values() {
    let databases = Databases::new(Engine::Postgres, 1).await;
    let store = databases.found().await;
    let fresh = &databases.0[0];
    let value = format!(
        "(SELECT string_agg(sha256(int4send(part)), '') FROM generate_series(1, {}) part)",
        VALUE_BYTES / 32
    );
    let insert = format!(
        "INSERT INTO tim_token SELECT n, decode(md5(n::text), 'hex'), 0, 0, {value}, 1 FROM generate_series(1, 200) n"
    );
    fresh.sql(&insert).await;
    let mut witness = None;
    let before = chunks(&store, &mut witness).await;
    assert_eq!(before.concat().len(), 200);
    assert!(before.iter().all(|chunk| chunk.len() <= 33), "{before:?}");

    fresh.sql("DELETE FROM tim_token WHERE slot = 100").await;
    let after = chunks(&store, &mut witness).await;
    assert_eq!(after.concat().len(), 199);
    assert!(after.iter().filter(|chunk| !before.contains(chunk)).count() <= 2);
}
