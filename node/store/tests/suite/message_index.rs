//! The online migration that makes PostgreSQL's index of message keys partial.

use tim_core::conversation::{ConversationOutcome, Operation, Verdict};
use tim_store::attachment::{self, Carrier, MessageState};
use tim_store::migration::online::{self, STEPS};

use crate::online_migration::{PACE, chat_during};
use crate::support::{EPOCH, Engine, Fresh, Pair, append_one, migrate_online, stored, submission};

async fn has_indexes(fresh: &Fresh, expected: &str) -> bool {
    let text = format!(
        "SELECT (string_agg(indexdef, '; ') = 'CREATE UNIQUE INDEX {expected}')::int::bigint \
         FROM pg_indexes WHERE indexname LIKE 'tim_message_key%'"
    );
    fresh.sql(&text).await == "1"
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn index_is_replaced_during_chat() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let pair = Pair::new("alice", "bob");
    let database = fresh.node().await;
    pair.befriend(&database).await;
    let columns = "ON public.tim_message USING btree (conversation, message)";
    assert!(has_indexes(&fresh, &format!("tim_message_key {columns}")).await);

    let migration = Box::pin(online::migrate(&database, STEPS, PACE, &|_| ()));
    chat_during(&database, &pair, async { migration.await.unwrap() }).await;
    let partial = format!("tim_message_key_partial {columns} WHERE (client_key IS NULL)");
    assert!(has_indexes(&fresh, &partial).await);
}

/// PostgreSQL prefers to read the whole of a partial index that is empty, and keeps that plan when the index
/// grows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn retries_are_found_by_index_with_plans_of_an_empty_table() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    migrate_online(&database).await;
    fresh.sql("ANALYZE tim_message").await;
    database.explain_from_now_on();
    let mut first = [(&pair.one, &pair.other), (&pair.other, &pair.one)]
        .map(|(sender, peer)| submission(&pair, sender, peer, Operation::AddFriend, b""));
    first[0].client_id = Some(1);
    append_one(&database, pair.batch(0, first.into())).await;

    let mut messages = vec![pair.message(b"text"), pair.message(b"text")];
    messages[0].client_id = Some(2);
    let outcome = append_one(&database, pair.batch(1, messages.clone())).await;
    assert_eq!(stored(&outcome).len(), 2);
    let retried = append_one(&database, pair.batch(2, messages.clone())).await;
    assert!(
        matches!(&retried, ConversationOutcome::Done { verdicts, .. }
            if matches!(verdicts[..], [Verdict::Known(_), Verdict::Known(_)])),
        "{retried:?}"
    );
    for message in messages {
        let carrier = Carrier {
            key: message.key,
            client_id: message.client_id,
            content: message.content_hash,
        };
        let state = attachment::message_state(&database, EPOCH, &pair.id, carrier).await;
        assert_eq!(state.unwrap(), MessageState::Live);
    }

    let plans: Vec<String> = database
        .explained()
        .into_iter()
        .flat_map(|one| one.plan)
        .collect();
    let scans: Vec<_> = plans
        .windows(2)
        .filter(|lines| lines[0].contains(" on tim_message"))
        .collect();
    // Both indexes serve a commit that reads and an attachment. A commit from the cache needs only one.
    assert_eq!(scans.len(), 5, "{plans:#?}");
    for lines in scans {
        let is_search = lines[1].contains("Index Cond: ((conversation =") && lines[1].contains(" AND ");
        assert!(is_search && !lines[0].contains("pkey"), "{plans:#?}");
    }
}
