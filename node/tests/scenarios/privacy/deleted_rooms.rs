//! The erasure of deleted rooms. The reference model shows that nobody can read them.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::people::PRIVATE;
use crate::support::{TestCluster, eventually, operator, sqlite};
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::conversation::EntryKind::{self, RoomEdit, RoomMessage, RoomReaction};
use tim_wire::structs::business;

/// Longer than the time to settle, and than the delay of the job's first run.
const ERASURE_DELAY: Duration = Duration::from_secs(130);
/// The longest pause between two runs.
const PAUSE_MAX: Duration = Duration::from_mins(3);

/// Counts the rows with the content of rooms.
fn content_rows(cluster: &TestCluster) -> usize {
    let data = cluster.directory.path().join("data");
    let [message, edit, reaction] = [RoomMessage, RoomEdit, RoomReaction].map(EntryKind::to_code);
    let entries = format!("tim_message WHERE kind IN ({message}, {edit}, {reaction})");
    let count = |rows: &str| sqlite::sum(&data, &format!("SELECT COUNT(*) FROM {rows}"));
    count(&entries) + count("tim_annotation") + count("tim_segment_account")
}

/// Creates a room of `alice` and `bob` with a mention, an edit and a reaction, and deletes it.
async fn delete_a_room(it: &Administered) {
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let made = it
        .must("POST", "/rooms", json!({"founder": alice, "topic": "plans"}))
        .await;
    let room = made["room"].as_str().unwrap();
    it.must("PUT", &format!("/rooms/{room}/members/{bob}"), Value::Null)
        .await;
    let message = json!({"id": 1, "room": room, "text": "secret", "mentions": [bob]});
    let sent = it
        .must("POST", &format!("/accounts/{alice}/messages"), message)
        .await;
    let path = format!(
        "/accounts/{alice}/rooms/{room}/history/{}",
        sent["message"]["number"]
    );
    it.must("PUT", &format!("{path}/reaction"), json!({"text": "+"}))
        .await;
    it.must("PUT", &path, json!({"text": "still secret"})).await;
    it.must(
        "DELETE",
        &format!("/rooms/{room}?removeMembers=true"),
        Value::Null,
    )
    .await;
    assert!(content_rows(&it.cluster) >= 4);
}

#[tim_macros::scenario]
async fn deleted_room_is_erased_and_an_offline_member_still_learns_of_its_removal() {
    let it = Administered::start(1, "").await;
    delete_a_room(&it).await;
    it.cluster.advance(ERASURE_DELAY).await;
    eventually("the erasure", async || content_rows(&it.cluster) == 0).await;

    let mut bob = it.cluster.login(0, "bob").await;
    let missed = bob.offline().await;
    assert_eq!(missed.last().unwrap().bn_type, Some(business::KICK_ROOM));
}

#[tim_macros::scenario]
async fn earlier_room_is_counted_and_erased_only_on_request() {
    let mut it = Administered::start(1, "").await;
    delete_a_room(&it).await;
    // As a node below the feature level leaves it.
    it.cluster.kill(0);
    for file in ["data/d0.db", "data/d1.db"] {
        let file = it.cluster.directory.path().join(file);
        sqlite::query(&file, "UPDATE tim_directory SET kind = 0 WHERE kind = 5");
    }
    it.cluster.run_all().await;
    it.cluster.advance(ERASURE_DELAY).await;
    let counted = "deleted rooms that keep their messages: 1";
    eventually("the advice", async || {
        operator::is_advised(&it.cluster, 0, counted).await
    })
    .await;
    assert!(content_rows(&it.cluster) >= 4);

    for begun in [1, 0] {
        let step = it.must("POST", "/deleted-rooms/erasure", Value::Null).await;
        assert_eq!(step, json!({"begun": begun}));
    }
    it.cluster.advance(PAUSE_MAX).await;
    eventually("no advice", async || {
        !operator::is_advised(&it.cluster, 0, "TIM-N275").await
    })
    .await;
    assert_eq!(content_rows(&it.cluster), 0);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn each_data_center_erases_its_copy() {
    let mut deployment = Deployment::default();
    for _ in [EAST, WEST] {
        deployment.adopt(TestCluster::prepare(1, &["d0"]));
    }
    deployment.run_all().await;
    let mut alice = deployment[EAST].person(0, "alice").await;
    let room = alice.new_room(PRIVATE, &[]).await;
    alice.send_text_in(&room, "secret").await;
    eventually("the copy", async || content_rows(&deployment[WEST]) == 1).await;
    alice.performs(business::CANCEL_ROOM, &room, None).await;
    deployment[EAST].advance(ERASURE_DELAY).await;
    for site in [EAST, WEST] {
        eventually("the erasure", async || content_rows(&deployment[site]) == 0).await;
    }
}
