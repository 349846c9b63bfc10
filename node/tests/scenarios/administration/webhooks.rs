//! Webhooks: events are signed and delivered at least once, also across node crashes.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::{in_room, with_peer};
use crate::support::people::{OPEN, to_room};
use crate::support::person::befriend;
use crate::support::raw::Raw;
use crate::support::receiver::{Receiver, Told};
use crate::support::{TestCluster, WAIT_TIMEOUT};
use aws_lc_rs::hmac;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding};

on_redis!(on_redis:
    sessions_of_a_crashed_node_are_reported_offline,
);
on_redis!(full_on_redis:
    messages_and_presence_are_reported,
    offline_event_is_sent_with_offline_notices_disabled,
    #[ignore = "slow"]
    account_absent_after_a_cluster_restart_is_reported_offline,
);

const SECRET: &str = "only the two of us know";

/// Prepares a cluster that posts its events to `receiver`.
fn prepare(nodes: usize, receiver: &Receiver, more: &str) -> TestCluster {
    let mut cluster = TestCluster::prepare(nodes, &["d0", "d1"]);
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, format!("{SECRET}\n")).unwrap();
    let port = receiver.port;
    let file = secret.display();
    cluster.extra =
        format!("[webhooks]\nurl = \"http://127.0.0.1:{port}/hook\"\nsecret_file = \"{file}\"\n{more}\n");
    cluster
}

/// Verifies a request's signature as an endpoint would.
fn is_signed(told: &Told) -> bool {
    let header = |name: &str| told.headers[name].to_str().unwrap();
    let mut signed = format!("{}.", header("tim-timestamp")).into_bytes();
    signed.extend_from_slice(&told.body);
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), &signed);
    let digits: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    header("tim-signature") == format!("v1={digits}")
}

fn of_type(receiver: &Receiver, kind: &str) -> Vec<Value> {
    receiver
        .events()
        .into_iter()
        .filter(|event| event["type"] == kind)
        .collect()
}

fn of_account(receiver: &Receiver, kind: &str, account: &str) -> bool {
    of_type(receiver, kind)
        .iter()
        .any(|event| event["account"] == account)
}

async fn friends(cluster: &TestCluster, nodes: [usize; 2]) -> (Raw, Raw, [String; 2]) {
    let ids = [
        cluster.register(nodes[0], "alice").await,
        cluster.register(nodes[1], "bob").await,
    ];
    let mut alice = cluster.login(nodes[0], "alice").await;
    let mut bob = cluster.login(nodes[1], "bob").await;
    befriend((&mut alice, &ids[0]), (&mut bob, &ids[1])).await;
    (alice, bob, ids)
}

async fn messages_and_presence_are_reported() {
    let receiver = Receiver::start().await;
    let port = receiver.port;
    let more = format!("include_content = true\nlogin_states_url = \"http://127.0.0.1:{port}/loginstat\"");
    let mut cluster = prepare(2, &receiver, &more);
    cluster.run_all().await;
    let (mut alice, bob, ids) = friends(&cluster, [0, 1]).await;
    alice.say_with_id(&ids[1], "hello", Some(77)).await;
    alice.message().await;
    receiver
        .until("the message", |it| !of_type(it, "message.sent").is_empty())
        .await;
    let told = of_type(&receiver, "message.sent").remove(0);
    let message = &told["message"];
    assert_eq!(
        (&message["from"], &message["to"]),
        (&json!(ids[0]), &json!(ids[1]))
    );
    assert_eq!((&message["id"], &message["mid"]), (&json!("77"), &json!(3)));
    assert_eq!(message["content"]["dataString"], "hello");
    for id in &ids {
        receiver
            .until("online", |it| of_account(it, "account.online", id))
            .await;
    }
    alice.close().await;
    receiver
        .until("offline", |it| of_account(it, "account.offline", &ids[0]))
        .await;
    assert!(!of_account(&receiver, "account.offline", &ids[1]));
    let states = |it: &Receiver| -> Vec<Value> {
        let requests = it.requests("/loginstat");
        requests
            .iter()
            .map(|told| serde_json::from_slice(&told.body).unwrap())
            .collect()
    };
    let gone = json!({"node": ids[0], "active": false});
    receiver
        .until("the form of 2.0", |it| states(it).contains(&gone))
        .await;
    assert!(states(&receiver).contains(&json!({"node": ids[1], "active": true})));
    let requests = [receiver.requests("/hook"), receiver.requests("/loginstat")].concat();
    assert!(requests.iter().all(is_signed));
    drop(bob);
}

async fn offline_event_is_sent_with_offline_notices_disabled() {
    /// Friends would be notified at the same time as the endpoint.
    const TOGETHER: Duration = Duration::from_millis(500);
    let receiver = Receiver::start().await;
    let mut cluster = prepare(1, &receiver, "[sessions]\noffline_notices = false");
    cluster.run_all().await;
    let (alice, mut bob, [id, _]) = friends(&cluster, [0, 0]).await;
    alice.close().await;
    receiver
        .until("offline", |it| of_account(it, "account.offline", &id))
        .await;
    assert!(bob.silent(Command::Presence, TOGETHER).await);
}

#[tim_macros::scenario]
async fn room_joins_and_messages_are_reported() {
    let receiver = Receiver::start().await;
    let mut cluster = prepare(1, &receiver, "include_content = true");
    cluster.run_all().await;
    let (mut alice, _bob, ids) = friends(&cluster, [0, 0]).await;
    let room = alice.new_room(OPEN, &[&ids[1]]).await;
    let said = to_room(room.as_str(), operation::NORMAL, "hello, room");
    alice.send_struct(Command::Message, &said).await;
    receiver
        .until("the message", |it| !of_type(it, "message.sent").is_empty())
        .await;
    let message = of_type(&receiver, "message.sent").remove(0)["message"].clone();
    assert_eq!((&message["room"], &message["to"]), (&json!(room), &Value::Null));
    assert_eq!(message["content"]["dataString"], "hello, room");
    let joined = |event: &Value| event["change"] == "joined" && event["account"] == ids[1];
    receiver
        .until("the join", |it| of_type(it, "room.changed").iter().any(joined))
        .await;
    let created = |event: &Value| event["change"] == "created" && event["by"] == ids[0];
    assert!(of_type(&receiver, "room.changed").iter().any(created));
}

#[tim_macros::scenario]
async fn account_deletion_reports_its_room_changes() {
    let receiver = Receiver::start().await;
    let cluster = prepare(1, &receiver, "events = [\"room.changed\"]");
    let webhooks = cluster.extra.clone();
    let more = format!("{webhooks}[accounts.deletion]\nsettle_seconds = 8");
    let it = Administered::start_on(cluster, &more).await;
    let (mut alice, mut bob, ids) = friends(&it.cluster, [0, 0]).await;
    let alone = alice.new_room(OPEN, &[]).await;
    let handed_over = alice.new_room(OPEN, &[&ids[1]]).await;
    let joined = bob.new_room(OPEN, &[&ids[0]]).await;
    let path = format!("/accounts/{}", ids[0]);
    let (code, begun) = it.api("DELETE", &path, Value::Null).await;
    assert_eq!(code, 202, "{begun}");
    let changes = |it: &Receiver, room: &str| -> Vec<String> {
        let told = of_type(it, "room.changed").into_iter();
        let told = told.filter(|event| event["room"] == room && event["by"] == ids[0]);
        told.map(|event| event["change"].as_str().unwrap().to_owned())
            .collect()
    };
    for (room, told) in [
        (&alone, &["created", "cancelled"][..]),
        (&handed_over, &["created", "joined", "modified", "left"]),
        (&joined, &["left"]),
    ] {
        receiver
            .until("the room's changes", |it| changes(it, room) == told)
            .await;
    }
    let left = |event: &Value| event["change"] == "left" && event["account"] == ids[0];
    assert!(of_type(&receiver, "room.changed").iter().any(left));
}

#[tim_macros::scenario]
async fn account_deletion_is_reported_again_only_when_it_erases_more() {
    let receiver = Receiver::start().await;
    let cluster = prepare(1, &receiver, "events = [\"account.deleted\"]");
    let more = format!("{}[accounts.deletion]\nsettle_seconds = 60", cluster.extra);
    let it = Administered::start_on(cluster, &more).await;
    let alice = it.register("alice").await;
    for (messages, count) in [("keep", 1), ("keep", 1), ("erase", 2)] {
        let path = format!("/accounts/{alice}?messages={messages}");
        let (code, begun) = it.api("DELETE", &path, Value::Null).await;
        assert_eq!(code, 202, "{begun}");
        receiver.until("the event", |it| it.events().len() >= count).await;
    }
    let summary = |event: &Value| json!([event["type"], event["account"], event["messages"]]);
    assert_eq!(
        Value::from_iter(receiver.events().iter().map(summary)),
        json!([
            ["account.deleted", alice, "keep"],
            ["account.deleted", alice, "erase"]
        ])
    );
}

/// Posts in a room that shrinks to the limit of 100 members. Returns the account, room and `mid` of the only
/// message that must cause a reminder.
#[tim_macros::boxed]
async fn post_around_the_member_limit(it: &Administered) -> Value {
    let profiles = (0..=100).map(|number| (format!("u{number}"), json!({})));
    let accounts = json!({"accounts": Value::Object(profiles.collect())});
    it.must("PUT", "/accounts", accounts).await;
    let members = Vec::from_iter((0..=100).map(|number| format!("name:u{number}")));
    let room = "/rooms/name:large";
    let messages = "/rooms/name:large/messages";
    let declared = it.must("PUT", room, json!({"members": members})).await;
    let for_one = |id: usize| json!({"id": id, "text": "private", "visibleTo": [members[id]]});
    it.must("POST", messages, for_one(3)).await;

    it.must("PUT", room, json!({"members": members[1..]})).await;
    let silent = json!({"id": 9, "text": "silent", "silent": true});
    it.must("POST", messages, silent).await;
    // Its reader is removed before it is due.
    it.must("POST", messages, for_one(1)).await;
    let sent = it.must("POST", messages, for_one(2)).await;
    it.must("PUT", room, json!({"members": members[2..]})).await;
    let reader = it.must("PUT", "/accounts/name:u2", json!({})).await;
    json!([reader["account"], declared["room"], sent["message"]["number"]])
}

#[tim_macros::scenario]
async fn first_unread_message_is_reported_despite_a_failover() {
    let receiver = Receiver::start().await;
    let events = "events = [\"message.sent\", \"message.unread\"]\nunread_after_seconds = 20";
    let cluster = prepare(3, &receiver, events);
    let webhooks = cluster.extra.clone();
    let mut it = Administered::start_on(cluster, &webhooks).await;
    let (mut alice, bob, [alice_id, bob_id]) = friends(&it.cluster, [0, 0]).await;
    bob.close().await;
    let mut bob = Raw::online(it.cluster.port(0), "bob", None, Encoding::Json).await;
    let private = post_around_the_member_limit(&it).await;

    let read = alice.send_text(&bob_id, "read in time").await.mid;
    let request = TimRequest {
        mid: read,
        ..with_peer(op::READ, &alice_id)
    };
    bob.call(request).await;
    let revoked = alice.send_text(&bob_id, "revoked").await.mid.unwrap();
    alice.revoke(&bob_id, revoked).await;
    let first = alice.send_text(&bob_id, "first of a run").await.mid;
    alice.send_text(&bob_id, "second of a run").await;

    let muted = alice.new_room(OPEN, &[&bob_id]).await;
    let mute = TimRequest {
        muted: Some(true),
        ..in_room(op::PREFERENCES, &muted)
    };
    bob.call(mute).await;
    alice.send_text_in(&muted, "muted").await;
    let room = alice.new_room(OPEN, &[&bob_id]).await;
    alice.send_text_in(&room, "answered").await;
    let answer = bob.send_text_in(&room, "the answer").await.mid;

    receiver
        .until("the messages", |it| of_type(it, "message.sent").len() >= 11)
        .await;
    assert!(of_type(&receiver, "message.unread").is_empty());
    it.cluster.kill(0);
    it.cluster.kill(1);
    let reminded = |it: &Receiver| -> BTreeSet<String> {
        let summary = |event: &Value| {
            let message = &event["message"];
            json!([event["account"], message["room"], message["mid"]]).to_string()
        };
        of_type(it, "message.unread").iter().map(summary).collect()
    };
    receiver
        .until("the reminders", |it| reminded(it).len() >= 3)
        .await;
    // A wrong event could come from the other database's queue.
    it.cluster.advance(Duration::from_secs(3)).await;
    let expected = [
        json!([bob_id, null, first]),
        json!([alice_id, room, answer]),
        private,
    ];
    assert_eq!(
        reminded(&receiver),
        BTreeSet::from(expected.map(|event| event.to_string()))
    );
}

/// Counts distinct events. An event that was accepted just before its node crashed is sent again with the
/// same ID.
fn count_of(receiver: &Receiver, kind: &str, account: &str) -> usize {
    let events = of_type(receiver, kind).into_iter();
    let events = events.filter(|event| event["account"] == account);
    let ids: BTreeSet<String> = events.map(|event| event["id"].to_string()).collect();
    ids.len()
}

async fn sessions_of_a_crashed_node_are_reported_offline() {
    let receiver = Receiver::start().await;
    let mut cluster = prepare(3, &receiver, "events = [\"account.online\", \"account.offline\"]");
    cluster.run_all().await;
    let (alice, mut bob, ids) = friends(&cluster, [0, 1]).await;
    for id in &ids {
        receiver
            .until("online", |it| of_account(it, "account.online", id))
            .await;
    }
    cluster.kill(0);
    receiver
        .until("offline", |it| of_account(it, "account.offline", &ids[0]))
        .await;
    let told = bob.presence().await;
    assert_eq!(
        (told.offline, told.from_tid.unwrap().node),
        (Some(true), ids[0].clone())
    );
    // Each account is reported online once per period, whether it reconnected or stayed.
    let _alice = cluster.login(2, "alice").await;
    receiver
        .until("online again", |it| count_of(it, "account.online", &ids[0]) == 2)
        .await;
    assert_eq!(
        [&ids[0], &ids[1]].map(|id| count_of(&receiver, "account.offline", id)),
        [1, 0]
    );
    assert_eq!(count_of(&receiver, "account.online", &ids[1]), 1);
    drop(alice);
}

async fn account_absent_after_a_cluster_restart_is_reported_offline() {
    let receiver = Receiver::start().await;
    let mut cluster = prepare(1, &receiver, "");
    cluster.run_all().await;
    let (_alice, _bob, ids) = friends(&cluster, [0, 0]).await;
    for id in &ids {
        receiver
            .until("online", |it| of_account(it, "account.online", id))
            .await;
    }
    cluster.restart(0).await;
    let _bob = cluster.login(0, "bob").await;
    receiver
        .until("offline", |it| of_account(it, "account.offline", &ids[0]))
        .await;
    assert!(!of_account(&receiver, "account.offline", &ids[1]));
    assert_eq!(count_of(&receiver, "account.online", &ids[1]), 1);
}

/// Waits until a node's status reports that webhook delivery fails.
async fn await_reported_failure(cluster: &TestCluster) {
    let told = async {
        loop {
            for index in 0..cluster.nodes.len() {
                if cluster.status(index).await.to_string().contains("TIM-N122") {
                    return;
                }
            }
        }
    };
    let told = tokio::time::timeout(WAIT_TIMEOUT, told).await;
    told.expect("no node reports the failed delivery");
}

#[tim_macros::scenario]
async fn queued_events_survive_node_crashes() {
    let receiver = Receiver::start().await;
    receiver.answers(503);
    let mut cluster = prepare(3, &receiver, "events = [\"message.sent\"]");
    cluster.run_all().await;
    let (mut alice, bob, ids) = friends(&cluster, [0, 1]).await;
    for number in 0..20 {
        alice.say_with_id(&ids[1], "x", Some(1_000 + number)).await;
        alice.message().await;
    }
    receiver
        .until("a first attempt", |it| !it.requests("/hook").is_empty())
        .await;
    await_reported_failure(&cluster).await;
    // Two of the three nodes lose their in-memory state.
    cluster.kill(0);
    cluster.kill(1);
    receiver.answers(204);
    let ids_of = |it: &Receiver| -> BTreeMap<String, Value> {
        let sent = of_type(it, "message.sent").into_iter();
        sent.map(|event| (event["message"]["id"].as_str().unwrap().to_owned(), event))
            .collect()
    };
    receiver
        .until("the node that is left", |it| ids_of(it).len() == 20)
        .await;
    for (id, event) in ids_of(&receiver) {
        assert_eq!(event["message"]["content"], Value::Null, "{id}");
        let again = receiver
            .events()
            .into_iter()
            .filter(|other| other["message"]["id"] == id);
        assert!(
            again.into_iter().all(|other| other["id"] == event["id"]),
            "the same event under one id"
        );
    }
    drop((alice, bob));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn outbox_drops_its_oldest_events_at_the_limit() {
    const WAITING_MAX: i64 = 1_000;
    const SENT: i64 = WAITING_MAX + 60;
    let receiver = Receiver::start().await;
    receiver.answers(503);
    let more = format!("events = [\"message.sent\"]\nwaiting_max = {WAITING_MAX}");
    let mut cluster = prepare(1, &receiver, &more);
    cluster.run_all().await;
    let (mut alice, _bob, ids) = friends(&cluster, [0, 0]).await;
    for first in (1..=SENT).step_by(20) {
        for number in first..first + 20 {
            alice.say_with_id(&ids[1], "x", Some(number)).await;
        }
        for _ in 0..20 {
            alice.message().await;
        }
    }
    let is_dropped = |line: &str| line.starts_with("tim_webhook_events") && line.contains("dropped");
    cluster
        .until(0, "/metrics", "dropped events", |_, body| {
            body.lines().any(is_dropped)
        })
        .await;
    receiver.answers(204);
    let accepted = |it: &Receiver| -> Vec<i64> {
        let events = it.events();
        let ids = events.iter().filter_map(|event| event["message"]["id"].as_str());
        ids.map(|id| id.parse().unwrap()).collect()
    };
    receiver
        .until("the newest", |it| accepted(it).contains(&SENT))
        .await;
    let told = accepted(&receiver);
    assert!(
        told.len() <= usize::try_from(WAITING_MAX).unwrap(),
        "{}",
        told.len()
    );
    assert!(
        told.contains(&(SENT - 100)) && !told.contains(&1),
        "the oldest go first"
    );
    let gap = &receiver.events()[0];
    assert_eq!(gap["type"], "events.dropped");
    assert_eq!(gap["count"], SENT - i64::try_from(told.len()).unwrap());
    assert!(gap["sinceUnixMillis"].as_i64().unwrap() <= gap["atUnixMillis"].as_i64().unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn webhooks_follow_the_proxy_variable() {
    let proxy = Receiver::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    cluster.extra = format!("[webhooks]\nurl = \"http://hooks.test/hook\"\nsecret_file = {secret:?}");
    let mut command = std::process::Command::new(crate::support::node_binary());
    command
        .args(["run", "--config"])
        .arg(cluster.nodes[0].directory.join("node.toml"));
    command
        .env("HTTP_PROXY", format!("127.0.0.1:{}", proxy.port))
        .env("NO_PROXY", "other.test");
    cluster.spawn_as(0, command);
    cluster.ready(0).await;
    cluster.register(0, "alice").await;
    let _alice = cluster.login(0, "alice").await;
    proxy.until("an event", |proxy| !proxy.events().is_empty()).await;
    assert_eq!(proxy.requests("/hook")[0].headers["host"], "hooks.test");
}
