//! Commits to a conversation whose row disagrees with its entries.

use tim_core::conversation::{ConversationOutcome, Operation};
use tim_core::id::Seq;
use tim_store::{StoreError, append};

use crate::replication::site::{Site, now_ns};
use crate::support::{
    Engine, Fresh, NOW_NS, Pair, Raw, append_one, on_every_engine, state_of, stored, submission,
};

on_every_engine!(
    head_behind_the_entries_is_raised,
    lost_row_is_rebuilt_without_its_friendship,
    repair_leaves_the_rest_of_the_batch_alone,
    event_beyond_the_head_fails_as_damage_and_not_as_contention,
);

fn assert_conflict(outcome: &ConversationOutcome) {
    assert!(
        matches!(outcome, ConversationOutcome::Conflict { .. }),
        "{outcome:?}"
    );
}

async fn head_behind_the_entries_is_raised(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let mut raw = Raw::open(&fresh).await;
    // On PostgreSQL, only a state that has just been read is committed from the cache.
    for (is_cached, next) in [(false, 3), (true, 4)] {
        let version = state_of(&database, &pair).await.version;
        raw.run("UPDATE tim_conversation SET head = head - 1").await;
        if is_cached {
            state_of(&database, &pair).await;
        }
        let message = pair.message(b"text");
        assert_conflict(&append_one(&database, pair.batch(version.0, vec![message.clone()])).await);
        let version = state_of(&database, &pair).await.version;
        let outcome = append_one(&database, pair.batch(version.0, vec![message])).await;
        assert_eq!(stored(&outcome), [Seq(next)]);
    }
}

async fn lost_row_is_rebuilt_without_its_friendship(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let before = state_of(&database, &pair).await;
    Raw::open(&fresh).await.run("DELETE FROM tim_conversation").await;

    let request = submission(&pair, &pair.one, &pair.other, Operation::AddFriend, b"again");
    assert_conflict(&append_one(&database, pair.batch(0, vec![request.clone()])).await);
    let after = state_of(&database, &pair).await;
    assert_eq!(
        (after.head, after.last_timestamp_ns),
        (before.head, before.last_timestamp_ns)
    );
    assert!(after.version > before.version && !after.relations.are_friends());
    let outcome = append_one(&database, pair.batch(after.version.0, vec![request])).await;
    assert_eq!(stored(&outcome), [Seq(3)]);
}

async fn repair_leaves_the_rest_of_the_batch_alone(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let damaged = Pair::new("alice", "bob");
    damaged.befriend(&database).await;
    Raw::open(&fresh)
        .await
        .run("UPDATE tim_conversation SET head = 1")
        .await;
    let intact = Pair::new("carol", "dave");
    intact.befriend(&database).await;

    let batches = [&damaged, &intact].map(|pair| pair.batch(2, vec![pair.message(b"text")]));
    let outcomes = append::commit(&database, &batches, NOW_NS).await.unwrap();
    assert_conflict(&outcomes[0]);
    assert_eq!(stored(&outcomes[1]), [Seq(3)]);
    assert_eq!(state_of(&database, &damaged).await.head, Seq(2));
}

async fn event_beyond_the_head_fails_as_damage_and_not_as_contention(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await.replicating(&[2]);
    let pair = Pair::new("alice", "bob");
    for (sender, peer) in [(&pair.one, &pair.other), (&pair.other, &pair.one)] {
        site.send(submission(&pair, sender, peer, Operation::AddFriend, b""))
            .await;
    }
    site.send(pair.message(b"lost")).await;
    assert_eq!(append::recent_damage(&site.database), None);
    let damage = "DELETE FROM tim_message WHERE seq = 3; UPDATE tim_conversation SET head = 2";
    Raw::open(&fresh).await.run(damage).await;

    let batch = site.batch(vec![pair.message(b"text")]).await;
    let error = append::commit(&site.database, &[batch], now_ns())
        .await
        .unwrap_err();
    assert!(matches!(error, StoreError::DamagedRow { .. }), "{error}");
    let report = append::recent_damage(&site.database).unwrap();
    assert!(report.observed().contains("events up to 3"), "{report}");
}
