//! Backups and restores of conversations that disagree with their entries.

use tim_store::backup::CheckPosition;
use tim_store::repair::{self, Findings, Options};
use tim_store::{Removal, erase, search_filter};

use super::*;
use crate::packing::say;
use crate::search_filters::build_all;
use crate::support::{Pair, state_of};

on_every_engine!(
    backup_finds_each_kind_of_disagreement,
    conversation_that_is_being_removed_is_consistent,
    restore_rebuilds_lost_and_outdated_heads,
    restore_keeps_only_the_search_filters_of_intact_heads,
);

/// Returns a cluster with one conversation of three entries.
async fn with_chat(engine: Engine) -> (Databases, Store, Pair) {
    let databases = Databases::new(engine, 1).await;
    let store = databases.found().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    pair.send(&database, 2).await.unwrap();
    (databases, store, pair)
}

async fn disagreements(store: &Store) -> Vec<String> {
    let (snapshot, _) = backup::snapshot(store).await.unwrap();
    let mut found = Vec::new();
    for view in &snapshot.views {
        let mut next = Some(CheckPosition::default());
        while let Some(position) = next.take() {
            let page = view.check_conversations(&position).await.unwrap();
            found.extend(page.found.iter().map(ToString::to_string));
            next = page.next;
        }
    }
    snapshot.close().await;
    found
}

/// Stands for `tim repair` in a list of statements.
const REPAIR: &str = "repair";

async fn backup_finds_each_kind_of_disagreement(engine: Engine) {
    let (databases, store, _) = with_chat(engine).await;
    let mut raw = Raw::open(&databases.0[0]).await;
    for (change, expected) in [
        ("SELECT 1", None),
        ("UPDATE tim_conversation SET head = 2", Some("head is behind")),
        (
            "UPDATE tim_conversation SET head = 4",
            Some("messages are missing"),
        ),
        ("UPDATE tim_conversation SET head = 3", None),
        (
            "DELETE FROM tim_message WHERE seq = 1",
            Some("messages are missing"),
        ),
        (REPAIR, None),
        (
            "UPDATE tim_conversation SET slot = slot + 1, head = 0",
            Some("row is missing"),
        ),
        ("UPDATE tim_conversation SET slot = slot - 1, head = 3", None),
        ("DELETE FROM tim_message", Some("messages are missing")),
        (REPAIR, None),
    ] {
        if change == REPAIR {
            let database = store.database(&database_name("d0")).unwrap();
            let findings = &mut Findings::default();
            repair::run(&database, Options::default(), findings)
                .await
                .unwrap();
        } else {
            raw.run(change).await;
        }
        let found = disagreements(&store).await;
        assert_eq!(
            found.len(),
            usize::from(expected.is_some()),
            "{change}: {found:?}"
        );
        if let Some(expected) = expected {
            assert!(found[0].contains(expected), "{change}: {found:?}");
        }
    }
}

async fn conversation_that_is_being_removed_is_consistent(engine: Engine) {
    let (_databases, store, pair) = with_chat(engine).await;
    let database = store.database(&database_name("d0")).unwrap();
    loop {
        let removal = erase::remove_conversation(&database, EPOCH, &pair.id)
            .await
            .unwrap();
        assert_eq!(disagreements(&store).await, Vec::<String>::new());
        if removal == Removal::Done {
            break;
        }
    }
}

async fn restore_rebuilds_lost_and_outdated_heads(engine: Engine) {
    for (damage, are_friends) in [
        ("UPDATE tim_conversation SET head = 2", true),
        ("DELETE FROM tim_conversation", false),
    ] {
        let (source, store, pair) = with_chat(Engine::Sqlite).await;
        Raw::open(&source.0[0]).await.run(damage).await;
        let target = Databases::new(engine, 1).await;
        let restored = Box::pin(target.restore_all(&target.even(), &dump(&store).await)).await;
        assert_eq!(disagreements(&restored).await, Vec::<String>::new());
        let state = state_of(&restored.database(&database_name("d0")).unwrap(), &pair).await;
        assert_eq!(
            (state.head.0, state.relations.are_friends()),
            (3, are_friends),
            "{damage}"
        );
    }
}

async fn restore_keeps_only_the_search_filters_of_intact_heads(engine: Engine) {
    let (source, store, pair) = with_chat(Engine::Sqlite).await;
    store.features().raise(search_filter::LEVEL);
    let database = store.database(&database_name("d0")).unwrap();
    say(&database, &pair, 256).await;
    build_all(&database).await;
    // The damage accumulates, so the last backup has nothing else of the conversation.
    for (damage, kept) in [
        ("SELECT 1", "1"),
        ("DELETE FROM tim_conversation", "0"),
        ("DELETE FROM tim_message", "0"),
    ] {
        source.0[0].sql(damage).await;
        let target = Databases::new(engine, 1).await;
        Box::pin(target.restore_all(&target.even(), &dump(&store).await)).await;
        let filters = target.0[0].sql("SELECT COUNT(*) FROM tim_search_filter").await;
        assert_eq!(filters, kept, "{damage}");
    }
}
