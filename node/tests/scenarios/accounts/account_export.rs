//! An account's export has what its deletion erases from the logs, and nothing that others have said.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::people::PRIVATE;
use serde_json::{Value, json};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::placement;
use tim_store::{EntriesAfter, load};

/// Returns the entries that have content.
async fn log(databases: &Databases, conversation: ConversationId) -> Vec<Entry> {
    let (database, epoch) = databases.at(&conversation.0);
    let query = EntriesAfter {
        conversation,
        epoch,
        after: Seq(0),
        limit: 500,
        max_bytes: usize::MAX,
    };
    let mut entries = load::entries_after(&database, query).await.unwrap();
    entries.retain(|entry| !matches!(entry.kind, EntryKind::Tombstone | EntryKind::Unannounced));
    entries
}

async fn send(it: &Administered, id: i64, from: &str, (field, to): (&str, &str), text: &str) -> Value {
    let path = format!("/accounts/{from}/messages");
    let mut body = json!({"id": id, "text": text});
    body[field] = json!(to);
    it.must("POST", &path, body).await["message"]["number"].clone()
}

/// Returns Alice, Bob, and a room from which Bob has removed Alice.
async fn populate(it: &Administered) -> (String, String, String) {
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let mut founder = it.cluster.login(0, "bob").await;
    founder.offline().await;
    let room = founder.new_room(PRIVATE, &[&alice]).await;
    founder.close().await;
    let long = "x".repeat(60_000);
    for (first_id, to, back, history) in [
        (100, ("peer", &*bob), ("peer", &*alice), format!("history/{bob}")),
        (
            200,
            ("room", &*room),
            ("room", &*room),
            format!("rooms/{room}/history"),
        ),
    ] {
        let own = send(it, first_id, &alice, to, "draft").await;
        let other = send(it, first_id + 1, &bob, back, "said by Bob").await;
        let path = format!("/accounts/{alice}/{history}/{own}");
        it.must("PUT", &path, json!({"text": "edited"})).await;
        let path = format!("/accounts/{alice}/{history}/{other}/reaction");
        it.must("PUT", &path, json!({"text": "+"})).await;
        // Each of the two conversations fills a page.
        for id in first_id + 2..first_id + 20 {
            send(it, id, &alice, to, &long).await;
        }
    }
    let told = json!({"accounts": [alice], "text": "you have won"});
    it.must("POST", "/system-messages", told).await;
    let path = format!("/accounts/{alice}/profile");
    it.must("PATCH", &path, json!({"nickname": "Ally"})).await;
    let path = format!("/rooms/{room}/members/{alice}?by={bob}");
    it.must("DELETE", &path, Value::Null).await;
    (alice, bob, room)
}

#[tim_macros::scenario]
async fn export_has_every_entry_that_the_deletion_erases() {
    let it = Administered::start_steady(1, "[accounts.deletion]\nsettle_seconds = 1").await;
    let (alice, bob, room) = Box::pin(populate(&it)).await;
    let path = format!("/accounts/{alice}/export");
    assert_eq!(it.call(0, &it.operate, ("GET", &path), Value::Null).await.0, 403);
    assert_eq!(
        it.api("GET", &format!("{path}?after=x"), Value::Null).await.0,
        400
    );

    let ban = json!({"seconds": 3_600});
    it.must("PUT", &format!("/accounts/{alice}/block"), ban).await;
    let pages = it.pages(&format!("{path}?"), "lines").await;
    assert!(pages.len() > 1);
    let text = String::from_iter(pages.iter().map(|page| page.as_str().unwrap()));
    let records: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(
        records.last().unwrap(),
        &json!({"type": "end", "records": records.len() - 1})
    );
    for own in ["Ally", "you have won"] {
        assert!(text.contains(own), "{own}");
    }
    assert!(!text.contains("said by Bob"));
    assert!(records.iter().any(|record| record["type"] == "ban"));
    for (kind, text) in [("edit", "edited"), ("reaction", "+")] {
        let found = records
            .iter()
            .filter(|record| record["type"] == kind && record["text"] == text);
        assert_eq!(found.count(), 2, "{kind}");
    }

    let [id, peer] = [&alice, &bob].map(|id| AccountId::new(id).unwrap());
    let databases = Databases::of(&it.cluster).await;
    let mut before = Vec::new();
    for (field, name, conversation) in [
        ("peer", bob.as_str(), placement::direct_conversation(&id, &peer)),
        (
            "peer",
            AccountId::system().as_str(),
            placement::system_conversation(&id),
        ),
        (
            "room",
            room.as_str(),
            placement::room_conversation(&RoomId::new(&room).unwrap()),
        ),
    ] {
        before.push((
            field,
            name.to_owned(),
            conversation,
            log(&databases, conversation).await,
        ));
    }
    it.must("DELETE", &format!("/accounts/{alice}"), Value::Null)
        .await;
    it.await_deletions(0).await;
    for (field, name, conversation, mut erased) in before {
        let left = log(&databases, conversation).await;
        erased.retain(|entry| !left.contains(entry));
        let erased = Vec::from_iter(erased.iter().map(|entry| entry.mid().0));
        let exported = records.iter().filter(|record| record[field] == name);
        let exported = Vec::from_iter(exported.filter_map(|record| record["mid"].as_u64()));
        assert!(!erased.is_empty(), "{name}");
        assert_eq!(exported, erased, "{name}");
    }
}
