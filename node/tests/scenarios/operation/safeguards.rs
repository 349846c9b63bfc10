//! What a limit, a deletion or wrong evidence must leave alone.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::person::direct;
use crate::support::{TestCluster, eventually};
use serde_json::{Value, json};
use tim_wire::extension::message::CALL;
use tim_wire::structs::operation::APPLICATION_FIRST;
use tim_wire::{Command, TimMessage};

async fn await_level(it: &Administered, level: u8) {
    it.cluster
        .until_text(0, "/status", &format!("\"active\":{level}"))
        .await;
}

#[tim_macros::scenario]
async fn person_inherits_a_room_before_an_earlier_bot() {
    let it = Administered::start(1, "").await;
    await_level(&it, 4).await;
    let (founder, person) = (it.register("founder").await, it.register("person").await);
    let (_, bot) = it.api("POST", "/bots", json!({"name": "bot"})).await;
    let (_, room) = it
        .api(
            "POST",
            "/rooms",
            json!({"founder": founder, "topic": "t", "private": true}),
        )
        .await;
    let room = format!("/rooms/{}", room["room"].as_str().unwrap());
    for member in [bot["account"].as_str().unwrap(), person.as_str()] {
        let (status, body) = it
            .api("PUT", &format!("{room}/members/{member}"), Value::Null)
            .await;
        assert_eq!(status, 204, "{body}");
    }
    it.api("DELETE", &format!("/accounts/{founder}"), Value::Null)
        .await;
    eventually("the room passes on", async || {
        it.get(0, &room).await.1["founder"] != founder
    })
    .await;
    assert_eq!(it.get(0, &room).await.1["founder"], person);
}

fn signal(to: &str, kind: &str) -> TimMessage {
    let signal = json!({"type": kind, "id": "call"}).to_string();
    TimMessage {
        extend: Some([(CALL.to_owned(), signal)].into()),
        ..direct(to, APPLICATION_FIRST, None, kind)
    }
}

#[tim_macros::scenario]
async fn account_at_its_budget_can_decline_a_call() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    cluster.extra = "[limits]\nstored_bytes_per_account_max = 1\n".to_owned();
    cluster.write_configs();
    cluster.restart(0).await;
    let mut alice = cluster.login(0, "alice").await;
    alice.offline().await;
    assert_eq!(
        alice.is_refused(Command::Message, &signal(&bob, "accept")).await,
        4111
    );
    alice.echo_of(&signal(&bob, "end")).await;
}
