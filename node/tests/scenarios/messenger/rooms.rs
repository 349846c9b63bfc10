//! Invitations, links, announcement rooms and pins through the admin API and a restart, and their limits. The
//! reference model checks the permissions.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::Administered;
use crate::support::messenger::{in_room, request};
use crate::support::people::to_room;
use crate::support::person::business_request;
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::{TimRequest, event, op};
use tim_wire::structs::business::{CANCEL_ROOM, PULL_ROOM};
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding};

const CONFIG: &str = "[rooms]\ninvitations_need_consent = true\nopen_invitations_max = 1";

async fn status(it: &Administered, method: &str, path: &str) -> u16 {
    it.api(method, path, Value::Null).await.0
}

async fn get(it: &Administered, path: &str) -> Value {
    it.api("GET", path, Value::Null).await.1
}

async fn private_room(it: &Administered, founder: &str) -> String {
    let room = json!({"founder": founder, "topic": "plans", "private": true});
    it.api("POST", "/rooms", room).await.1["room"]
        .as_str()
        .unwrap()
        .to_owned()
}

async fn log_in(it: &Administered, name: &str) -> Raw {
    Raw::online(it.cluster.port(0), name, None, Encoding::Json).await
}

#[tim_macros::scenario]
async fn invitations_are_limited_and_links_expire_and_both_survive_a_restart() {
    let mut it = Administered::start(1, CONFIG).await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let carol = it.register("carol").await;
    let dave = it.register("dave").await;
    let ended = private_room(&it, &alice).await;
    let room = private_room(&it, &alice).await;
    let links = format!("/rooms/{room}/links");
    let mut inviter = log_in(&it, "alice").await;
    inviter.performs(PULL_ROOM, &ended, Some(&bob)).await;
    let invite = business_request(PULL_ROOM, &room, Some(&bob));
    let refused = inviter.ack_of(Command::Business, &invite).await.error;
    assert!(
        format!("{refused:?}").contains("open_invitations_max"),
        "{refused:?}"
    );
    // The error is sent twice, as in upstream tim.
    assert_eq!(inviter.error_code(Command::Business).await, 4111);
    inviter.performs(CANCEL_ROOM, &ended, None).await;
    for _ in 0..2 {
        inviter.accepted(Command::Business, &invite).await;
    }
    let hour = json!({"seconds": 3_600});
    assert_eq!(
        it.call(0, &it.operate, ("POST", &links), hour.clone()).await.0,
        403
    );
    let revoked = it.api("POST", &links, hour.clone()).await.1;
    assert_eq!(status(&it, "DELETE", &links).await, 204);
    let valid = it.api("POST", &links, hour).await.1;
    let short = it.api("POST", &links, json!({"seconds": 1})).await.1;
    it.cluster.advance(Duration::from_secs(2)).await;
    it.cluster.restart(0).await;

    assert_eq!(
        get(&it, &format!("/rooms/{room}/invitations")).await["accounts"],
        json!([bob])
    );
    let listed = log_in(&it, "bob")
        .await
        .call(request(op::CONVERSATIONS))
        .await
        .conversations
        .unwrap();
    let listed: Vec<_> = listed
        .into_iter()
        .map(|one| (one.invited, one.invited_by, one.topic))
        .collect();
    assert_eq!(listed, [(Some(true), Some(alice), Some("plans".to_owned()))]);
    assert_eq!(
        status(&it, "PUT", &format!("/accounts/{bob}/invitations/{room}")).await,
        204
    );
    let join = async |account: &str, link: &Value| {
        let path = format!("/accounts/{account}/links");
        it.api("POST", &path, json!({"token": link["token"]})).await
    };
    assert_eq!(join(&carol, &valid).await, (200, json!({"room": room})));
    for link in [revoked, short, json!({"token": "x"})] {
        let (code, problem) = join(&dave, &link).await;
        assert!(
            code == 409 && problem.to_string().contains("TIM-P132"),
            "{problem}"
        );
    }
    assert_eq!(get(&it, &format!("/rooms/{room}")).await["members"], 3);
}

#[tim_macros::scenario]
async fn by_default_a_room_is_private_and_only_an_administrator_adds_a_non_friend() {
    let it = Administered::start(1, "[security]\n").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let made = it
        .must("POST", "/rooms", json!({"founder": alice, "topic": "plans"}))
        .await;
    let room = made["room"].as_str().unwrap();
    let path = format!("/rooms/{room}");
    assert_eq!(get(&it, &path).await["private"], true);

    let mut founder = log_in(&it, "alice").await;
    founder.performs(PULL_ROOM, room, Some(&bob)).await;
    assert_eq!(get(&it, &path).await["members"], 1);
    assert_eq!(status(&it, "PUT", &format!("{path}/members/{bob}")).await, 204);
    assert_eq!(get(&it, &path).await["members"], 2);
}

#[tim_macros::scenario]
async fn pin_of_an_erased_message_frees_its_place_and_pins_survive_a_restart() {
    let mut it = Administered::start(1, "").await;
    let alice = it.register("alice").await;
    let room = private_room(&it, &alice).await;
    let mut client = log_in(&it, "alice").await;
    let mut mids = Vec::new();
    for number in 0..11 {
        let message = to_room(&room, operation::NORMAL, &number.to_string());
        client.send_struct(Command::Message, &message).await;
        mids.push(client.message().await.mid.unwrap());
    }
    let pin = |mid: i64| TimRequest {
        mid: Some(mid),
        pinned: Some(true),
        ..in_room(op::PIN_MESSAGE, &room)
    };
    for mid in &mids[..10] {
        client.call(pin(*mid)).await;
    }
    assert_eq!(client.event(event::PINS).await.room.as_ref(), Some(&room));
    assert_eq!(
        client.try_call(pin(mids[10])).await.error.unwrap().code,
        Some(4111)
    );
    assert_eq!(
        status(&it, "DELETE", &format!("/rooms/{room}/history/{}", mids[3])).await,
        204
    );
    assert_eq!(
        status(&it, "PUT", &format!("/rooms/{room}/pins/{}", mids[10])).await,
        204
    );
    let announce = json!({"announcement": true});
    assert_eq!(
        it.api("PATCH", &format!("/rooms/{room}/settings"), announce)
            .await
            .0,
        204
    );
    it.cluster.restart(0).await;

    mids.remove(3);
    mids.reverse();
    assert_eq!(
        get(&it, &format!("/rooms/{room}/pins")).await["numbers"],
        json!(mids)
    );
    let mut client = log_in(&it, "alice").await;
    let pins = client.call(in_room(op::PINS, &room)).await.messages.unwrap();
    assert_eq!(
        Vec::from_iter(pins.iter().filter_map(|item| item.message.mid)),
        mids
    );
    assert_eq!(get(&it, &format!("/rooms/{room}")).await["announcement"], true);
    let undo = TimRequest {
        announcement: Some(false),
        ..in_room(op::CONFIGURE_ROOM, &room)
    };
    assert_eq!(
        client.try_call(undo).await.error.unwrap().code,
        Some(4105),
        "the lock is stored"
    );
}
