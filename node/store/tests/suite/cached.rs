//! Commits and cursor updates that PostgreSQL runs without reading. `model.rs` compares their results with
//! the pure decision.

use tim_core::conversation::{
    ConversationOutcome, FenceRefusal, Refusal, RoomBody, RoomMute, RoomOperation, Verdict,
};
use tim_core::id::{DeviceClass, Seq};
use tim_store::{Advanced, CursorAdvance, Database, append, cursor, migration};

use crate::push::with_push;
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, state_of, stored, until, whole,
};

async fn friends() -> (Fresh, Database, Pair) {
    let fresh = Fresh::new(Engine::Postgres).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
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
    cursor::advance(&database, &advance(&pair, 0, 1)).await.unwrap();
    database.explain_from_now_on();
    pair.send(&database, 2).await.unwrap();
    let moved = cursor::advance(&database, &advance(&pair, 1, 3)).await.unwrap();
    assert_eq!(moved, [Ok(Advanced::Moved)]);
    let mut explained = database.explained();
    explained.retain(|one| one.summary != "SELECT tim_fence");
    let summaries: Vec<&str> = explained.iter().map(|one| one.summary.as_str()).collect();
    assert_eq!(summaries, ["UPDATE tim_conversation", "UPDATE tim_member"]);
    let plans: Vec<&String> = explained.iter().flat_map(|one| &one.plan).collect();
    for index in ["tim_conversation_pkey", "tim_message_client", "tim_member_pkey"] {
        let mut lines = plans.iter().skip_while(|line| !line.contains(index)).skip(1);
        assert!(
            lines.next().unwrap().contains("Index Cond"),
            "{index}: {plans:#?}"
        );
    }
}

/// It needs a connection that was used recently, so the test repeats until it has had one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn message_with_a_push_notice_takes_two_statements() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let database = with_push(&fresh, "d0").await;
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let count = async |table: &str| -> u64 { fresh.sum("1", table).await.parse().unwrap() };
    until("a commit without a transaction block", || async {
        let journal_rows = count("tim_journal").await;
        let version = state_of(&database, &pair).await.version.0;
        let mut message = pair.message(b"text");
        message.client_id = Some(version.cast_signed());
        let before = database.statements_sent();
        let outcome = append_one(&database, pair.batch(version, vec![message])).await;
        let statements = database.statements_sent() - before;
        assert_eq!(stored(&outcome), [Seq(version + 1)]);
        assert_eq!(count("tim_message").await, version + 1);
        assert_eq!(count("tim_journal").await, journal_rows + 1);
        assert_eq!(count("tim_outbox").await, 1);
        statements == 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn client_that_keeps_retrying_stops_aborting_the_commits_of_others() {
    let (fresh, _, retrying) = friends().await;
    let (store, database) = fresh.raw_node();
    let other = Pair::new("carol", "dave");
    other.befriend(&database).await;
    let commit = async || {
        let mut retry = retrying.message(b"text");
        retry.client_id = Some(1);
        let own_version = state_of(&database, &retrying).await.version.0;
        let version = state_of(&database, &other).await.version.0;
        let batches = [
            retrying.batch(own_version, vec![retry]),
            other.batch(version, vec![other.message(b"text")]),
        ];
        let before = store.cached_batches();
        let outcomes = append::commit(&database, &batches, NOW_NS).await.unwrap();
        assert_eq!(stored(&outcomes[1]), [Seq(version + 1)]);
        assert_eq!(state_of(&database, &retrying).await.head, Seq(3));
        store.cached_batches() - before
    };
    assert_eq!(Box::pin(commit()).await, 2);
    assert_eq!(Box::pin(commit()).await, 0);
    until("the other conversation commits from the cache", || async {
        Box::pin(commit()).await == 1
    })
    .await;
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
    cursor::advance(&database, &advance(&pair, 0, 1)).await.unwrap();
    let batch = pair.batch(2, vec![pair.message(b"text")]);
    fresh.sql("UPDATE tim_fence SET epoch = 2").await;
    let outcome = append_one(&database, batch.clone()).await;
    assert_eq!(outcome, ConversationOutcome::Fenced(FenceRefusal::Stale));
    let refused = cursor::advance(&database, &advance(&pair, 1, 2)).await.unwrap();
    assert_eq!(refused, [Err(FenceRefusal::Stale)]);
    assert_eq!(fresh.sum("position", "tim_member").await, "1");
    fresh.sql("UPDATE tim_fence SET epoch = 1").await;
    assert_eq!(stored(&append_one(&database, batch).await), [Seq(3)]);
}

async fn send_to(room: &mut Room, database: &Database, sender: &str) -> Result<Seq, Refusal> {
    room.ask(database, sender, sender, RoomOperation::Message).await
}

/// Returns a room of alice and bob, in which the cache has bob as a sender.
async fn room_with_sender(database: &Database, name: &str) -> Room {
    let mut room = Room::named(name);
    for operation in [RoomOperation::Create, RoomOperation::Pull] {
        room.ask(database, "alice", "bob", operation).await.unwrap();
    }
    send_to(&mut room, database, "bob").await.unwrap();
    room
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn room_message_reads_only_the_fence_and_the_row_of_a_new_sender() {
    const UPDATE: &str = "UPDATE tim_conversation";
    let (_fresh, database, _) = friends().await;
    let mut room = room_with_sender(&database, "room").await;
    database.explain_from_now_on();
    // The plans accumulate, and list a repeated statement once.
    for (sender, reads, expected) in [
        ("bob", 0, &[UPDATE][..]),
        ("alice", 1, &["SELECT tim_room_member", UPDATE][..]),
        ("alice", 0, &["SELECT tim_room_member", UPDATE][..]),
        ("bob", 0, &["SELECT tim_room_member", UPDATE][..]),
    ] {
        let before = database.rows_received();
        send_to(&mut room, &database, sender).await.unwrap();
        assert_eq!(database.rows_received() - before, reads, "{sender}");
        let mut summaries = Vec::from_iter(database.explained().into_iter().map(|one| one.summary));
        summaries.retain(|summary| summary != "SELECT tim_fence");
        assert_eq!(summaries, expected, "{sender}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn first_messages_to_an_opened_room_read_nothing() {
    let (fresh, database, _) = friends().await;
    let mut room = room_with_sender(&database, "room").await;
    let home = fresh.node().await;
    room.state(&home).await;
    let members = tim_store::room::accounts_for_home(&home, &room.conversation, EPOCH).await;
    assert_eq!(members.unwrap().len(), 2);
    let before = home.rows_received();
    for sender in ["alice", "bob"] {
        send_to(&mut room, &home, sender).await.unwrap();
    }
    assert_eq!(home.rows_received(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn cached_sender_is_refused_after_another_node_mutes_or_removes_it() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let database = fresh.node().await;
    let other = fresh.node().await;
    let alice = account("alice");
    let bob = account("bob");
    let body = RoomMute { until_ms: i64::MAX }.to_body();
    for (operation, refusal) in [
        (RoomOperation::Mute, Refusal::Muted),
        (RoomOperation::Kick, Refusal::NotAMember),
    ] {
        // How the home learns the new version.
        for source in ["conflict", "reload", "elsewhere"] {
            let mut room = room_with_sender(&database, &format!("{operation:?}-{source}")).await;
            let message = room.submission(&bob, &bob, RoomOperation::Message, body.clone());
            let outdated = room.batch(vec![message]);
            let change = room.submission(&alice, &bob, operation, body.clone());
            room.run(&other, vec![change]).await;
            if source == "conflict" {
                let outcome = append_one(&database, outdated).await;
                assert_eq!(outcome, ConversationOutcome::Conflict { known: vec![None] });
            } else if source == "reload" {
                room.state(&database).await;
            }
            // The second attempt finds the state that the first has cached.
            for _ in 0..2 {
                let result = send_to(&mut room, &database, "bob").await;
                assert_eq!(result, Err(refusal), "{source}");
            }
        }
    }
}
