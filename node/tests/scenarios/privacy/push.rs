//! Which devices are woken, and when. All requests go to a loopback receiver.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request};
use crate::support::people::{OPEN, People, to_room};
use crate::support::person::direct;
use crate::support::raw::Raw;
use crate::support::{TestCluster, WAIT_TIMEOUT};
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::id::NodeName;
use tim_core::placement;
use tim_core::push::{Provider, Registration};
use tim_store::{Database, push};
use tim_test_support::push::{Push, PushReceiver};
use tim_wire::extension::{TimRequest, message, op};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding, TimMessage};

const SESSIONS: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";

/// The interval is so long that a device is woken again only after it has caught up.
fn config(receiver: &PushReceiver, delay_millis: u32) -> String {
    format!(
        "{SESSIONS}[push]\ndelay_millis = {delay_millis}\ninterval_seconds = 3600\nroom_members_max = 2\n{}",
        receiver.config()
    )
}

fn registration(provider: &str, address: &str) -> TimRequest {
    TimRequest {
        provider: Some(provider.to_owned()),
        address: Some(address.to_owned()),
        ..request(op::REGISTER_PUSH)
    }
}

async fn refusal(client: &mut Raw, request: TimRequest) -> (i32, String) {
    let error = client.try_call(request).await.error.unwrap();
    (error.code.unwrap(), error.info.unwrap()[..8].to_owned())
}

/// Logs a device in until it has confirmed everything durably.
async fn caught_up(cluster: &TestCluster, name: &str, device: &str) -> Raw {
    loop {
        let mut client = Raw::messenger(cluster.port(0), name, Some(device), Encoding::Json).await;
        if client.offline().await.is_empty() {
            return client;
        }
        client.close().await;
    }
}

/// Registers a device under its own name, and leaves it offline.
async fn register(cluster: &TestCluster, receiver: &PushReceiver, name: &str, device: &str) {
    let mut client = caught_up(cluster, name, device).await;
    client.call(registration("web", &receiver.endpoint(device))).await;
    client.close().await;
}

/// Sends messages, waits for their echoes and returns the last `mid`.
async fn send(client: &mut Raw, to: &str, count: usize) -> Option<i64> {
    let mut mid = None;
    for start in (0..count).step_by(50) {
        let batch = start..count.min(start + 50);
        for number in batch.clone() {
            client.say(to, &format!("secret {number}")).await;
        }
        for _ in batch {
            mid = client.message().await.mid;
        }
    }
    mid
}

async fn next(receiver: &PushReceiver) -> Push {
    tokio::time::timeout(WAIT_TIMEOUT, receiver.next()).await.unwrap()
}

async fn pending(database: &Database) -> Vec<Registration> {
    let mut found = Vec::new();
    for provider in [Provider::Web, Provider::Apns, Provider::Fcm] {
        found.extend(
            push::due_wakes(database, provider, i64::MAX, 100, &Default::default())
                .await
                .unwrap(),
        );
    }
    found.into_iter().map(|(_, registration)| registration).collect()
}

/// Waits until all notices are checked and at most `deferred` wakes are pending. Returns the devices that
/// were woken.
async fn settled(cluster: &TestCluster, receiver: &PushReceiver, deferred: usize) -> Vec<String> {
    let (database, _) = Databases::of(cluster).await.at(b"any");
    let wait = async {
        while !push::notices(&database, i64::MAX, 0, 1, &Default::default())
            .await
            .unwrap()
            .is_empty()
            || pending(&database).await.len() > deferred
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, wait).await.unwrap();
    let woken = std::iter::from_fn(|| receiver.try_next());
    let mut woken: Vec<String> = woken.map(|push| push.device).collect();
    woken.sort_unstable();
    woken
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn only_devices_that_missed_an_unmuted_message_of_another_account_are_woken_once() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    // Nothing is checked until the restart, so the outcome does not depend on the machine's speed.
    cluster.extra = config(&receiver, 60_000);
    cluster.run_all().await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut people = People::online_at(cluster, &["carol", "dave", "erin", "frank"]).await;
    let mut rooms = Vec::new();
    for members in [&["dave"][..], &["erin"], &["erin", "frank"]] {
        rooms.push(people.room("carol", OPEN).await);
        for member in members {
            people.join(member, rooms.last().unwrap()).await;
        }
    }
    let mute = TimRequest {
        muted: Some(true),
        ..in_room(op::PREFERENCES, &rooms[1])
    };
    people.at("erin").call(mute).await;
    for (name, device) in [
        ("alice", "gets-a-reaction"),
        ("bob", "offline"),
        ("bob", "confirms"),
        ("carol", "of-the-sender"),
        ("dave", "in-a-room"),
        ("erin", "muted"),
        ("frank", "in-a-large-room"),
    ] {
        register(&people.cluster, &receiver, name, device).await;
    }
    for room in &rooms {
        people.say("carol", room, "secret").await;
        while people.at("carol").message().await.data_string.as_deref() != Some("secret") {}
    }
    let mut cluster = people.cluster;
    let mut alice = caught_up(&cluster, "alice", "sender").await;
    let reaction = TimMessage {
        mid: send(&mut alice, &bob_id, 1_000).await,
        data_string: Some("+1".to_owned()),
        ..TimMessage::direct(&alice_id, message::REACTION)
    };
    let mut bob = caught_up(&cluster, "bob", "confirms").await;
    bob.send_struct(Command::Message, &reaction).await;
    bob.message().await;

    cluster.kill(0);
    cluster.extra = config(&receiver, 0);
    cluster.run_all().await;
    assert_eq!(settled(&cluster, &receiver, 0).await, ["in-a-room", "offline"]);
}

#[tim_macros::scenario]
async fn mention_passes_a_mute_unless_it_is_cleared_or_its_sender_is_blocked() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let config = |delay_millis| {
        format!(
            "{SESSIONS}[push]\ndelay_millis = {delay_millis}\n{}",
            receiver.config()
        )
    };
    cluster.extra = config(60_000);
    cluster.run_all().await;
    let mut people = People::online_at(cluster, &["carol", "named", "unnamed", "clears", "blocks"]).await;
    let room = people.room("carol", OPEN).await;
    for name in ["named", "unnamed", "clears", "blocks"] {
        people.join(name, &room).await;
        let mute = TimRequest {
            muted: Some(name != "clears"),
            ..in_room(op::PREFERENCES, &room)
        };
        people.at(name).call(mute).await;
        register(&people.cluster, &receiver, name, name).await;
    }
    let mentioned = ["named", "clears", "blocks"].map(|name| people.id(name));
    let mentioned = mentioned.join(",");
    let mut mid = None;
    // The mention is neither the first nor the last message of its notice.
    for (text, mentions) in [("one", None), ("two", Some(mentioned)), ("three", None)] {
        let message = TimMessage {
            extend: mentions.map(|list| [(message::MENTIONS.to_owned(), list)].into()),
            ..to_room(&room, operation::NORMAL, text)
        };
        people.at("carol").send_struct(Command::Message, &message).await;
        mid = loop {
            let echo = people.at("carol").message().await;
            if echo.data_string.as_deref() == Some(text) {
                break echo.mid;
            }
        };
    }
    let clear = TimRequest {
        mid,
        ..in_room(op::CLEAR_HISTORY, &room)
    };
    people.at("clears").call(clear).await;
    let carol = people.id("carol");
    people
        .at("blocks")
        .performs(business::BLOCK_ROSTER, &carol, None)
        .await;
    for (name, mentions) in [("named", Some(1)), ("blocks", None)] {
        let list = people.at(name).call(request(op::CONVERSATIONS)).await;
        let item = list
            .conversations
            .unwrap()
            .into_iter()
            .find(|one| one.room.is_some());
        assert_eq!(item.unwrap().mentions, mentions, "{name}");
    }

    let mut cluster = people.cluster;
    cluster.kill(0);
    cluster.extra = config(0);
    cluster.run_all().await;
    assert_eq!(settled(&cluster, &receiver, 0).await, ["named"]);
}

#[tim_macros::scenario]
async fn registration_follows_its_device_and_the_responses_of_its_provider() {
    let receiver = PushReceiver::start().await.unwrap();
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]), &config(&receiver, 0)).await;
    let cluster = &it.cluster;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = caught_up(cluster, "alice", "sender").await;
    let info = alice.call(request(op::INFO)).await.push.unwrap();
    assert!(info.providers == ["web", "apns", "fcm"] && info.vapid_key.is_some());
    for (provider, address, code) in [("apns", "not hex", "TIM-P122"), ("sms", "1", "TIM-P104")] {
        let refused = refusal(&mut alice, registration(provider, address)).await;
        assert_eq!(refused, (4104, code.to_owned()));
    }
    let path = format!("/accounts/{bob_id}/push");
    let put = async |device: &str, provider: &str, address: &str| {
        let body = json!({"provider": provider, "address": address});
        it.call(0, &it.operate, ("PUT", &format!("{path}/{device}")), body)
            .await
            .0
    };
    let listed = async || {
        let (_, list) = it.get(0, &path).await;
        let mut list = list["registrations"].as_array().unwrap().clone();
        list.sort_by_key(|item| item["device"].to_string());
        let describe = |item: &Value| format!("{} {}", item["device"], item.get("dueUnixMillis").is_some());
        list.iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join(", ")
            .replace('"', "")
    };
    assert_eq!(put("1", "apns", "00ff").await, 204);
    assert_eq!(put("2", "fcm", "rejected").await, 204);
    assert_eq!(put("3", "web", &receiver.endpoint("gone")).await, 204);
    assert_eq!(put("4", "apns", "not hex").await, 400);
    assert_eq!(put("unknown", "apns", "00ff").await, 404);
    register(cluster, &receiver, "bob", "phone").await;
    receiver.respond("rejected", 403, "");
    receiver.respond("gone", 410, "");
    send(&mut alice, &bob_id, 1).await;
    assert_eq!(
        settled(cluster, &receiver, 0).await,
        ["00ff", "gone", "phone", "rejected"]
    );
    assert_eq!(listed().await, "1 false, 2 false, phone false");

    // Only the phone catches up, so the other two wait for the interval.
    caught_up(cluster, "bob", "phone").await.close().await;
    receiver.respond("phone", 503, "");
    send(&mut alice, &bob_id, 1).await;
    for _ in 0..2 {
        assert_eq!(next(&receiver).await.device, "phone");
    }
    assert_eq!(listed().await, "1 true, 2 true, phone true");
    let mut phone = caught_up(cluster, "bob", "phone").await;
    settled(cluster, &receiver, 2).await;
    assert_eq!(
        listed().await,
        "1 true, 2 true, phone false",
        "the retry is cancelled"
    );

    phone.call(request(op::UNREGISTER_PUSH)).await;
    let removal = format!("{path}/1");
    assert_eq!(
        it.call(0, &it.operate, ("DELETE", &removal), Value::Null).await.0,
        204
    );
    assert_eq!(listed().await, "2 true");
    let log = cluster.log(0);
    assert!(log.contains("push_rejected") && !log.contains(&receiver.endpoint("phone")));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn call_wakes_a_device_that_the_interval_holds_back_and_shows_in_the_list() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = config(&receiver, 0);
    cluster.run_all().await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = caught_up(&cluster, "alice", "sender").await;
    register(&cluster, &receiver, "bob", "phone").await;
    send(&mut alice, &bob_id, 1).await;
    assert_eq!(settled(&cluster, &receiver, 0).await, ["phone"]);
    send(&mut alice, &bob_id, 1).await;
    assert!(settled(&cluster, &receiver, 1).await.is_empty());

    let keys = [(message::CALL, "{}"), (message::RING, "1")];
    let invitation = TimMessage {
        extend: Some(keys.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
        ..TimMessage::direct(&bob_id, operation::NORMAL)
    };
    alice.send_struct(Command::Message, &invitation).await;
    alice.message().await;
    assert_eq!(next(&receiver).await.device, "phone");
    let mut list = alice
        .call(request(op::CONVERSATIONS))
        .await
        .conversations
        .unwrap();
    assert_eq!(list.remove(0).preview.unwrap().extend, invitation.extend);
}

#[tim_macros::scenario]
async fn refused_credentials_show_in_the_status_and_the_metrics() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = config(&receiver, 0);
    cluster.run_all().await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = caught_up(&cluster, "alice", "sender").await;
    for (status, failing) in [(403, 1), (200, 0)] {
        let mut phone = caught_up(&cluster, "bob", "phone").await;
        phone.call(registration("apns", "00ff")).await;
        phone.close().await;
        receiver.respond("00ff", status, r#"{"reason": "InvalidProviderToken"}"#);
        send(&mut alice, &bob_id, 1).await;
        let line = format!("tim_push_failing{{tim_push_provider=\"apns\"}} {failing}");
        cluster
            .until(0, "/metrics", &line, |_, body: &str| body.contains(&line))
            .await;
        let fits = |_, body: &str| {
            (body.contains("TIM-N174") && body.contains("InvalidProviderToken")) == (failing == 1)
        };
        cluster
            .until(0, "/status", "reporting the provider's state", fits)
            .await;
    }
}

async fn revoke(client: &mut Raw, to: &str, mid: Option<i64>) {
    client
        .send_struct(Command::Message, &direct(to, operation::REVOKE, mid, ""))
        .await;
    client.message().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn erased_messages_and_blocked_accounts_wake_no_device() {
    let receiver = PushReceiver::start().await.unwrap();
    let more = config(&receiver, 3_000) + "\n[accounts]\nallow_non_friend_messages = true\n";
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]), &more).await;
    let cluster = &it.cluster;
    it.register("alice").await;
    let mut alice = caught_up(cluster, "alice", "sender").await;
    // Each name says which of its messages are revoked (r) and kept (k).
    for name in ["r", "k", "rk", "kr", "rr", "rkr", "rrr", "k-blocked"] {
        let id = it.register(name).await;
        register(cluster, &receiver, name, name).await;
        if name.ends_with("blocked") {
            let block = ("PUT", &*format!("/accounts/{id}/block"));
            assert!(it.call(0, &it.admin, block, json!({"seconds": 600})).await.0 < 300);
        }
        for fate in name.chars().take_while(|fate| *fate != '-') {
            let mid = send(&mut alice, &id, 1).await;
            if fate == 'r' {
                revoke(&mut alice, &id, mid).await;
            }
        }
    }
    assert_eq!(settled(cluster, &receiver, 0).await, ["k", "kr", "rk", "rkr"]);

    // A retry is cancelled once all the messages that it stands for are revoked.
    let id = it.register("retried").await;
    register(cluster, &receiver, "retried", "retried").await;
    receiver.respond("retried", 503, "");
    let mids = [send(&mut alice, &id, 1).await, send(&mut alice, &id, 1).await];
    next(&receiver).await;
    revoke(&mut alice, &id, mids[0]).await;
    for _ in 0..2 {
        next(&receiver).await;
    }
    revoke(&mut alice, &id, mids[1]).await;
    settled(cluster, &receiver, 0).await;
}

#[tim_macros::scenario]
async fn password_change_leaves_only_the_changing_device_registered() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = config(&receiver, 0);
    cluster.run_all().await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    for device in ["own", "stolen"] {
        register(&cluster, &receiver, "bob", device).await;
    }
    let mut own = caught_up(&cluster, "bob", "own").await;
    own.change_password("secret", "another secret").await;
    own.close().await;
    send(&mut caught_up(&cluster, "alice", "sender").await, &bob_id, 1).await;
    assert_eq!(settled(&cluster, &receiver, 0).await, ["own"]);
}

#[tim_macros::scenario]
async fn another_node_sends_the_wake_of_a_killed_one() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.extra = config(&receiver, 0);
    cluster.run_all().await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    register(&cluster, &receiver, "bob", "phone").await;
    receiver.respond("phone", 503, "");
    send(&mut caught_up(&cluster, "alice", "sender").await, &bob_id, 1_000).await;
    next(&receiver).await;

    let score = |index: &usize| {
        let name = NodeName::new(&cluster.nodes[*index].name).unwrap();
        placement::score(b"webhook\0d0", &name)
    };
    let owner = (0..2).max_by_key(score).unwrap();
    cluster.kill(owner);
    while receiver.try_next().is_some() {}
    receiver.respond("phone", 201, "");
    let push = next(&receiver).await;
    assert_eq!((push.device.as_str(), push.body.len()), ("phone", 0));
    // A message that was unchecked at the kill may leave a second wake, after the interval.
    assert!(settled(&cluster, &receiver, 1).await.len() <= 1);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn message_from_a_data_center_without_push_wakes_a_device_in_another() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut deployment = Deployment::default();
    for extra in [SESSIONS.to_owned(), config(&receiver, 0)] {
        let mut cluster = TestCluster::prepare(1, &["d0"]);
        cluster.extra = extra;
        deployment.adopt(cluster);
    }
    deployment.run_all().await;
    let (_, bob_id) = deployment[EAST].friends("alice", "bob").await;
    deployment.in_sync().await;
    register(&deployment[WEST], &receiver, "bob", "phone").await;
    let mut alice = caught_up(&deployment[EAST], "alice", "sender").await;
    assert_eq!(alice.call(request(op::INFO)).await.push, None);
    let refused = refusal(&mut alice, registration("apns", "00ff")).await;
    assert_eq!(refused, (4107, "TIM-P121".to_owned()));
    send(&mut alice, &bob_id, 1).await;
    assert_eq!(next(&receiver).await.device, "phone");
}
