//! What a limit, a deletion or wrong evidence must leave alone.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::eventually;
use serde_json::{Value, json};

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
