//! Commits and cursor updates that PostgreSQL runs without reading. `model.rs` compares their results with the pure decision.

use tim_core::conversation::{ConversationOutcome, FenceRefusal, Refusal, Verdict};
use tim_core::id::{DeviceClass, Seq};
use tim_store::{Advanced, CursorAdvance, Database};

use crate::support::{EPOCH, Engine, Fresh, Pair, append_one, stored};

async fn friends() -> (Fresh, Database, Pair) {
    let fresh = Fresh::new(Engine::Postgres).await;
    let (database, pair) = (fresh.node().await, Pair::new("alice", "bob"));
    pair.befriend(&database).await;
    (fresh, database, pair)
}

fn advance(pair: &Pair, from: u64, to: u64) -> [CursorAdvance; 1] {
    [CursorAdvance {
        conversation: pair.id,
        epoch: EPOCH,
        account: pair.other.clone(),
        class: DeviceClass(1),
        from: Seq(from),
        to: Seq(to),
    }]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn message_and_cursor_read_only_the_fence_and_use_indexes_on_new_tables() {
    let (_fresh, database, pair) = friends().await;
    database.advance_cursors(&advance(&pair, 0, 1)).await.unwrap();
    database.explain_from_now_on();
    pair.send(&database, 2).await.unwrap();
    let moved = database.advance_cursors(&advance(&pair, 1, 3)).await.unwrap();
    assert_eq!(moved, [Ok(Advanced::Moved)]);
    let mut explained = database.explained();
    explained.retain(|one| one.summary != "SELECT tim_fence");
    let summaries: Vec<&str> = explained.iter().map(|one| one.summary.as_str()).collect();
    assert_eq!(summaries, ["UPDATE tim_conversation", "UPDATE tim_member"]);
    let plans: Vec<&String> = explained.iter().flat_map(|one| &one.plan).collect();
    for index in [
        "tim_conversation_pkey",
        "tim_message_key",
        "tim_message_client",
        "tim_member_pkey",
    ] {
        let mut lines = plans.iter().skip_while(|line| !line.contains(index)).skip(1);
        assert!(
            lines.next().unwrap().contains("Index Cond"),
            "{index}: {plans:#?}"
        );
    }
}

/// A failover that loses commits lets another home reach the cached version with another state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn stored_row_overrides_a_cached_state_of_the_same_version() {
    let (fresh, database, pair) = friends().await;
    let send = async |version, change: &str| {
        fresh.sql(&format!("UPDATE tim_conversation SET {change}")).await;
        match append_one(&database, pair.batch(version, vec![pair.message(b"text")])).await {
            ConversationOutcome::Done { mut verdicts, .. } => verdicts.remove(0),
            other => panic!("{other:?}"),
        }
    };
    let verdict = send(2, "head = 7").await;
    assert!(
        matches!(&verdict, Verdict::Store { entry, .. } if entry.seq == Seq(8)),
        "{verdict:?}"
    );
    let late = 1 << 62;
    let verdict = send(3, &format!("last_timestamp_ns = {late}")).await;
    assert!(
        matches!(&verdict, Verdict::Store { entry, .. } if entry.timestamp_ns > late),
        "{verdict:?}"
    );
    assert_eq!(
        send(4, "relations = 0").await,
        Verdict::Refuse(Refusal::NotFriends)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn fence_of_another_epoch_refuses_commits_and_cursor_updates() {
    let (fresh, database, pair) = friends().await;
    database.advance_cursors(&advance(&pair, 0, 1)).await.unwrap();
    let batch = pair.batch(2, vec![pair.message(b"text")]);
    fresh.sql("UPDATE tim_fence SET epoch = 2").await;
    let outcome = append_one(&database, batch.clone()).await;
    assert_eq!(outcome, ConversationOutcome::Fenced(FenceRefusal::Stale));
    let refused = database.advance_cursors(&advance(&pair, 1, 2)).await.unwrap();
    assert_eq!(refused, [Err(FenceRefusal::Stale)]);
    assert_eq!(fresh.sum("position", "tim_member").await, "1");
    fresh.sql("UPDATE tim_fence SET epoch = 1").await;
    assert_eq!(stored(&append_one(&database, batch).await), [Seq(3)]);
}
