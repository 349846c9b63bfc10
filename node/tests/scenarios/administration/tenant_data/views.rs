//! After a move, each account sees what it saw before, and receives what was waiting for it.

use super::{id, named, start};
use crate::support::administered::Administered;
use crate::support::eventually;
use crate::support::person::{befriend, direct};
use crate::support::raw::DOMAIN;
use serde_json::{Value, json};

const NAMES: [&str; 5] = ["alice", "bob", "late", "returner", "asker"];

/// Returns the records, and the sum of all warnings.
async fn export(it: &Administered) -> (Vec<Value>, u64) {
    let mut records = Vec::<Value>::new();
    let mut warnings = 0;
    let mut after = String::new();
    loop {
        let path = format!("/tenants/export?domain={DOMAIN}{after}");
        let page = it.must("GET", &path, Value::Null).await;
        for line in page["lines"].as_str().unwrap().lines() {
            records.push(serde_json::from_str(line).unwrap());
        }
        warnings += page["warnings"]
            .as_object()
            .unwrap()
            .values()
            .filter_map(Value::as_u64)
            .sum::<u64>();
        let Some(next) = page["next"].as_str() else {
            return (records, warnings);
        };
        after = format!("&after={next}");
    }
}

/// Returns an account's conversation list with each history, without the numbers that an import changes.
async fn view(it: &Administered, name: &str) -> Vec<String> {
    let account = format!("/accounts/{}", id(name));
    let list = it
        .must("POST", &format!("{account}/conversations"), json!({}))
        .await;
    let mut shown = Vec::new();
    for row in list["conversations"].as_array().unwrap() {
        let path = match row["room"].as_str() {
            Some(room) => format!("{account}/rooms/{room}/history"),
            None => format!("{account}/history/{}", row["peer"].as_str().unwrap()),
        };
        let history = it.must("GET", &path, Value::Null).await;
        let messages = history["messages"].as_array().unwrap().iter();
        let messages = Vec::from_iter(messages.map(|one| json!([one["text"], one["editedUnixMillis"]])));
        let state = [
            &row["unread"],
            &row["contact"],
            &row["mutedUntilUnixMillis"],
            &row["preview"]["text"],
        ];
        shown.push(json!([path, state, messages]).to_string());
    }
    shown.sort_unstable();
    shown
}

/// Returns the ID of the room, which hides its history.
async fn chat(it: &Administered) -> String {
    for name in NAMES {
        it.register(name).await;
    }
    let mut alice = it.cluster.login(0, "alice").await;
    let mut bob = it.cluster.login(0, "bob").await;
    befriend((&mut alice, &id("alice")), (&mut bob, &id("bob"))).await;
    bob.close().await;
    let mut numbers = Vec::new();
    for text in ["cleared", "read", "typo", "waiting"] {
        numbers.push(alice.says(&id("bob"), text).await);
    }
    alice.echo_of(&direct(&id("bob"), 40, None, "application")).await;
    let marks = json!({"clearedNumber": numbers[0], "readNumber": numbers[1]});
    it.must(
        "PATCH",
        &format!("/accounts/{}/conversations/{}", id("bob"), id("alice")),
        marks,
    )
    .await;
    let typo = format!("/accounts/{}/history/{}/{}", id("alice"), id("bob"), numbers[2]);
    it.must("PUT", &typo, json!({"text": "edited"})).await;
    let mut asker = it.cluster.login(0, "asker").await;
    asker.add_friend(&id("bob")).await;
    eventually("Bob has the request", async || view(it, "bob").await.len() == 2).await;

    let room = it
        .must(
            "POST",
            "/rooms",
            json!({"founder": id("alice"), "topic": "lobby", "private": false}),
        )
        .await;
    let room = room["room"].as_str().unwrap();
    it.must(
        "PATCH",
        &format!("/rooms/{room}/settings"),
        json!({"historyHidden": true}),
    )
    .await;
    for (method, name, text) in [
        ("PUT", "returner", "first"),
        ("DELETE", "returner", "secret"),
        ("PUT", "late", "welcome"),
        ("PUT", "returner", "welcome back"),
    ] {
        it.must(
            method,
            &format!("/rooms/{room}/members/{}", id(name)),
            Value::Null,
        )
        .await;
        alice.send_text_in(room, text).await;
    }
    it.must(
        "PUT",
        &format!("/rooms/{room}/muted/{}", id("late")),
        json!({"seconds": 86_400}),
    )
    .await;
    alice.close().await;
    room.to_owned()
}

#[tim_macros::scenario]
async fn move_keeps_what_each_account_sees_and_has_not_received() {
    let old = start(&["d0", "d1"]).await;
    let new = start(&["d0"]).await;
    let room = Box::pin(chat(&old)).await;
    // It waits for Alice's devices too, until her cursor is stored.
    eventually("only Bob's application message is left out", async || {
        export(&old).await.1 == 1
    })
    .await;
    let (records, _) = export(&old).await;
    // A repeat changes nothing.
    for _ in 0..2 {
        new.import_all(&records).await;
        for name in NAMES {
            assert_eq!(
                view(&new, name).await,
                view(&old, name).await,
                "{name}: {}",
                json!(records)
            );
        }
    }
    let seen = view(&new, "returner").await.concat();
    assert!(seen.contains("first") && !seen.contains("secret"), "{seen}");
    for (name, waiting) in [
        ("alice", &[][..]),
        ("bob", &["edited", "hi", "waiting"][..]),
        ("late", &["welcome", "welcome back"][..]),
    ] {
        let mut texts = new.cluster.login(0, name).await.offline_texts().await;
        texts.sort_unstable();
        assert_eq!(texts, waiting, "{name}");
    }
    let message = json!({"id": 1, "room": room, "text": "muted"});
    let (_, refusal) = new
        .api("POST", &format!("/accounts/{}/messages", id("late")), message)
        .await;
    assert!(
        refusal["code"].is_string() && refusal.to_string().contains("mute"),
        "{refusal}"
    );
    let mute = format!("/rooms/{room}/muted/{}", id("late"));
    new.must("PUT", &mute, json!({"seconds": 0})).await;
    new.import_all(&records).await;
    let message = json!({"id": 2, "room": room, "text": "a repeat does not renew the mute"});
    new.must("POST", &format!("/accounts/{}/messages", id("late")), message)
        .await;
}

#[tim_macros::scenario]
async fn export_continues_within_the_members_of_a_room() {
    let it = start(&["d0"]).await;
    let mut records =
        vec![json!({"type": "room", "room": named("hall"), "founder": named("0"), "private": false})];
    for number in 0..=205 {
        let account = named(&number.to_string());
        records.push(json!({"type": "account", "account": account}));
        records.push(json!({"type": "member", "room": named("hall"), "account": account}));
    }
    it.import_all(&records).await;
    let (mut exported, _) = export(&it).await;
    exported.retain(|record| record["type"] == "member");
    let distinct = std::collections::BTreeSet::from_iter(exported.iter().map(Value::to_string));
    assert_eq!((exported.len(), distinct.len()), (205, 205));
}

#[tim_macros::scenario]
async fn export_counts_pins_and_list_preferences() {
    let it = start(&["d0"]).await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let number = it.cluster.login(0, "alice").await.says(&bob, "pinned").await;
    let preferences = |one: &str, other: &str| format!("/accounts/{one}/conversations/{other}");
    let changes = [
        (
            "PUT",
            format!("/accounts/{alice}/pins/{bob}/{number}"),
            Value::Null,
        ),
        ("PATCH", preferences(&alice, &bob), json!({"pinned": true})),
        ("PATCH", preferences(&bob, &alice), json!({"muted": true})),
    ];
    for (count, (method, path, body)) in (1_u64..).zip(changes) {
        it.must(method, &path, body).await;
        assert_eq!(export(&it).await.1, count, "{path}");
    }
}
